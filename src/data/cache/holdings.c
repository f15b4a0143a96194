/* SPDX-License-Identifier: Apache-2.0 */
/* Queries of the cache's contents by piece. They read only the table in memory. */
#include "data/cache/holdings.h"

#include "data/cache/cache_priv.h"

static bool holdings_is_valid(const struct slot *s)
{
    return s->used && s->bytes && !(s->flags & (SLOT_DYING | SLOT_RETIRED));
}

static bool holdings_has_range(const struct zc_cache *c, struct slot *s, uint64_t off, uint64_t end)
{
    if (s->flags & SLOT_COMPLETE)
        return true;
    for (uint32_t i = (uint32_t)(off >> c->shift); (uint64_t)i << c->shift < end; i++) {
        bool recorded = s->flags & SLOT_PINNED ? zc_cobj_has_chunk(s->u.obj, i)
                                               : chunk_in(slot_bits(s, c->shift), i);
        if (!recorded)
            return false;
    }
    return true;
}

/* Sets h->units, and returns true if the piece is complete. */
static bool holdings_describe(const struct zc_cache *c, struct slot *s, struct zc_holding *h)
{
    zc_assert_locked(&c->lock);
    bool complete = true;
    uint64_t off = h->piece * ZC_CACHE_PIECE;
    for (unsigned i = 0; i < ZC_HOLDING_UNITS && off < s->size; i++, off += ZC_HOLDING_UNIT) {
        if (holdings_has_range(c, s, off, ZC_MIN(off + ZC_HOLDING_UNIT, s->size)))
            h->units |= 1U << i;
        else
            complete = false;
    }
    return complete;
}

bool zc_cache_holding(struct zc_cache *c, struct zc_holding *h)
{
    bool downloading = false;
    h->units = 0;
    if (zc_cache_is_bypassed(c))
        return false;
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, h->object);
    struct slot *s = slot == SLOT_NONE ? NULL : table_slot(&c->table, slot);
    if (s && holdings_is_valid(s) && !holdings_describe(c, s, h))
        downloading = s->flags & SLOT_PINNED && s->u.obj->unwritten > 0;
    pthread_mutex_unlock(&c->lock);
    return downloading;
}

/* Describes the piece at the cursor, which may be absent, and advances the cursor. Returns false
 * at the end of the table. */
static bool holdings_step(struct zc_cache *c, struct zc_holding_cursor *at, struct zc_holding *out)
{
    zc_assert_locked(&c->lock);
    if (at->earlier < c->siblings.n_holdings) {
        *out = c->siblings.holdings[at->earlier++];
        if (table_find(&c->table, out->object) != SLOT_NONE)
            out->units = 0;
        return true;
    }
    if (at->slot >= c->table.top)
        return false;
    struct slot *s = table_slot(&c->table, at->slot);
    bool valid = holdings_is_valid(s);
    *out = (struct zc_holding){.object = s->id, .piece = at->piece++};
    if (valid)
        holdings_describe(c, s, out);
    if (!valid || at->piece * ZC_CACHE_PIECE >= s->size)
        *at = (struct zc_holding_cursor){.slot = at->slot + 1, .earlier = at->earlier};
    return true;
}

bool zc_cache_next_holding(struct zc_cache *c, struct zc_holding_cursor *at, struct zc_holding *out)
{
    bool more = !zc_cache_is_bypassed(c);
    out->units = 0;
    while (more && !out->units) {
        pthread_mutex_lock(&c->lock);
        more = holdings_step(c, at, out);
        pthread_mutex_unlock(&c->lock);
    }
    return more;
}

double zc_cache_fill_ratio(struct zc_cache *c, uint64_t bytes)
{
    if (zc_cache_is_bypassed(c))
        return 1;
    pthread_mutex_lock(&c->lock);
    uint64_t size = c->capacity;
    if (c->statvfs_ns)
        size = ZC_MIN(size, c->used + (uint64_t)ZC_MAX(c->free_bytes, 0));
    uint64_t kept = c->used - ZC_MIN(c->used, zc_policy_copy_bytes(c->policy));
    pthread_mutex_unlock(&c->lock);
    return size ? (double)(kept + bytes) / (double)size : 1;
}

void zc_cache_reevaluate_object(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, id);
    if (slot != SLOT_NONE && zc_policy_knows(c->policy, slot))
        spare_mark(c, slot);
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_note_remote_use(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    zc_policy_note(c->policy, id.id.lo);
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_set_shared(struct zc_cache *c, bool shared)
{
    pthread_mutex_lock(&c->lock);
    zc_policy_set_shared(c->policy, shared);
    pthread_mutex_unlock(&c->lock);
}
