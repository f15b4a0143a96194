/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Eviction of data from open objects, least recently read first.
 *
 * The victims are first marked absent, so that later reads download them again. The evictor then
 * waits for the reads of the backing file that began earlier, and only then lets the cache change
 * the file. No reader therefore sees a hole.
 */
#include "data/fetch/internal.h"

#include "base/buf.h"
#include "base/log.h"

#include <string.h>
#include <unistd.h>

#define DRAIN_POLL_US 200

uint64_t zc_fetch_passthrough_limit(const struct zc_fetch *f, bool writable)
{
    if (!writable && !zc_cache_under_pressure(f->cache))
        return UINT64_MAX;
    return zc_cache_usable_bytes(f->cache) / 2;
}

void zc_object_allow_eviction(struct zc_object *o, bool allow)
{
    struct fetch_object *shared = o->shared;
    if (allow) {
        shared->last_read = zc_cache_clock(shared->fetch->cache);
        shared->evictable_opens++;
    } else {
        shared->evictable_opens--;
    }
}

unsigned zc_object_hold_file(struct zc_object *o)
{
    struct fetch_object *shared = o->shared;
    shared->last_read = zc_cache_clock(shared->fetch->cache);
    for (;;) {
        unsigned epoch = shared->hold_epoch;
        shared->holds[epoch % 2]++;
        if (shared->hold_epoch == epoch)
            return epoch % 2;
        shared->holds[epoch % 2]--;
    }
}

void zc_object_release_file(struct zc_object *o, unsigned hold)
{
    o->shared->holds[hold]--;
}

/* Waits for the current holds. Later ones count in the next epoch, so they cannot prolong that. */
static void reclaim_drain(struct fetch_object *o)
{
    unsigned epoch = o->hold_epoch++;
    while (o->holds[epoch % 2])
        usleep(DRAIN_POLL_US);
}

static bool reclaim_selects(struct fetch_object *o)
{
    zc_assert_locked(&o->fetch->lock);
    for (const struct zc_object *via = &o->opener; via; via = via->next) {
        if (via->readers && via->src->closed) /* its readers could not download the data again */
            return false;
    }
    return o->cobj && o->size && (o->evictable_opens || o->linger_until_ns) && !o->preserved &&
           !o->stale && !o->bad;
}

/* Returns true if blocks of the chunk are being copied or are on their way to the disk, or if a
 * waiter counts on those that are there. */
static bool chunk_is_busy(const struct fetch_chunk *ch)
{
    zc_assert_locked(&ch->owner->lock);
    uint64_t size = ch->owner->fetch->cfg.chunk_size;
    return ch->inflight & ~ch->mem_blocks || ch->mem_pins ||
           (ch->stored && fetch_awaited(ch->owner, ch->number * size, size));
}

struct victims {
    struct zc_blocks *chunks;
    size_t n, cap;
};

/* Chooses chunks from the beginning of the file, which a scan has read already. Returns false if
 * none can be evicted now. */
static bool reclaim_choose(struct fetch_object *o, bool all, uint64_t bytes, struct victims *v)
{
    zc_assert_locked(&o->lock);
    uint64_t chosen = 0;
    for (uint32_t c = 0; c < o->nchunks && (all || chosen < bytes); c++) {
        const struct fetch_chunk *ch = o->pages[c / FETCH_PAGE] ? fetch_chunk(o, c) : NULL;
        bool busy = ch && chunk_is_busy(ch);
        if (busy && all)
            return false;
        if (!ch || busy || !ch->charged)
            continue;
        if (!zc_grow(v->chunks, v->cap, v->n + 1))
            return false;
        v->chunks[v->n++] = (struct zc_blocks){.chunk = c, .mask = ch->charged};
        chosen += (uint64_t)__builtin_popcountll(ch->charged) * o->fetch->block;
    }
    return v->n > 0;
}

/* Chooses the victims and marks them absent. Returns false if the object is busy. */
static bool reclaim_claim(struct fetch_object *o, bool all, uint64_t bytes, struct victims *v)
{
    pthread_mutex_lock(&o->fetch->lock);
    pthread_mutex_lock(&o->lock);
    bool claims = reclaim_selects(o) && o->opens == o->evictable_opens && !o->recording &&
                  !o->lost && reclaim_choose(o, all, bytes, v);
    if (claims) {
        o->reclaiming = true;
        o->complete = false;
        for (size_t i = 0; i < v->n; i++) {
            struct fetch_chunk *ch = fetch_chunk(o, v->chunks[i].chunk);
            zc_cache_note_lost(o->fetch->cache, o->cached_id,
                               (struct zc_blocks){.chunk = ch->number, .mask = ch->stored});
            fetch_chunk_forget_stored(ch);
        }
    }
    pthread_mutex_unlock(&o->lock);
    pthread_mutex_unlock(&o->fetch->lock);
    return claims;
}

/* Returns the number of bytes freed, or -EBUSY. */
static int64_t reclaim_object(struct fetch_object *o, uint64_t bytes)
{
    struct zc_cache *cache = o->fetch->cache;
    struct victims v = {0};
    enum zc_reclaim how = zc_cobj_reclaim_begin(cache, o->cobj, o->identity, o->first.path);
    if (how == ZC_RECLAIM_NOTHING)
        return 0;
    bool all = how == ZC_RECLAIM_FILE;
    bool claimed = fetch_prepare_stored_chunks(o) == 0 && reclaim_claim(o, all, bytes, &v);
    if (claimed)
        reclaim_drain(o);
    int64_t freed = zc_cobj_reclaim_end(cache, o->cobj, v.chunks, claimed ? v.n : 0);
    free(v.chunks);
    if (!claimed)
        return -EBUSY;
    if (all)
        o->described = false;
    pthread_mutex_lock(&o->lock);
    o->reclaiming = false;
    o->reclaims++;
    o->lost |= freed < 0;
    pthread_mutex_unlock(&o->lock);
    if (freed >= 0)
        return freed;
    zc_warn("%s: cannot evict data of the open file: %s; its space is freed when it is closed",
            fetch_object_path(o), strerror((int)-freed));
    zc_cobj_drop(cache, o->cobj);
    return 0;
}

struct candidate {
    struct fetch_object *o;
    uint32_t idle;
};

static int idlest_first(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    return (x->idle < y->idle) - (x->idle > y->idle);
}

int64_t fetch_reclaim(void *user, uint64_t bytes, uint32_t min_idle)
{
    struct zc_fetch *f = user;
    size_t n = 0;
    zc_autofree struct fetch_object **objects = fetch_objects_select(f, reclaim_selects, &n);
    zc_autofree struct candidate *order = calloc(n + 1, sizeof(*order));
    uint64_t freed = 0;
    bool busy = false;
    for (size_t i = 0; order && i < n; i++) {
        uint32_t last_read = objects[i]->last_read; /* first, so that it is not after the clock */
        order[i] = (struct candidate){objects[i], zc_cache_clock(f->cache) - last_read};
    }
    if (order)
        qsort(order, n, sizeof(*order), idlest_first);
    for (size_t i = 0; order && i < n && freed < bytes && order[i].idle >= min_idle; i++) {
        int64_t r = reclaim_object(order[i].o, bytes - freed);
        busy |= r < 0;
        freed += (uint64_t)ZC_MAX(r, 0);
    }
    for (size_t i = 0; i < n; i++)
        fetch_object_unref(objects[i]);
    return busy && !freed ? -EBUSY : (int64_t)freed;
}
