/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commit state machine decides what is uploaded and when.
 *
 * Every event (a write, a response, a new waiter) is noted in the staged file's struct. commit_step
 * then examines the whole state and does the work that is due. Only one thread at a time does this
 * for a file; a second thread makes the first one repeat the step. So the order of events does not
 * matter, and a backend that completes a request during its submission causes no recursion.
 */
#include "data/staging/commit/commit.h"

#include "base/log.h"

#include <errno.h>
#include <string.h>

#define COMMIT_PARTS 16      /* default of zc_stage_config.upload_parts */
#define COMMIT_MAX_COPIES 32 /* server-side part copies in flight for one file */

/* ------------------------------------------------------------------ responses */

static void complete_waiter(struct stage_waiter *w, struct todo *todo, int err)
{
    w->err = err;
    zc_list_del(&w->link);
    zc_list_push_back(&todo->completed, &w->link);
}

static void complete_waiters(struct zc_staged *f, struct zc_list *from, struct todo *todo,
                             uint64_t until, int err)
{
    zc_list_each_safe (struct stage_waiter, w, from, link) {
        if (w->until > until)
            continue;
        if (w->paused) {
            f->pause = PAUSE_IDLE;
            todo->record |= precondition_rename_end(f, err);
        }
        complete_waiter(w, todo, err);
    }
}

static void commit_submit(struct zc_staged *f, const struct todo *todo)
{
    for (struct stage_request *r = todo->first, *next; r; r = next) {
        next = r->next;
        zc_backend_submit(f->source->be, &r->req);
    }
}

