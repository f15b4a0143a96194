/* SPDX-License-Identifier: Apache-2.0 */
/* The start of a commit, and the requests that upload its sealed generation. */
#include "data/staging/commit/internal.h"

#include "base/log.h"

#include <errno.h>
#include <string.h>

#define COMMIT_PARTS 16      /* default of zc_stage_config.upload_parts */
#define COMMIT_MAX_COPIES 32 /* server-side part copies in flight for one file */

/* ------------------------------------------------------------------ the first request */

/* Returns true if the file equals the store's version plus new bytes at its end, and the store
 * supports APPEND. */
static bool commit_appends(const struct zc_staged *f, uint64_t size)
{
    return f->source->be->traits.appends && f->remote.attr.size && f->remote.version[0] &&
           size > f->remote.attr.size &&
           ZC_MIN(f->change.first_offset, f->change.prior_offset) >= f->remote.attr.size &&
           !upload_has_only_copy(f);
}

/* Starts a commit that consists of a single request. Fails the commit and returns NULL without
 * memory. */
static struct stage_request *commit_one(struct zc_staged *f, struct todo *todo,
                                        enum commit_event event, enum zc_op op)
{
    commit_advance(f, event);
    char *path = strdup(f->path);
    struct stage_request *r = path ? request_add(f, todo, op, NULL, path) : NULL;
    if (!r)
        outcome_failed(f, -ENOMEM, NULL);
    return r;
}

static void commit_condition(struct zc_staged *f, struct stage_request *r)
{
    r->publishing.fn = reconcile_publishing;
    r->req.publishing = &r->publishing;
    r->periodic = commit_is_periodic(f);
    precondition_apply(f, &r->req);
    if (r->req.version) /* copied, as the base version may change while the request is in flight */
        r->req.version = strcpy(r->version, r->req.version);
    if (r->req.overwrite_until_ns == INT64_MAX)
        orphan_prepare(f, r);
}

static void commit_put(struct zc_staged *f, struct todo *todo)
{
    struct stage_request *r = commit_one(f, todo, ON_SMALL_FILE, ZC_OP_PUT);
    if (!r)
        return;
    r->req.len = f->commit.size;
    bool stays_empty = !f->commit.written_ns && f->precondition.base.empty;
    r->req.same_bytes = (file_lacks_only_attributes(f) || stays_empty) &&
                        f->precondition.base.exists && !f->rename.old_path;
    checksums_crc(&f->checksums, f->commit.size, r->req.crc32c);
    commit_condition(f, r);
}

static void commit_append(struct zc_staged *f, struct todo *todo)
{
    struct stage_request *r = commit_one(f, todo, ON_GROWN_FILE, ZC_OP_APPEND);
    if (!r)
        return;
    memcpy(r->version, f->remote.version, sizeof(r->version));
    r->req.version = r->version;
    r->req.off = f->remote.attr.size;
    r->req.len = f->commit.size - f->remote.attr.size;
    /* The record may end at an earlier seal. After a crash, the bytes beyond that would look like
     * another writer's. */
    todo->record |= f->record.safe && f->record.bounded;
}

static void commit_choose_generation(struct zc_staged *f)
{
    /* A FINISH without a response may have consumed the only copy of some bytes. It is repeated
     * first, and a newer generation then takes those bytes from the resulting version. */
    if (f->upload && f->upload->finish != FINISH_NOT_LOST &&
        f->precondition.base.outcome == OUTCOME_UNKNOWN)
        return;
    f->commit.change = f->seal.change;
    f->commit.size = f->seal.size;
    f->commit.written_ns = f->seal.written_ns;
    f->commit.begun_ns = zc_now_ns();
}

