/* SPDX-License-Identifier: Apache-2.0 */
/* The running warm-ups, and the changes of marks that decide whether objects are spare. */
#include "data/cache/warming.h"

#include "data/cache/cache_priv.h"

static void warming_reevaluate(struct zc_cache *c, uint32_t slot)
{
    if (c->spare && zc_policy_knows(c->policy, slot))
        spare_mark(c, slot);
}

/* Re-evaluates the objects with this mark, and returns their space. Drops the lock temporarily. */
static uint64_t warming_visit(struct zc_cache *c, unsigned number)
{
    struct cache_scan scan = {0};
    uint64_t bytes = 0;
    for (uint32_t slot = 0; slot < c->table.top; slot++) {
        const struct slot *s = table_slot(&c->table, slot);
        if (s->used && s->mark == number && !(s->flags & SLOT_DYING)) {
            bytes += s->bytes;
            warming_reevaluate(c, slot);
        }
        cache_scan_step(c, &scan);
    }
    return bytes;
}

unsigned zc_cache_warming_begin(struct zc_cache *c, unsigned earlier, uint64_t *bytes)
{
    unsigned number = zc_cache_marked_gone(c, earlier) < 0 ? zc_cache_mark_new(c) : earlier;
    pthread_mutex_lock(&c->lock);
    struct cache_mark *m = mark_find(c, number);
    if (m)
        m->warm_ups++;
    c->warm_ups++;
    *bytes = number == earlier ? warming_visit(c, number) : 0;
    pthread_mutex_unlock(&c->lock);
    return number;
}

void zc_cache_warming_end(struct zc_cache *c, unsigned number)
{
    pthread_mutex_lock(&c->lock);
    struct cache_mark *m = mark_find(c, number);
    if (m)
        m->warm_ups--;
    c->warm_ups--;
    if (c->spare)
        warming_visit(c, number);
    pthread_mutex_unlock(&c->lock);
}

void zc_cobj_join_warming(struct zc_cache *c, struct zc_cobj *o)
{
    pthread_mutex_lock(&c->lock);
    if (c->warm_ups && o->slot != SLOT_NONE) {
        o->warming = true;
        zc_policy_insist(c->policy, o->slot);
        c->warm_joins++;
    }
    pthread_mutex_unlock(&c->lock);
}

uint64_t zc_cache_warming_joins(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    uint64_t joins = c->warm_joins;
    pthread_mutex_unlock(&c->lock);
    return joins;
}

/* Returns the object's slot, or SLOT_NONE if it is not resident. */
static uint32_t warming_find(struct zc_cache *c, struct zc_objid id)
{
    uint32_t slot = table_find(&c->table, id);
    return slot == SLOT_NONE || table_slot(&c->table, slot)->flags & SLOT_DYING ? SLOT_NONE : slot;
}

bool zc_cache_mark(struct zc_cache *c, struct zc_objid id, unsigned number)
{
    pthread_mutex_lock(&c->lock);
    uint32_t slot = warming_find(c, id);
    if (slot != SLOT_NONE) {
        table_slot(&c->table, slot)->mark = (uint16_t)number;
        if (c->warm_ups)
            warming_reevaluate(c, slot);
    }
    pthread_mutex_unlock(&c->lock);
    return slot != SLOT_NONE;
}

bool zc_cache_is_marked(struct zc_cache *c, struct zc_objid id, unsigned number)
{
    pthread_mutex_lock(&c->lock);
    uint32_t slot = warming_find(c, id);
    bool marked = slot != SLOT_NONE && table_slot(&c->table, slot)->mark == number;
    pthread_mutex_unlock(&c->lock);
    return marked;
}
