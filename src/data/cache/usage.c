/* SPDX-License-Identifier: Apache-2.0 */
/* Usage information for `zcache status`: how much of an object is cached, and whether an
 * application has opened it. */
#include "data/cache/cache_priv.h"

/* Returns the cached bytes of an incomplete object. */
static uint64_t usage_partial_bytes(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    struct slot *s = table_slot(&c->table, slot);
    const struct left *blocks = table_partial_chunks(&c->table, slot);
    uint64_t bytes = blocks && !blocks->held ? blocks->bytes : 0;
    if (!(s->flags & SLOT_PINNED))
        return s->bytes;
    for (uint32_t chunk = 0; chunk < s->u.obj->nchunks; chunk++) {
        if (zc_cobj_has_chunk(s->u.obj, chunk))
            bytes += zc_cobj_chunk_len(s->u.obj, chunk);
    }
    return bytes;
}

uint64_t zc_cache_resident_bytes(struct zc_cache *c, struct zc_objid id)
{
    uint64_t bytes = 0;
    if (zc_cache_is_bypassed(c))
        return 0;
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, id);
    const struct slot *s = slot == SLOT_NONE ? NULL : table_slot(&c->table, slot);
    if (s && !(s->flags & SLOT_DYING)) {
        if (s->flags & SLOT_COMPLETE)
            bytes = s->size;
        else if (s->size) /* space is charged in disk blocks, which may add up to the size */
            bytes = ZC_MIN(usage_partial_bytes(c, slot), s->size - 1);
    }
    pthread_mutex_unlock(&c->lock);
    return bytes;
}

bool zc_cobj_set_opened(struct zc_cache *c, struct zc_cobj *o, bool opened)
{
    if (atomic_load(&o->opened) == opened) /* repeated opens take no lock */
        return opened;
    pthread_mutex_lock(&c->lock);
    bool was = atomic_exchange(&o->opened, opened);
    if (o->slot != SLOT_NONE) {
        struct slot *s = table_slot(&c->table, o->slot);
        s->flags = (s->flags & ~(uint32_t)SLOT_OPENED) | (opened ? SLOT_OPENED : 0);
        if (opened)
            zc_policy_set_unopened(c->policy, o->slot, false);
    }
    pthread_mutex_unlock(&c->lock);
    return was;
}
