/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Warm jobs (`zcache warm`). A prefetch engine walks the paths and fetches the files, and this file
 * keeps the statistics. A file that is already cached costs one table lookup.
 *
 * A queued file keeps its directory in memory. The walker therefore stays at most WARM_AHEAD files
 * ahead for each file in flight, and the totals of a larger job are known only late.
 *
 * Once the cache has no space left but that of the job's own files, further downloads gain nothing.
 * The remaining files then fail, but are still listed, so that the user learns the needed size.
 */
#include "base/thread.h"
#include "base/units.h"
#include "data/cache/pieces.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <stdio.h>
#include <string.h>

#define WARM_AHEAD 1024u
#define WARM_BLOCK 4096 /* the cache rounds each file up to this */

struct zc_warm {
    struct prefetch_engine a;
    /* evictions that the job's mark had counted before the job started */
    int64_t gone_before;
    uint64_t displaced_before;  /* evictions for lack of space that do not stop the job */
    _Atomic uint64_t arrived;   /* bytes_done, including the files that have failed */
    _Atomic uint64_t needed;    /* stats.needed_bytes, for readers without the lock */
    _Atomic bool overflowed;    /* the files in flight have left no space for their own data */
    uint64_t view_ticket;       /* see vfs_views_sync */
    uint64_t capacity;          /* capacity of the cache, in bytes */
    struct zc_warm_stats stats; /* under zc_vfs.prefetch_lock, except for the constant `mark` */
};

struct warm_file {
    struct engine_file f;
    uint64_t bytes; /* bytes of this job's pieces that are done and counted in the statistics */
    uint64_t hit;   /* the part of `bytes` that was cached already */
    uint64_t came;  /* warm_received() when the job opened the file */
    bool stopped;   /* the download was ended because the cache is full */
};

static struct zc_warm *warm_of(struct prefetch_engine *a)
{
    return zc_container_of(a, struct zc_warm, a);
}

/* Returns how many bytes of an object this job is responsible for. */
static uint64_t warm_mine_bytes(const struct prefetch_engine *a, struct zc_objid id, uint64_t size)
{
    uint64_t sum = 0;
    if (!a->part.mine)
        return size;
    for (uint64_t at = 0; at < size; at += a->part.piece)
        sum += engine_owns_piece(a, id, at) ? ZC_MIN(a->part.piece, size - at) : 0;
    return sum;
}

static bool warm_is_full(struct zc_warm *w)
{
    if (w->a.part.retained)
        return false;
    /* If the files fit, another job has displaced some, and the others are still worth fetching. */
    return w->overflowed ||
           (w->needed > zc_cache_usable_bytes(w->a.v->cache) &&
            zc_cache_marked_displaced(w->a.v->cache, w->stats.mark) > w->displaced_before);
}

static bool warm_found(struct prefetch_engine *a, struct engine_run *run)
{
    struct zc_warm *w = warm_of(a);
    struct zc_objid id = {0};
    if (a->part.mine && vfs_entry_objid(a->v, run->d, run->from, &id) < 0)
        return false; /* the file was replaced in the meantime */
    bool counts = engine_owns_piece(a, id, 0);
    uint64_t bytes = warm_mine_bytes(a, id, run->bytes);
    if (bytes > w->capacity) { /* it would evict everything else and still not fit */
        char has[24], fits[24], why[128];
        snprintf(why, sizeof(why), "%s is larger than the cache (%s); it is skipped (--cache-size)",
                 zc_format_size(bytes, has, sizeof(has)),
                 zc_format_size(w->capacity, fits, sizeof(fits)));
        engine_fail(a, run->d, run->from, why);
        return false;
    }
    pthread_mutex_lock(&a->v->prefetch_lock);
    w->stats.files_found += counts;
    w->stats.bytes_found += bytes;
    w->stats.needed_bytes += (bytes + WARM_BLOCK - 1) / WARM_BLOCK * WARM_BLOCK;
    w->needed = w->stats.needed_bytes;
    pthread_mutex_unlock(&a->v->prefetch_lock);
    run->bytes = UINT64_MAX; /* fetch the whole file, even if it grows while it is queued */
    return counts || bytes;
}

/* ------------------------------------------------------------------ one file */

static uint64_t warm_received(const struct zc_object *o)
{
    struct zc_received came = o ? zc_object_received(o) : (struct zc_received){0};
    return came.store + came.peer;
}

