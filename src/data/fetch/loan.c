/* SPDX-License-Identifier: Apache-2.0 */
/* Loans: the cache's, with the opens that they stand for counted at the object's source. */
#include "data/fetch/loan.h"

#include "data/cache/pins/retain.h"
#include "data/fetch/internal.h"

void zc_fetch_on_recall(struct zc_fetch *f, void (*recall)(void *user, uint64_t borrower),
                        void *user)
{
    zc_cache_on_recall(f->cache, recall, user);
}

bool zc_object_lease(struct zc_object *via, uint64_t borrower, struct zc_lease *out)
{
    struct fetch_object *o = via->shared;
    struct zc_cache_lease at;
    if (!o->cobj || atomic_load(&o->stale) ||
        !zc_cobj_lease(o->fetch->cache, o->cobj, borrower, &at))
        return false;
    *out = (struct zc_lease){.src = via->src, .at = at, .size = o->size};
    atomic_fetch_add(&out->src->leases, 1);
    return true;
}

bool zc_lease_use(const struct zc_lease *l, bool idle)
{
    /* Counted first and asked then whether that is allowed; who closes the source forbids it first
       and looks at the count then: one of the two sees the other. */
    if (idle)
        atomic_fetch_add(&l->src->leases, 1);
    if (!atomic_load(&l->src->leases_blocked) && zc_cache_lease_use(l->src->fetch->cache, &l->at)) {
        zc_stat_count(&l->src->stats.hits, 1);
        zc_stat_count(&l->src->stats.hit_bytes, l->size);
        zc_stat_count(&l->src->stats.repeat_hits, l->size > 0);
        zc_stat_count(&l->src->stats.repeat_hit_bytes, l->size);
        return true;
    }
    if (idle)
        atomic_fetch_sub(&l->src->leases, 1);
    return false;
}

void zc_lease_release(const struct zc_lease *l, bool keep)
{
    zc_cache_lease_release(l->src->fetch->cache, &l->at, keep);
    atomic_fetch_sub(&l->src->leases, 1);
}

void zc_lease_end(const struct zc_lease *l)
{
    zc_cache_lease_release(l->src->fetch->cache, &l->at, false);
}

bool zc_object_is_retained(const struct zc_object *o)
{
    return o->shared->cobj && zc_cobj_is_retained(o->shared->fetch->cache, o->shared->cobj);
}

bool zc_lease_is_retained(const struct zc_lease *l)
{
    return zc_cache_lease_is_retained(l->src->fetch->cache, &l->at);
}
