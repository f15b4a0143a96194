/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Delayed eviction of retired objects, whose file the store has replaced or deleted. Applications
 * that have such an object open keep reading it, so it is evicted shortly after its last use. The
 * eviction is cancelled if the object is pinned again or gets another ID: the file may have been
 * renamed, or restored to its previous contents and thus its previous version.
 */
#include "data/cache/cache_priv.h"

#define RETIRE_NS (5 * ZC_NS_PER_S)

struct retired {
    struct zc_list link; /* in zc_cache.retired, oldest first */
    struct zc_objid id;
    int64_t at_ns; /* when the object was retired or last seen in use */
};

void zc_cache_retire(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    uint32_t slot = c->handed_over ? SLOT_NONE : table_find(&c->table, id);
    struct slot *s = slot == SLOT_NONE ? NULL : table_slot(&c->table, slot);
    /* If the allocation fails, normal eviction removes the object eventually. */
    struct retired *r = s && !(s->flags & (SLOT_RETIRED | SLOT_DYING)) ? malloc(sizeof(*r)) : NULL;
    if (r) {
        *r = (struct retired){.id = id, .at_ns = zc_now_ns()};
        zc_list_push_back(&c->retired, &r->link);
        s->flags |= SLOT_RETIRED;
    }
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_evict_retired(struct zc_cache *c, bool now)
{
    int64_t until = zc_now_ns() - (now ? 0 : RETIRE_NS);
    pthread_mutex_lock(&c->lock);
    struct cache_scan scan = {0};
    for (; !c->handed_over && !zc_list_empty(&c->retired); cache_scan_step(c, &scan)) {
        struct retired *r = zc_list_entry(c->retired.next, struct retired, link);
        if (r->at_ns >= until)
            break;
        zc_list_del(&r->link);
        uint32_t slot = table_find(&c->table, r->id);
        uint32_t flags = slot == SLOT_NONE ? 0 : table_slot(&c->table, slot)->flags;
        if (flags & SLOT_RETIRED && flags & (SLOT_PINNED | SLOT_LEASE_IN_USE | SLOT_BUSY)) {
            r->at_ns = zc_now_ns();
            zc_list_push_back(&c->retired, &r->link);
            continue;
        }
        free(r);
        if (flags & SLOT_RETIRED)
            evict_object(c, slot); /* drops the lock temporarily */
    }
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_clear(struct zc_cache *c, uint64_t *files, uint64_t *bytes)
{
    pthread_mutex_lock(&c->lock);
    struct cache_scan scan = {0};
    for (uint32_t n = 0; n < c->table.top && !c->handed_over; n++, cache_scan_step(c, &scan)) {
        const struct slot *s = table_slot(&c->table, n);
        while (s->flags & SLOT_BUSY && c->content.merging)
            pthread_cond_wait(&c->changed, &c->lock);
        if (!s->used || s->retained || s->flags & (SLOT_PINNED | SLOT_LEASE_IN_USE | SLOT_BUSY))
            continue;
        *bytes += evict_object(c, n);
        ++*files;
    }
    pthread_mutex_unlock(&c->lock);
}

void retire_free_queue(struct zc_cache *c)
{
    zc_list_drain (struct retired, one, &c->retired, link)
        free(one);
}