/* Counts bytes as they arrive, because one file may take minutes. Bytes that were not downloaded
 * since the job opened the file count as hits. */
static void warm_progress(struct engine_file *f, uint64_t bytes)
{
    struct warm_file *x = zc_container_of(f, struct warm_file, f);
    struct zc_warm *w = warm_of(f->a);
    uint64_t came = warm_received(f->o) - x->came, before = x->hit;
    x->bytes += bytes;
    w->arrived += bytes;
    x->hit = ZC_MAX(x->hit, x->bytes - ZC_MIN(x->bytes, came));
    pthread_mutex_lock(&w->a.v->prefetch_lock);
    w->stats.bytes_done += bytes;
    w->stats.bytes_hit += x->hit - before;
    pthread_mutex_unlock(&w->a.v->prefetch_lock);
}

/* Handles a range that has arrived. Files in flight cannot be evicted, so if they alone fill the
 * cache, further ranges only pass through memory. */
static void warm_came(struct engine_file *f, uint64_t bytes)
{
    struct zc_warm *w = warm_of(f->a);
    warm_progress(f, bytes);
    bool overflows = w->arrived > zc_cache_usable_bytes(f->a->v->cache) &&
                     !zc_object_in_file(f->o, f->pos, bytes);
    if (overflows)
        w->overflowed = true;
    if ((overflows || f->pos + bytes < zc_object_size(f->o)) && warm_is_full(w)) {
        zc_container_of(f, struct warm_file, f)->stopped = true;
        f->bytes = 0;
    }
}

/* Counts the file as done, or, if it has failed, takes its bytes out of the statistics again. */
static void warm_count(struct engine_file *f, bool failed)
{
    const struct warm_file *x = zc_container_of(f, struct warm_file, f);
    struct zc_warm *w = warm_of(f->a);
    bool counts = !failed && engine_owns_piece(f->a, f->id, 0);
    /* Mark the object, so that a later eviction is counted. Empty files are not cached. */
    bool gone = !failed && x->bytes && !zc_cache_mark(w->a.v->cache, f->id, w->stats.mark);
    pthread_mutex_lock(&w->a.v->prefetch_lock);
    w->stats.files_done += counts;
    w->stats.files_hit += counts && x->hit == x->bytes;
    w->stats.evicted += gone;
    if (failed) {
        w->stats.bytes_done -= x->bytes;
        w->stats.bytes_hit -= x->hit;
    }
    pthread_mutex_unlock(&w->a.v->prefetch_lock);
}

static void warm_ended(struct engine_file *f, int err)
{
    const struct warm_file *x = zc_container_of(f, struct warm_file, f);
    if (err == 0 && (x->stopped || (!f->a->part.mine && !zc_object_fully_written(f->o))))
        err = -ENOSPC;
    if (err == -ESTALE && f->o)
        zc_vfs_stale(f->a->v, vfs_node(f->d->id, f->index));
    if (err < 0)
        engine_fail(f->a, f->d, f->index, engine_error_message(f->a, err));
    warm_count(f, err < 0);
}

static int warm_open(struct engine_file *f, struct engine_run *run)
{
    struct zc_vfs *v = f->a->v;
    int r = vfs_entry_objid(v, f->d, f->index, &f->id);
    if (r == 0 && zc_cache_has(v->cache, f->id)) {
        pthread_mutex_lock(&f->d->lock);
        uint64_t size = f->d->entries[f->index].size;
        pthread_mutex_unlock(&f->d->lock);
        zc_cache_renew(v->cache, f->id); /* or the job's own downloads could evict it */
        warm_progress(f, warm_mine_bytes(f->a, f->id, size));
        warm_count(f, false);
        vfs_view_note(v, f->d, f->index, VIEW_REQUESTED);
        return 1;
    }
    if (r == 0 && warm_is_full(warm_of(f->a)))
        return -ENOSPC;
    if (f->a->parallel == 1) /* the file may need the space of the previous one */
        zc_fetch_settle(v->fetch);
    if (r == 0)
        r = vfs_entry_open(v, f->d, f->index, ZC_FOR_WARM, &f->o, NULL);
    if (r < 0)
        return r;
    zc_object_store_from_memory(f->o);
    vfs_view_note(v, f->d, f->index, VIEW_REQUESTED);
    zc_container_of(f, struct warm_file, f)->came = warm_received(f->o);
    return zc_object_complete(f->o) || zc_object_fd(f->o) >= 0 ? 0 : -ENOSPC;
}

