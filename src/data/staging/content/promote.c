/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Promotion to the cache: an uploaded file without writers becomes the cached object of its new
 * version. Unless the hash was computed during the writes, it is computed here rather than during
 * the upload, because applications wait for the upload but not for the promotion.
 */
#include "data/staging/internal.h"

#include <errno.h>

bool promote_is_due(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->state == STAGED_LIVE && f->writers == 0 && f->change.stored == f->change.last &&
           !file_is_committing(f) && !f->commit.pause && zc_list_empty(&f->commit.pausers) &&
           !atomic_load(&f->stage->stopping);
}

struct promotion {
    struct zc_objid id;
    bool wanted; /* the file can be cached, and the cache does not have this version yet */
    uint64_t changes, size;
    struct zc_digest *sums;
};

/* Computes the file's object ID in the cache. Returns false if the file cannot be cached, because
 * it differs from the store's version or has non-resident spans. */
static bool promote_object_id(const struct zc_staged *f, struct zc_objid *id)
{
    zc_assert_locked(&f->lock);
    if (!f->remote.attr.version || !f->remote.attr.version[0] ||
        f->remote.attr.size != f->content.size || f->spans.nonresident)
        return false;
    *id = zc_fetch_objid(f->source->fetch, f->path, f->remote.attr.version, f->content.size);
    return true;
}

/* Takes a snapshot of the file's state. Returns false if the file cannot be promoted at the
 * moment. */
static bool promote_begin(struct zc_staged *f, struct promotion *n)
{
    pthread_mutex_lock(&f->lock);
    bool due = f->content.promoting = promote_is_due(f);
    n->changes = f->change.last;
    n->size = f->content.size;
    n->wanted = due && promote_object_id(f, &n->id);
    bool passed = f->content.passthrough;
    pthread_mutex_unlock(&f->lock);
    /* A file can get a version that it had before. The cache must then hold the backing file that
     * passthrough readers use, so that the next writer adopts that one. */
    if (n->wanted && passed)
        zc_cache_evict(f->stage->cfg.cache, n->id);
    n->wanted = n->wanted && !zc_cache_has(f->stage->cfg.cache, n->id);
    return due;
}

/* Makes the file read-only and returns true, unless its bytes or name changed since
 * promote_begin. */
static bool promote_end(struct zc_staged *f, const struct promotion *n)
{
    struct zc_objid id;
    pthread_mutex_lock(&f->lock);
    bool good = promote_is_due(f) && f->change.last == n->changes;
    if (good && n->wanted)
        good = promote_object_id(f, &id) && zc_digest_eq(id.id, n->id.id);
    if (good)
        file_transition(f, TRANSITION_PROMOTE);
    pthread_mutex_unlock(&f->lock);
    return good;
}

/* Gets the hash of a single-chunk file, and returns true, if it was computed during the writes. */
static bool promote_known_hash(struct zc_staged *f, const struct promotion *n,
                               struct zc_digest *sum)
{
    pthread_mutex_lock(&f->lock);
    bool known = f->change.last == n->changes && checksums_cover(&f->checksums, n->size);
    if (known)
        *sum = zc_hasher_digest(f->checksums.h);
    pthread_mutex_unlock(&f->lock);
    return known;
}

/* Returns 0 if hashing should continue, -EAGAIN if the file has been reopened for writing, or
 * -ESTALE if the store has another version, so that lookups are waiting for its promotion. */
static int promote_check(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    int r = f->invalidation.state == INVALIDATION_CONFIRMED ? -ESTALE : 0;
    if (!promote_is_due(f))
        r = -EAGAIN;
    pthread_mutex_unlock(&f->lock);
    return r;
}

/* Computes the hash of each chunk. Returns 0, a read error, or an error of promote_check. */
static int promote_hash(struct zc_staged *f, struct promotion *n)
{
    struct zc_stage *s = f->stage;
    uint64_t chunk = zc_fetch_chunk_size(s->cfg.fetch), chunks = (n->size + chunk - 1) / chunk;
    n->sums = malloc((chunks + 1) * sizeof(*n->sums));
    int r = n->sums ? 0 : -ENOMEM;
    if (r == 0 && chunks == 1 && promote_known_hash(f, n, n->sums))
        return 0;
    for (uint32_t i = 0; i < chunks && r == 0; i++) {
        r = promote_check(f);
        if (r == 0)
            r = zc_cache_checksum(s->cfg.cache, f->content.fd, n->size, i, &n->sums[i]);
    }
    return r;
}