void commit_begin(struct zc_staged *f, struct todo *todo)
{
    const struct zc_traits *t = &f->source->be->traits;
    struct stage_upload *up = f->upload;
    struct zc_error why;
    commit_advance(f, ON_DUE);
    f->failures.deletions = atomic_load(&f->source->deletions);
    commit_choose_generation(f);
    if (turn_is_unresolved(f)) { /* waiting instead could block an unmount for good */
        outcome_failed(f, -EIO, "the store has not yet answered the upload of a later save");
        return;
    }
    f->invalidation.state = INVALIDATION_NONE;
    if (reconcile_is_due(f)) {
        struct stage_request *r = commit_one(f, todo, ON_DOUBT, ZC_OP_STAT);
        if (r && f->precondition.base.version[0])
            r->req.version = strcpy(r->version, f->precondition.base.version);
        return;
    }
    f->precondition.fingerprint[0] = '\0';
    f->change.prior_offset = ZC_MIN(f->change.first_offset, f->change.prior_offset);
    f->change.first_offset = f->commit.change == f->change.last ? UINT64_MAX : f->commit.size;
    bool appends = f->commit.appends = commit_appends(f, f->commit.size);
    bool whole = appends || f->transport.no_multipart || f->commit.size <= t->put_size_max;
    bool moved = upload_is_elsewhere(f);
    if (moved && upload_has_only_copy(f)) {
        zc_error_set(&why, -EIO,
                     "the file is larger than the cache, and its upload was started as %.300s: "
                     "rename it to that path",
                     up->path);
        outcome_failed(f, -EIO, why.text);
        return;
    }
    if (up && (whole || moved || !upload_is_even(up, f->content.size)))
        upload_abandon(f);
    if (whole) {
        (appends ? commit_append : commit_put)(f, todo);
        return;
    }
    commit_advance(f, ON_LARGE_FILE);
    if (!f->upload)
        f->upload = file_new_upload(f, strdup(f->path));
    if (!f->upload ||
        !upload_wrote(f->upload, f->content.size, f->content.size, f->content.size, f->change.last,
                      zc_now_ns()) ||
        !spans_track(&f->spans, f->upload->part_size, f->content.size, f->change.last))
        outcome_failed(f, -ENOMEM, NULL);
}

/* ------------------------------------------------------------------ multipart uploads */

static void commit_finish(struct zc_staged *f, struct todo *todo)
{
    char *texts = upload_texts(f->upload, f->commit.size);
    struct stage_request *r = texts ? request_add(f, todo, ZC_OP_FINISH, f->upload, texts) : NULL;
    if (!r) {
        outcome_failed(f, -ENOMEM, NULL);
        return;
    }
    r->changes = f->commit.change;
    r->req.parts = texts;
    r->req.size = f->commit.size;
    commit_condition(f, r);
    commit_advance(f, ON_PARTS_SENT);
}

/* Returns the number of the next part to upload, or -1. */
static int64_t commit_next(const struct zc_staged *f, bool *missing)
{
    int64_t now = zc_now_ns();
    if (file_is_committing(f))
        return upload_next(f->upload, f->commit.size, f->commit.change, missing);
    bool early = f->state == STAGED_LIVE && now >= f->transport.early_parts_ns &&
                 f->change.failed != f->change.last && f->change.stored < f->change.last;
    /* With write-back, close does not wait for the store, so early parts would only slow the writer
     * down. */
    early = early && !f->transport.no_multipart &&
            (f->space.pressure || !(f->source->write_back || commit_appends(f, f->content.size)));
    if (f->source->be->traits.shared_parts && overwrite_follows_save(f)) /* it would discard them */
        early = false;
    /* The upload must not get parts that the commit of a pending seal would leave out. */
    uint64_t size = file_has_seal(f) ? f->seal.size : f->content.size;
    return early ? upload_next_early(f->upload, size, f->space.hole, f->run.start, f->run.end, now)
                 : -1;
}

/* Returns true if another part may be started. Parts start in batches, which makes their hashes
 * cheaper to compute where the store requires them. */
static bool upload_has_free_slot(const struct zc_staged *f, bool copies)
{
    struct stage_upload *up = f->upload;
    unsigned most = f->stage->cfg.upload_parts ? f->stage->cfg.upload_parts : COMMIT_PARTS;
    if (copies)
        return up->in_flight < COMMIT_MAX_COPIES;
    up->filling = up->in_flight <= (up->filling ? most - 1 : most / 2);
    return up->filling;
}

