/* SPDX-License-Identifier: Apache-2.0 */
/* Requests of local readers for ranges of an object, and the waiters for these ranges. */
#include "data/fetch/internal.h"

#define OBJECT_PIECE_MIN (128 * ZC_KIB) /* the kernel splits long reads into at least this size */

/* A random reader that has asked for a quarter of a chunk, in several reads, will likely ask for
 * the rest. The kernel cuts a long read into pieces, which count as one. */
bool fetch_rest_pays(struct fetch_object *o, uint32_t chunk, uint64_t off, uint64_t len)
{
    zc_assert_locked(&o->lock);
    struct fetch_chunk *ch = fetch_chunk(o, chunk);
    uint32_t in = (uint32_t)(off % o->fetch->cfg.chunk_size);
    /* The pieces of a long read may overtake each other. */
    ch->longest = ZC_MAX(ch->longest, (uint32_t)len);
    uint64_t slack = ch->longest >= OBJECT_PIECE_MIN ? 2 * (uint64_t)ch->longest : 0;
    bool near = in + slack >= ch->asked && in <= ch->asked + slack;
    if (!near || ch->visits == 0)
        ch->visits += ch->visits < FETCH_VISITS;
    ch->asked = in + (uint32_t)len;
    if (ch->visits < FETCH_VISITS)
        return false;
    return __builtin_popcountll(ch->present | ch->inflight) * 4 >=
           __builtin_popcountll(fetch_full_mask(o, chunk));
}

/* Returns 1 if the range is present, 0 if it must be downloaded, or -ESTALE. */
static int object_look(const struct fetch_object *o, uint64_t off, uint64_t len)
{
    zc_assert_locked(&o->lock);
    if (fetch_present(o, off, len))
        return 1;
    return atomic_load(&o->stale) ? -ESTALE : 0;
}

void fetch_want_again(struct fetch_object *o, uint64_t off, uint64_t len)
{
    zc_assert_locked(&o->lock);
    uint64_t cs = o->fetch->cfg.chunk_size;
    for (uint32_t c = (uint32_t)(off / cs); c < o->nchunks && c * cs < off + len; c++) {
        struct fetch_chunk *ch = o->pages[c / FETCH_PAGE] ? fetch_chunk(o, c) : NULL;
        if (ch && ch->consumed & fetch_mask(o, c, off, len))
            ch->consumed = 0; /* a new pass needs the other blocks too */
    }
}

void fetch_await(struct zc_object *via, uint64_t off, uint64_t len, enum zc_prio prio,
                 struct zc_waiter *w)
{
    zc_assert_locked(&via->shared->lock);
    struct fetch_object *o = via->shared;
    w->via = via;
    w->off = off;
    w->len = len;
    w->demand = prio == ZC_PRIO_DEMAND;
    w->node = false;
    w->cause = w->limit = (struct zc_timed_wait){0};
    fetch_want_again(o, off, len);
    zc_list_push_back(&o->waiters, &w->link);
    if (!w->demand)
        return;
    /* A reader waits for this read-ahead, so raise its priority. */
    zc_list_each (struct fetch_request, fl, &o->flights, link) {
        if (fl->promoted || fl->req.prio == ZC_PRIO_DEMAND || fl->off >= off + len ||
            fl->off + fl->len <= off)
            continue;
        fl->promoted = true;
        zc_backend_promote(fl->src->be, &fl->req);
    }
}

int zc_object_request(struct zc_object *via, uint64_t off, uint64_t len, bool exact,
                      enum zc_prio prio, struct zc_waiter *w)
{
    struct fetch_object *o = via->shared;
    uint64_t cs = o->fetch->cfg.chunk_size;