/* Moves the staging file into the cache, together with its reservation. The file is read-only by
 * then, but its last close may still be releasing surplus space. */
static int promote_adopt(struct zc_staged *f, const struct promotion *n)
{
    struct zc_stage *s = f->stage;
    char name[STAGEDIR_NAME_BYTES];
    /* The cache charges an object in full, including its hole. */
    uint64_t hole = f->space.hole.to - f->space.hole.from;
    if (hole && zc_cache_reserve_external(s->cfg.cache, hole) < 0)
        return -ENOSPC;
    pthread_mutex_lock(&f->lock);
    uint64_t reserved = f->space.reserved + hole;
    f->space.reserved = 0;
    pthread_mutex_unlock(&f->lock);
    stagedir_data_name(f->id, name);
    struct zc_cache_file file = {.id = n->id,
                                 .source = zc_fetch_src_identity(f->source->fetch),
                                 .path = f->path,
                                 .size = n->size,
                                 .sums = n->sums,
                                 .dir = s->dirfd,
                                 .name = name,
                                 .taken = reserved,
                                 .links = zc_fetch_src_links(f->source->fetch)};
    int r = zc_cache_adopt(s->cfg.cache, &file);
    if (r < 0) {
        pthread_mutex_lock(&f->lock);
        f->space.reserved = reserved;
        pthread_mutex_unlock(&f->lock);
    } else {
        zc_fetch_offer(f->source->fetch, f->path, f->remote.attr.version, n->size);
    }
    return r;
}

void promote_keep_version(struct zc_staged *f)
{
    struct zc_object *o;
    if (f->state == STAGED_CACHED && f->spans.nonresident && f->source &&
        zc_object_open(f->stage->cfg.fetch, f->source->fetch, f->path, f->remote.version,
                       f->remote.attr.size, &o) == 0)
        f->content.stored_object = o;
}

static void promote_notify(struct zc_staged *f)
{
    struct zc_stage_source *src = f->source;
    struct zc_objid id;
    struct zc_list pausers = ZC_LIST_INIT(pausers);
    const struct zc_attr *attr = &f->remote.attr;
    bool named = src->promoted(src, f, attr);
    pthread_mutex_lock(&f->lock);
    bool followed = f->overwrite.superseded, known = promote_object_id(f, &id);
    f->content.promoting = false;
    pausers_refuse(f, &pausers);
    pthread_mutex_unlock(&f->lock);
    if (!named && !followed)
        src->appeared(src, f->path);
    else if (!named && known) /* a later save has superseded this version */
        zc_cache_retire(f->stage->cfg.cache, id);
    waiters_notify(&pausers);
}

static void promote_run(struct zc_job *job, bool ending)
{
    struct zc_staged *f = zc_container_of(job, struct zc_staged, content.promote_job);
    struct zc_stage *s = f->stage;
    struct promotion n = {0};
    bool settled = false;
    while (!settled && promote_begin(f, &n)) {
        int r = n.wanted ? promote_hash(f, &n) : -EEXIST;
        settled = r != -EAGAIN && promote_end(f, &n);
        if (settled && (r < 0 || promote_adopt(f, &n) < 0))
            /* Not cached; the file will be downloaded on demand. */
            stagedir_discard(s->dirfd, f->id, "data");
        free(zc_steal_ptr(&n.sums));
    }
    if (settled) {
        promote_keep_version(f);
        promote_notify(f);
        fragments_note_upload(f);
        file_delist(f);
    }
    zc_staged_unref(f);
}

bool promote_claim(struct zc_staged *f)
{
    if (f->content.promoting)
        return false;
    f->content.promoting = promote_is_due(f);
    return f->content.promoting;
}

void promote_start(struct zc_staged *f)
{
    f->content.promote_job.run = promote_run;
    zc_staged_ref(f);
    stage_run(f->stage, &f->content.promote_job);
}
