/* SPDX-License-Identifier: Apache-2.0 */
/* The interface through which `zcache pin` sets and queries the retained pieces. eviction.c applies
 * them to single objects. */
#include "data/cache/pins/retain.h"

#include "data/cache/cache_priv.h"

uint64_t zc_cache_retain_limit(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    budget_crowded(c); /* refreshes free_bytes */
    uint64_t size = ZC_MIN(c->capacity, free_space_limit(c));
    pthread_mutex_unlock(&c->lock);
    return size * ZC_RETAIN_PERCENT / 100;
}

struct zc_waiver *zc_cache_waive(struct zc_cache *c, struct zc_objid id)
{
    struct zc_waiver *w = zc_cache_retained_bytes(c, id) ? malloc(sizeof(*w)) : NULL;
    if (!w)
        return NULL;
    *w = (struct zc_waiver){.id = id, .state = WAIVER_ACTIVE};
    pthread_mutex_lock(&c->lock);
    zc_list_push_back(&c->waivers, &w->link);
    uint32_t slot = table_find(&c->table, id);
    if (slot != SLOT_NONE && zc_policy_knows(c->policy, slot))
        spare_mark(c, slot);
    pthread_mutex_unlock(&c->lock);
    return w;
}

void zc_cache_end_waiver(struct zc_cache *c, struct zc_waiver *w)
{
    if (!w)
        return;
    pthread_mutex_lock(&c->lock);
    w->state = WAIVER_ENDED;
    c->retain_losses++; /* makes the pins plan again */
    pthread_mutex_unlock(&c->lock);
}

static void retain_expire_waivers(struct zc_cache *c)
{
    zc_assert_locked(&c->lock);
    zc_list_each_safe (struct zc_waiver, w, &c->waivers, link) {
        if (w->state == WAIVER_EXPIRING) {
            zc_list_del(&w->link);
            free(w);
        } else if (w->state == WAIVER_ENDED) {
            w->state = WAIVER_EXPIRING;
            c->retain_losses++;
        }
    }
}

void zc_cache_retain(struct zc_cache *c, const struct zc_retained *pieces, size_t n)
{
    uint64_t bytes = retain_total_charge(pieces, n);
    pthread_mutex_lock(&c->lock);
    bool affects_slots = n || c->n_retained;
    c->retained = pieces;
    c->n_retained = n;
    c->retained_bytes = bytes;
    retain_expire_waivers(c);
    struct cache_scan scan = {0};
    for (uint32_t slot = 0; affects_slots && slot < c->table.top; slot++) {
        if (zc_policy_knows(c->policy, slot))
            spare_mark(c, slot);
        cache_scan_step(c, &scan);
    }
    pthread_mutex_unlock(&c->lock);
}

bool zc_cache_retains(struct zc_cache *c, struct zc_objid id, uint64_t off)
{
    pthread_mutex_lock(&c->lock);
    bool retained = retain_has(c, id, off);
    pthread_mutex_unlock(&c->lock);
    return retained;
}

bool zc_cache_retains_some(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    bool retained = retain_has_some(c, id);
    pthread_mutex_unlock(&c->lock);
    return retained;
}

/* *slot is read under the lock. */
static bool retain_covers_slot(struct zc_cache *c, const uint32_t *slot)
{
    if (!c->retained_bytes)
        return false;
    pthread_mutex_lock(&c->lock);
    bool all = *slot != SLOT_NONE && table_slot(&c->table, *slot)->retained == RETAIN_ALL;
    pthread_mutex_unlock(&c->lock);
    return all;
}

bool zc_cobj_is_retained(struct zc_cache *c, const struct zc_cobj *o)
{
    return retain_covers_slot(c, &o->slot);
}

bool zc_cache_lease_is_retained(struct zc_cache *c, const struct zc_cache_lease *l)
{
    return retain_covers_slot(c, &l->slot);
}

uint64_t zc_cache_piece_bytes(struct zc_cache *c, const struct zc_retained *piece)
{
    pthread_mutex_lock(&c->lock);
    uint32_t slot = cache_find_idle(c, piece->id);
    uint64_t bytes =
        slot == SLOT_NONE ? 0 : retain_piece_bytes(c, table_slot(&c->table, slot), piece->piece);
    pthread_mutex_unlock(&c->lock);
    return bytes;
}

uint64_t zc_cache_retain_losses(const struct zc_cache *c)
{
    return c->retain_losses;
}