/* Returns true if the store can copy this part from its current version of the file. */
static bool commit_copies(const struct zc_staged *f, int64_t part)
{
    return f->source->be->traits.copies && !f->transport.no_part_copy &&
           f->spans.size == f->upload->part_size && part < f->upload->even &&
           span_is_unmodified(f, (uint32_t)part);
}

static bool commit_send_part(struct zc_staged *f, struct todo *todo, uint32_t part)
{
    struct stage_upload *up = f->upload;
    bool copies = commit_copies(f, part);
    char *path = copies ? strdup(f->path) : NULL;
    struct stage_request *r = copies && !path ? NULL : request_add(f, todo, ZC_OP_PART, up, path);
    if (!r)
        return false;
    if (copies) {
        r->req.source = path;
        r->req.version = r->version;
        memcpy(r->version, f->remote.version, sizeof(r->version));
    }
    r->req.part = part;
    r->req.off = upload_part_off(up, part);
    r->req.len =
        upload_part_len(up, part, file_is_committing(f) ? f->commit.size : f->content.size);
    up->parts[part].in_flight = true;
    return true;
}

void commit_send(struct zc_staged *f, struct todo *todo)
{
    struct stage_upload *up = f->upload;
    bool missing = true;
    int64_t part;
    bool sends = f->commit.phase == COMMIT_IDLE || f->commit.phase == COMMIT_SENDING_PARTS;
    if (!up || !sends || f->commit.pause == PAUSE_IDLE || f->content.truncating ||
        atomic_load(&f->stage->parts_held))
        return;
    if (file_is_append_only(f) ||
        (f->transport.no_part_copy && spans_find(&f->spans, SPAN_STORE) >= 0)) {
        todo->fault_in = file_is_committing(f) && span_try_lock(f);
        return;
    }
    if (!up->begun) {
        if (!file_is_committing(f) && commit_next(f, &missing) < 0)
            return;
        up->begun = request_add(f, todo, ZC_OP_BEGIN, up, NULL) != NULL;
        if (!up->begun && file_is_committing(f))
            outcome_failed(f, -ENOMEM, NULL);
    }
    while (up->id && (part = commit_next(f, &missing)) >= 0) {
        bool copies = commit_copies(f, part), has_slot = upload_has_free_slot(f, copies);
        todo->parts_limited = !has_slot && !copies;
        if (!has_slot || !commit_send_part(f, todo, (uint32_t)part))
            break; /* the next response triggers another step */
    }
    if (up->id && file_is_committing(f) && !missing && !up->in_flight)
        commit_finish(f, todo);
}

/* Counts the files that are open for writing. */
static uint64_t commit_count_writing(struct zc_stage *s)
{
    uint64_t n = 0;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, f, &s->files, link) {
        pthread_mutex_lock(&f->lock);
        n += f->writers > 0;
        pthread_mutex_unlock(&f->lock);
    }
    pthread_mutex_unlock(&s->lock);
    return n;
}

void commit_align_parts(struct zc_staged *f, struct stage_upload *up, uint64_t unit)
{
    /* In a full cache, every writer needs space for two parts, which matters more than their
     * alignment. A third part is the margin. */
    uint64_t writers = ZC_MAX(commit_count_writing(f->stage), (uint64_t)1);
    uint64_t max_size = zc_cache_usable_bytes(f->stage->cfg.cache) / writers / 3;
    pthread_mutex_lock(&f->lock);
    bool misaligned = up == f->upload && up->part_size % unit != 0 && !f->spans.nonresident;
    uint64_t size = (up->part_size / unit + 1) * unit;
    if (misaligned && size <= max_size)
        up->part_size = up->part_most = size;
    else if (misaligned)
        zc_warn("%s/%s gets short blocks, because the cache cannot hold three parts of %.0f MiB "
                "for each file being written; raise --cache-size",
                f->source->be->url, up->path, (double)size / ZC_MIB);
    pthread_mutex_unlock(&f->lock);
}
