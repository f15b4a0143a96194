/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file that its store has, and that nobody writes, becomes the cached object of its version. Its
 * bytes are hashed here, unless that was done while they came (sums.h), and not while they are sent: a
 * program waits for the commit, and for this nobody does.
 */
#include "stage/internal.h"

#include <errno.h>

bool settle_is_due(const struct zc_staged *f)
{
    return f->state == STAGED_LIVE && f->writers == 0 && f->stored == f->changes && !f->sends &&
           !f->pause && zc_list_empty(&f->pausers) && !atomic_load(&f->stage->stopping);
}

struct settling {
    struct zc_objid id;
    bool wanted; /* by the cache, which does not have it yet */
    uint64_t changes, size;
    struct zc_digest *sums;
};

/* What the cache will know it by; under the lock. False: the store's file is not this one, or some of
   it is not here. */
static bool settle_id(const struct zc_staged *f, struct zc_objid *id)
{
    if (!f->attr.version || !f->attr.version[0] || f->attr.size != f->size || f->spans.away)
        return false;
    *id = zc_fetch_objid(f->source->fetch, f->path, f->attr.version, f->size);
    return true;
}

/* Takes note of how the file is. False: it must not settle now. */
static bool settle_begin(struct zc_staged *f, struct settling *n)
{
    pthread_mutex_lock(&f->lock);
    bool due = f->settling = settle_is_due(f);
    n->changes = f->changes;
    n->size = f->size;
    n->wanted = due && settle_id(f, &n->id);
    bool passed = f->passed;
    pthread_mutex_unlock(&f->lock);
    /* A file may get the version again that it had once. Then the next writer must find the one that
       readers have. */
    if (n->wanted && passed)
        zc_cache_evict(f->stage->cfg.cache, n->id);
    n->wanted = n->wanted && !zc_cache_has(f->stage->cfg.cache, n->id);
    return due;
}

/* From here on it is only read, unless its bytes or its name have changed meanwhile. */
static bool settle_end(struct zc_staged *f, const struct settling *n)
{
    struct zc_objid id;
    pthread_mutex_lock(&f->lock);
    bool good = settle_is_due(f) && f->changes == n->changes;
    if (good && n->wanted)
        good = settle_id(f, &id) && zc_digest_eq(id.id, n->id.id);
    if (good)
        f->state = STAGED_SETTLED;
    pthread_mutex_unlock(&f->lock);
    return good;
}

/* The sum of a file of one chunk, if it was made while the file was written. */
static bool settle_knows(struct zc_staged *f, const struct settling *n, struct zc_digest *sum)
{
    pthread_mutex_lock(&f->lock);
    bool known = f->changes == n->changes && sums_whole(&f->sums, n->size);
    if (known)
        *sum = zc_hasher_digest(f->sums.h);
    pthread_mutex_unlock(&f->lock);
    return known;
}

/* The sums of all chunks; -EAGAIN when the file is written again. */
static int settle_hash(struct zc_staged *f, struct settling *n)
{
    struct zc_stage *s = f->stage;
    uint64_t chunk = zc_fetch_chunk_size(s->cfg.fetch), chunks = (n->size + chunk - 1) / chunk;
    n->sums = malloc((chunks + 1) * sizeof(*n->sums));
    int r = n->sums ? 0 : -ENOMEM;
    if (r == 0 && chunks == 1 && settle_knows(f, n, n->sums))
        return 0;
    for (uint32_t i = 0; i < chunks && r == 0; i++) {
        pthread_mutex_lock(&f->lock);
        bool due = settle_is_due(f);
        pthread_mutex_unlock(&f->lock);
        r = due ? zc_cache_sum(s->cfg.cache, f->fd, n->size, i, &n->sums[i]) : -EAGAIN;
    }
    return r;
}

/* Nobody changes the file any more, so it can be read without the lock. */
static int settle_adopt(struct zc_staged *f, const struct settling *n)
{
    struct zc_stage *s = f->stage;
    char name[FOLDER_NAME];
    folder_data_name(f->id, name);
    struct zc_cache_file file = {.id = n->id,
                                 .source = zc_fetch_src_identity(f->source->fetch),
                                 .path = f->path,
                                 .size = n->size,
                                 .sums = n->sums,
                                 .dir = s->dirfd,
                                 .name = name,
                                 .taken = f->taken};
    int r = zc_cache_adopt(s->cfg.cache, &file);
    if (r == 0)
        f->taken = 0;
    return r;
}

static void settle_tell(struct zc_staged *f)
{
    struct zc_stage_source *src = f->source;
    struct zc_objid id;
    struct zc_list pausers = ZC_LIST_INIT(pausers);
    bool named = src->settled(src, f, &f->attr);
    pthread_mutex_lock(&f->lock);
    bool followed = f->followed, known = settle_id(f, &id);
    f->settling = false;
    zc_list_splice(&pausers, &f->pausers);
    pthread_mutex_unlock(&f->lock);
    if (!named && !followed)
        src->appeared(src, f->path);
    else if (!named && known) /* nobody will ask the cache for it */
        zc_cache_retire(f->stage->cfg.cache, id);
    zc_list_drain (struct stage_waiter, w, &pausers, link) {
        w->fn(w->user, -ESTALE);
        free(w);
    }
}

void settle_run(struct zc_job *job, bool ending)
{
    struct zc_staged *f = zc_container_of(job, struct zc_staged, settle);
    struct zc_stage *s = f->stage;
    struct settling n = {0};
    bool settled = false;
    while (!settled && settle_begin(f, &n)) {
        int r = n.wanted ? settle_hash(f, &n) : -EEXIST;
        settled = r != -EAGAIN && settle_end(f, &n);
        if (settled && (r < 0 || settle_adopt(f, &n) < 0))
            folder_remove(s->dirfd, f->id, "data"); /* it is fetched when somebody wants it */
        free(zc_steal_ptr(&n.sums));
    }
    if (settled) {
        settle_tell(f);
        file_delist(f);
    }
    zc_staged_unref(f);
}
