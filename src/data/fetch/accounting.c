/* SPDX-License-Identifier: Apache-2.0 */
/* Accounting of the fetcher's effect on applications: what their reads wait for, and which opens
 * the cache has spared a download. */
#include "data/fetch/internal.h"

struct zc_waits *zc_fetch_waits(struct zc_fetch *f)
{
    return &f->waits;
}

/* Charges a reader's wait to the origin of its bytes, or to the full cache if they are queued for
 * the memory pool. */
static void wait_classify(struct fetch_object *o, struct zc_waiter *w)
{
    zc_assert_locked(&o->lock);
    struct zc_fetch *f = o->fetch;
    struct zc_wait_clock *cause = &f->waits.store, *limit = NULL;
    uint64_t requested_end = 0;
    zc_list_each (struct fetch_request, fl, &o->flights, link) {
        bool overlaps = fl->off < w->off + w->len && fl->off + fl->len > w->off;
        if (overlaps && atomic_load(&fl->peering.peer))
            cause = &f->waits.peers;
        if (fl->off < w->off + f->cfg.ahead)
            requested_end = ZC_MAX(requested_end, fl->off + fl->len);
    }
    if (atomic_load(&f->nturns) && !fetch_present_or_in_flight(o, w->off, w->len)) {
        cause = &f->waits.full_cache;
        limit = &f->waits.buffer_memory;
    } else if (requested_end >= w->off + f->cfg.ahead / 4 * 3) {
        /* The window advances in steps, so it is seldom exactly full. */
        limit = &f->waits.read_ahead;
    }
    zc_wait_charge(&w->cause, cause);
    zc_wait_charge(&w->limit, limit);
}

void fetch_wait_begin(struct fetch_object *o, struct zc_waiter *w)
{
    zc_assert_locked(&o->lock);
    if (w->demand)
        wait_classify(o, w);
}

void fetch_waits_update(struct fetch_object *o)
{
    pthread_mutex_lock(&o->lock);
    zc_list_each (struct zc_waiter, w, &o->waiters, link) {
        if (w->cause.clock)
            wait_classify(o, w);
    }
    pthread_mutex_unlock(&o->lock);
}

void fetch_origin_changed(struct zc_peering *p)
{
    fetch_waits_update(zc_container_of(p, struct fetch_request, peering)->o);
}

void fetch_wait_end(struct zc_waiter *w)
{
    zc_wait_charge(&w->cause, NULL);
    zc_wait_charge(&w->limit, NULL);
}

/* The first open of a cached file saves nothing, because it uses up the download that prefetching
 * or warming did on its behalf. */
void fetch_count_saving(struct fetch_object *o, struct zc_fetch_src *src, enum zc_opener why)
{
    bool reader = why == ZC_FOR_READER || why == ZC_FOR_NOWAIT;
    bool complete = atomic_load(&o->complete);
    if (!o->cobj || o->size == 0)
        return;
    fetch_budget_note_open(o, src, reader);
    if (complete && !reader)
        return;
    if (zc_cobj_set_opened(o->fetch->cache, o->cobj, reader) && complete) {
        zc_stat_count(&src->stats.repeat_hits, 1);
        zc_stat_count(&src->stats.repeat_hit_bytes, o->size);
    }
}