/* Schedules a pass of order.c if a file is waiting, because an upload may have ended. */
static void commit_notify_order(struct zc_stage *s)
{
    if (atomic_load(&s->order.waiting))
        zc_worker_post(&s->worker, &s->order.job, atomic_load(&s->order.next_ns));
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

/* Rounds an upload's part size up to the store's unit, before its first part is sent. In a full
 * cache, every writer needs space for two parts, which matters more than their alignment. A third
 * part is the margin. */
static void commit_align_parts(struct zc_staged *f, struct stage_upload *up, uint64_t unit)
{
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

static void commit_done(struct zc_req *req, int err)
{
    struct stage_request *r = zc_container_of(req, struct stage_request, req);
    struct zc_staged *f = r->f;
    struct zc_stage *s = f->stage;
    struct zc_stage_source *src = f->source;
    struct todo todo = {.done = commit_done, .end = &todo.first};
    if (req->op == ZC_OP_BEGIN && err == 0 && req->result.part_unit)
        commit_align_parts(f, r->up, req->result.part_unit);
    pthread_mutex_lock(&f->lock);
    zc_list_del(&r->link);
    if (req->op == ZC_OP_STAT)
        reconcile_found(f, r, err, &todo);
    else if (req->op == ZC_OP_GET)
        reconcile_compared(f, r, err);
    else
        outcome_take(f, r, err);
    /* After a failed ABORT the record keeps the upload ID, so that the next mount can abort it. */
    if (req->op != ZC_OP_PART && (req->op != ZC_OP_ABORT || err == 0))
        record_mark_outdated(f);
    pthread_mutex_unlock(&f->lock);
    commit_submit(f, &todo);
    commit_step(f);
    commit_notify_order(s);
    file_return(r->detached);
    free(r->text);
    free(r);
    zc_staged_unref(f);
    pthread_mutex_lock(&s->lock);
    atomic_fetch_sub(&s->requests, 1);
    atomic_fetch_sub(&src->requests, 1);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

/* ------------------------------------------------------------------ the next step */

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

static void commit_begin(struct zc_staged *f, struct todo *todo)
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

/* Starts the requests of a multipart upload that are due: BEGIN, parts or FINISH. */
static void commit_send(struct zc_staged *f, struct todo *todo)
{
    struct stage_upload *up = f->upload;
    bool missing = true;
    int64_t part;
    bool sends = f->commit.phase == COMMIT_IDLE || f->commit.phase == COMMIT_SENDING_PARTS;
    if (!up || !sends || f->pause == PAUSE_IDLE || f->content.truncating ||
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

/* Withdraws all requests and completes all waiters of a file that was discarded, or at shutdown. */
static void commit_stop(struct zc_staged *f, struct todo *todo)
{
    bool discarded = file_is_discarded(f);
    f->commit.due_ns = 0;
    upload_drop(f);
    requests_drop(f, NULL);
    complete_waiters(f, &f->waiters, todo, UINT64_MAX, discarded ? 0 : -ESHUTDOWN);
    /* No single response ends a commit that is sending parts. */
    if (file_is_committing(f) && zc_list_empty(&f->transport.requests))
        commit_advance(f, ON_CANCELLED);
    if (!file_is_committing(f))
        complete_waiters(f, &f->pausers, todo, UINT64_MAX, discarded ? -ESTALE : -ESHUTDOWN);
}

/* Grants the next waiting pause. If the file has lost its name, fails all waiting pauses instead,
 * but only after the source has been notified. */
static void commit_pause(struct zc_staged *f, struct todo *todo)
{
    if (f->pause || file_is_committing(f) || zc_list_empty(&f->pausers))
        return;
    if (f->state == STAGED_LIVE && turn_take(f)) {
        struct zc_list *first = zc_list_pop_front(&f->pausers);
        f->pause = PAUSE_IDLE;
        f->transport.pause_call_ns = zc_list_entry(first, struct stage_waiter, link)->call_ns;
        zc_list_push_back(&todo->completed, first);
    } else if (f->state == STAGED_QUARANTINED ||
               (f->state == STAGED_CACHED && !f->content.promoting)) {
        complete_waiters(f, &f->pausers, todo, UINT64_MAX, -ESTALE);
    }
}

/* Fails the waiting pauses whose time is up. The commit that they wait for may have begun later
 * than their calls, and has the whole timeout. */
static void commit_expire_pauses(struct zc_staged *f, struct todo *todo)
{
    zc_list_each_safe (struct stage_waiter, w, &f->pausers, link) {
        if (f->state == STAGED_LIVE && f->source && stage_call_timed_out(f->source, w->call_ns))
            complete_waiter(w, todo, -EIO);
    }
}

/* Refuses a requested commit if the file's source is being removed. */
static void commit_refuse_if_leaving(struct zc_staged *f)
{
    if (!file_is_leaving(f) || file_is_committing(f) || f->change.wanted <= f->change.stored)
        return;
    f->change.wanted = f->change.stored;
    f->commit.err = -ENXIO;
}

/* Adjusts the commit and its upload to what has happened to the file since the last step. */
static void commit_revise(struct zc_staged *f)
{
    if (f->commit.fault_in_err == -ENOSPC && file_is_committing(f)) {
        f->transport.no_part_copy = false; /* the copy may have failed because of an outage */
        outcome_failed(f, -EIO,
                       "the store did not copy its unchanged parts, which do not fit in the cache");
    } else if (f->commit.fault_in_err < 0 && file_is_committing(f)) {
        outcome_failed(f, f->commit.fault_in_err,
                       "the version that it changes cannot be read any more");
    }
    f->commit.fault_in_err = 0;
    if (f->upload && !file_is_committing(f) && !upload_is_even(f->upload, f->content.size))
        upload_abandon(f);              /* the next upload gets larger parts */
    if (atomic_load(&f->stage->frozen)) /* the handover state cannot express it */
        commit_cancel_detached(f);
}

/* Lets go of the earlier generations that the file does not need any more. */
static void commit_release_previous(struct zc_staged *f, struct todo *todo)
{
    if (f->commit.detached && !file_is_committing(f)) {
        todo->released = zc_steal_ptr(&f->commit.detached);
        upload_drop(f); /* its parts are those of the detached generation */
    }
    todo->obsolete = overwrite_take_obsolete(f);
}

/* Returns true if the order of uploads lets a commit begin. The vfs waits for earlier saves before
 * it pauses a file, since it may pause those too. A comparison only reads, and writers wait for it. */
static bool commit_is_in_order(const struct zc_staged *f)
{
    return !order_waits(f->order.state) || f->pause || file_awaits_comparison(f);
}

static void commit_decide(struct zc_staged *f, struct todo *todo)
{
    fragment_quarantine(f);
    overwrite_update_idle(f);
    todo->unname = f->commit.unname && !f->pause;
    f->commit.unname = f->commit.unname && !todo->unname;
    commit_refuse_if_leaving(f);
    if (file_is_discarded(f) || atomic_load(&f->stage->stopping)) {
        commit_stop(f, todo);
        commit_release_previous(f, todo);
        uploads_abort(f, todo);
        return;
    }
    commit_revise(f);
    commit_release_previous(f, todo);
    complete_waiters(f, &f->waiters, todo, f->change.stored, 0);
    if (f->commit.err)
        complete_waiters(f, &f->waiters, todo, UINT64_MAX, f->commit.err);
    f->commit.err = 0;
    commit_pause(f, todo);
    commit_expire_pauses(f, todo);
    if (atomic_load(&f->stage->frozen))
        return;
    bool may = f->state == STAGED_LIVE && !file_is_committing(f) && f->pause != PAUSE_IDLE &&
               !f->content.truncating;
    /* Checked twice, because the turn can show that another save has made the comparison. */
    if (may && f->change.wanted > f->change.stored && commit_is_in_order(f) && turn_take(f) &&
        commit_is_in_order(f))
        commit_begin(f, todo);
    if (!zc_list_empty(&f->waiters))
        requests_promote(f);
    commit_send(f, todo);
    uploads_abort(f, todo);
    todo->promote = promote_claim(f);
}

static bool commit_is_kept_in_quarantine(struct zc_staged *save)
{
    pthread_mutex_lock(&save->lock);
    bool quarantined = save->overwrite.kept && save->state == STAGED_QUARANTINED;
    pthread_mutex_unlock(&save->lock);
    return quarantined;
}

/* Removes the file's name from the mount, which then shows the previous save or the store's
 * file. */
static void commit_unname(struct zc_staged *f)
{
    struct zc_staged *previous = overwrite_detach_previous(f);
    pthread_mutex_lock(&f->lock);
    struct zc_stage_source *src = f->source;
    /* A removed source resumes its confirmed saves, among them empty markers such as _SUCCESS. */
    bool resumes = file_is_leaving(f) && f->state == STAGED_LIVE && file_is_confirmed(f);
    bool empty = (f->content.size == 0 && !resumes) || !file_is_unsent(f);
    bool sealed = file_has_seal(f);
    bool fragment = !empty && fragment_is_current(f);
    overwrite_note_unnamed(f);
    pthread_mutex_unlock(&f->lock);
    if (fragment) /* before its directory can be removed */
        fragments_watch(f);
    /* One conflict hits all kept saves of a path. Only the newest stays in quarantine, or an operator
     * who retries each could replace it with an older one. */
    if (previous && sealed && commit_is_kept_in_quarantine(previous))
        overwrite_discard(zc_steal_ptr(&previous));
    if (src)
        src->unnamed(src, f, previous);
    if (previous)
        zc_staged_unref(previous);
    if (empty)
        zc_staged_discard(f);
    else
        file_record(f, false);
}

static void commit_do(struct zc_staged *f, struct todo *todo)
{
    overwrite_discard(todo->obsolete);
    file_return(todo->released);
    if (todo->record)
        file_record(f, false);
    if (todo->unname)
        commit_unname(f);
    commit_submit(f, todo);
    zc_list_drain (struct stage_waiter, w, &todo->completed, link) {
        w->fn(w->user, w->err);
        free(w);
    }
    if (todo->fault_in) {
        zc_staged_ref(f);
        stage_run(f->stage, &f->transport.fault_in_job);
    }
    if (todo->promote)
        promote_start(f);
}

void commit_step(struct zc_staged *f)
{
    zc_staged_ref(f);
    pthread_mutex_lock(&f->lock);
    bool owner = f->step == STEP_IDLE;
    f->step = STEP_REPEAT;
    while (owner && f->step == STEP_REPEAT) {
        struct todo todo = {.done = commit_done};
        todo.end = &todo.first;
        zc_list_init(&todo.completed);
        f->step = STEP_RUNNING;
        commit_decide(f, &todo);
        zc_wait_charge(&f->transport.parts_wait,
                       todo.parts_limited ? &zc_fetch_waits(f->stage->cfg.fetch)->upload_parts
                                          : NULL);
        if (todo.obsolete) /* it must not get a turn before it is discarded */
            f->step = STEP_REPEAT;
        else
            turn_leave(f);
        todo.record |= record_take_outdated(f);
        pthread_mutex_unlock(&f->lock);
        commit_do(f, &todo);
        pthread_mutex_lock(&f->lock);
    }
    if (owner)
        f->step = STEP_IDLE;
    pthread_mutex_unlock(&f->lock);
    zc_staged_unref(f);
}

/* ------------------------------------------------------------------ discarding a file */

bool file_discard_on(struct zc_staged *f, enum publication_event event)
{
    pthread_mutex_lock(&f->lock);
    bool discards = f->state < STAGED_CACHED && file_verdict(f, event) == VERDICT_DISCARD;
    if (discards)
        f->state = f->state == STAGED_QUARANTINED ? STAGED_DROPPED : STAGED_DISCARDED;
    pthread_mutex_unlock(&f->lock);
    if (!discards)
        return false;
    overwrite_discard(overwrite_detach_previous(f)); /* first, or a crash would bring it back */
    file_record(f, false);
    stagedir_remove(f->stage->dirfd, f->id, "data");
    commit_step(f);
    file_delist(f);
    return true;
}

void zc_staged_discard(struct zc_staged *f)
{
    file_discard_on(f, EVENT_UNLINK);
}

void overwrite_discard(struct zc_staged *previous)
{
    if (!previous)
        return;
    zc_staged_discard(previous);
    zc_staged_unref(previous);
}
