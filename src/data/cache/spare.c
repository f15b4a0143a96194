/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which residents are spare, because another node owns them: asked when they come, and of all when
 * the owners change. Asking once more when one is about to go would be exact, but owners change
 * seldom and all at once.
 */
#include "data/cache/cache_priv.h"

void spare_mark(struct zc_cache *c, uint32_t slot)
{
    const struct slot *s = table_slot(&c->table, slot);
    retain_mark(c, slot);
    if (c->spare)
        zc_policy_set_own(c->policy, slot, pieces_own(c, s->id, s->size));
}

void zc_cache_reevaluate_spare(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    struct cache_scan scan = {0};
    for (uint32_t slot = 0; slot < c->table.top && c->spare; slot++) {
        const struct slot *s = table_slot(&c->table, slot);
        /* One that is being made is marked by who makes it, one that dies has left the policy. */
        if (s->used && !(s->flags & SLOT_DYING) && zc_policy_knows(c->policy, slot))
            spare_mark(c, slot);
        cache_scan_step(c, &scan);
    }
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_on_spare(struct zc_cache *c,
                       bool (*spare)(void *user, struct zc_objid id, uint64_t size), void *user,
                       uint64_t most)
{
    pthread_mutex_lock(&c->lock);
    c->spare = spare;
    c->has_peers |= spare != NULL;
    c->spare_user = user;
    c->spare_max = most;
    pthread_mutex_unlock(&c->lock);
    zc_cache_reevaluate_spare(c);
}

struct census {
    struct zc_cache *c;
    int (*fn)(void *user, const struct zc_cache_resident *r);
    void *user;
};

static int census_object(void *user, struct zc_objid id, const struct rec_obj *o)
{
    struct census *x = user;
    struct zc_cache_resident r = {.id = id,
                                  .source = o->source,
                                  .path = o->path,
                                  .source_len = o->source_len,
                                  .path_len = o->path_len,
                                  .size = o->size};
    pthread_mutex_lock(&x->c->lock);
    uint32_t slot = table_find(&x->c->table, id);
    if (slot != SLOT_NONE) {
        const struct slot *s = table_slot(&x->c->table, slot);
        r.bytes = s->flags & SLOT_COMPLETE ? o->size : ZC_MIN(s->bytes, o->size);
        r.spare = zc_policy_is_copy(x->c->policy, slot);
    }
    pthread_mutex_unlock(&x->c->lock);
    return slot == SLOT_NONE ? 0 : x->fn(x->user, &r);
}

int zc_cache_census(struct zc_cache *c, int (*fn)(void *user, const struct zc_cache_resident *r),
                    void *user)
{
    struct census x = {.c = c, .fn = fn, .user = user};
    return index_get_objects(c->index, NULL, census_object, &x);
}