static const struct engine_ops warm_ops = {
    .name = "zc-warm",
    .file_size = sizeof(struct warm_file),
    .prio = ZC_PRIO_WARM,
    .walkers = 1,
    .found = warm_found,
    .open = warm_open,
    .came = warm_came,
    .ended = warm_ended,
    .close = zc_object_close,
};

/* ------------------------------------------------------------------ the job */

/* Postpones the job's self-cancellation, because its owner polls it until until_ns. */
static void warm_keep_alive(struct zc_warm *w, int64_t until_ns)
{
    zc_assert_locked(&w->a.v->prefetch_lock);
    if (w->a.part.silence_ns)
        w->a.until_ns = until_ns + w->a.part.silence_ns;
}

/* Reuses the cache mark of an earlier job if that is still valid, or allocates a new one. */
static void warm_mark(struct zc_warm *w, unsigned mark)
{
    struct zc_cache *cache = w->a.v->cache;
    int64_t gone = zc_cache_marked_gone(cache, mark);
    w->stats.mark = gone < 0 ? zc_cache_mark_new(cache) : mark;
    w->gone_before = ZC_MAX(gone, (int64_t)0);
    if (!w->a.part.mine)
        return;
    zc_cache_mark_own(cache, w->stats.mark);
    /* The earlier job may have had another share, because the cluster has changed since. */
    w->displaced_before = zc_cache_marked_displaced(cache, w->stats.mark);
}

int zc_warm_start(struct zc_vfs *v, const char *const *paths, size_t n, unsigned parallel,
                  const struct zc_warm_part *part, unsigned mark, struct zc_warm **out)
{
    struct zc_cache_stats cache;
    struct zc_warm *w = calloc(1, sizeof(*w));
    if (!w)
        return -ENOMEM;
    parallel = parallel ? parallel : engine_default_parallel(v);
    w->a = (struct prefetch_engine){
        .v = v, .ops = &warm_ops, .parallel = parallel, .cap = parallel * WARM_AHEAD};
    if (part)
        w->a.part = *part;
    engine_init(&w->a);
    warm_mark(w, mark);
    zc_cache_get_stats(v->cache, &cache);
    w->capacity = cache.capacity_bytes;
    pthread_mutex_lock(&v->prefetch_lock);
    warm_keep_alive(w, zc_now_ns());
    int r = engine_add_paths(&w->a, paths, n);
    pthread_mutex_unlock(&v->prefetch_lock);
    if (r < 0)
        zc_warm_end(w);
    else
        *out = w;
    return r;
}

void zc_warm_poll(struct zc_warm *w, int timeout_ms, struct zc_warm_stats *out)
{
    struct prefetch_engine *a = &w->a;
    int64_t until = zc_now_ns() + timeout_ms * ZC_NS_PER_MS;
    pthread_mutex_lock(&a->v->prefetch_lock);
    warm_keep_alive(w, until);
    while (!engine_is_idle(a) && zc_cond_wait_until(&a->changed, &a->v->prefetch_lock, until)) {
    }
    *out = w->stats;
    out->listed = a->walking == 0;
    out->finished = engine_is_idle(a);
    out->links = a->links;
    out->oldest_listing_ns = a->oldest_listing_ns;
    out->failed = a->failed;
    memcpy(out->error, a->error, sizeof(out->error));
    pthread_mutex_unlock(&a->v->prefetch_lock);
    if (out->finished && !a->part.mine) /* other nodes poll a partial job, and must not block */
        zc_fetch_settle(a->v->fetch);
    /* A file that is opened before it has its link stays with the daemon until it is closed. */
    if (out->finished && !a->part.mine)
        out->finished = vfs_views_sync(a->v, &w->view_ticket);
    int64_t gone = zc_cache_marked_gone(a->v->cache, out->mark);
    if (gone > w->gone_before)
        out->evicted += (uint64_t)(gone - w->gone_before);
    out->available_bytes = zc_cache_usable_bytes(a->v->cache);
    out->cache_full = warm_is_full(w);
}

void zc_warm_end(struct zc_warm *w)
{
    engine_end(&w->a);
    engine_free(&w->a);
    free(w);
}