    if (off >= o->size || len == 0 || fetch_object_complete(o))
        return 1;
    len = ZC_MIN(len, o->size - off);
    int r = fetch_prepare_chunks(o, off, len);
    if (r == 0)
        r = fetch_verify(o, off, len);
    if (r < 0)
        return r;
    pthread_mutex_lock(&o->lock);
    r = object_look(o, off, len);
    pthread_mutex_unlock(&o->lock);
    if (r != 0)
        return r;
    /* As soon as others see the waiter they may call done(), which may close the object. */
    fetch_object_ref(o);
    pthread_mutex_lock(&o->lock);
    r = object_look(o, off, len);
    if (r != 0) {
        pthread_mutex_unlock(&o->lock);
        fetch_object_unref(o);
        return r;
    }
    fetch_await(via, off, len, prio, w);
    fetch_wait_begin(o, w);
    uint32_t first = (uint32_t)(off / cs), last = (uint32_t)((off + len - 1) / cs);
    bool rest = !exact || (first == last && fetch_rest_pays(o, first, off, len) &&
                           fetch_budget(via->src, true) >= cs);
    pthread_mutex_unlock(&o->lock);

    if (prio == ZC_PRIO_DEMAND)
        fetch_mem_skip_read_ahead(o, off, len);
    /* The bytes asked for go out first, as a flight of their own where the rest of the chunk is
     * larger. */
    r = fetch_start(via, off, len, prio, rest ? 0 : FETCH_EXACT);
    if (rest && r == 0) {
        uint64_t from = (uint64_t)first * cs;
        uint64_t to = ZC_MIN((uint64_t)(last + 1) * cs, o->size);
        unsigned how = o->streams && prio == ZC_PRIO_DEMAND ? FETCH_SPECULATIVE : 0;
        if (exact)
            how |= FETCH_REST | FETCH_SAMPLED | FETCH_DISK_ONLY;
        fetch_start(via, from, to - from, prio == ZC_PRIO_DEMAND ? ZC_PRIO_AHEAD : prio, how);
    }
    fetch_object_unref(o);
    return 0; /* a failure of fetch_start has reached the waiter by done() */
}

static bool object_reserve_small(struct fetch_object *o)
{
    if (fetch_prepare_chunks(o, 0, o->size) < 0)
        return false;
    pthread_mutex_lock(&o->setup);
    bool reserved = fetch_reserve(o, 0, fetch_full_mask(o, 0), false);
    pthread_mutex_unlock(&o->setup);
    return reserved;
}

bool zc_object_begin_prefetch(struct zc_object *o)
{
    struct fetch_object *shared = o->shared;
    if (!shared->cobj || fetch_disk_is_slow(shared->fetch))
        return false;
    shared->prefetched = true;
    zc_cobj_set_prefetched(shared->fetch->cache, shared->cobj);
    /* Without space, the download would go to memory, and be dropped before its reader comes. A
     * prefetch for the cluster may never need the space. */
    if (shared->nchunks == 1 && !shared->cluster_prefetch && !fetch_object_complete(shared) &&
        !object_reserve_small(shared))
        return false;
    zc_stat_count(&o->src->stats.early_bytes, shared->size);
    return true;
}

void zc_object_prefetch(struct zc_object *via, uint64_t off, uint64_t len, enum zc_prio prio)
{
    fetch_prefetch(via, off, len, prio, 0);
}

void fetch_prefetch(struct zc_object *via, uint64_t off, uint64_t len, enum zc_prio prio,
                    unsigned how)
{
    struct fetch_object *o = via->shared;
    if (off >= o->size || len == 0 || fetch_object_complete(o) || atomic_load(&o->stale))
        return;
    len = ZC_MIN(len, o->size - off);
    if (fetch_prepare_chunks(o, off, len) < 0)
        return;
    if (!(how & FETCH_WANTED)) {
        pthread_mutex_lock(&o->lock);
        fetch_want_again(o, off, len);
        pthread_mutex_unlock(&o->lock);
    }
    fetch_start(via, off, len, prio, how | FETCH_MAY_QUEUE);
}

bool zc_object_cancel_waiter(struct zc_object *via, struct zc_waiter *w)
{
    struct fetch_object *o = via->shared;
    pthread_mutex_lock(&o->lock);
    bool queued = false;
    zc_list_each (struct zc_waiter, x, &o->waiters, link)
        queued = queued || x == w;
    if (queued) {
        zc_list_del(&w->link);
        fetch_wait_end(w);
    }
    pthread_mutex_unlock(&o->lock);
    return queued;
}
