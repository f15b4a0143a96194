/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lookups in the sorted set of retained pieces, and their effect on eviction.
 *
 * An object whose pieces are all retained is exempt from the eviction policy. In a cluster, a node
 * may retain only some pieces of an object. Such an object can be chosen as a victim, but loses only
 * its other pieces (pieces.c), and is then exempt until it is opened again.
 */
#include "data/cache/pins/eviction.h"

#include "data/cache/cache_priv.h"
#include "data/cache/pins/retain.h"

int zc_retained_compare(const void *a, const void *b)
{
    const struct zc_retained *x = a, *y = b;
    if (x->id.id.hi != y->id.id.hi)
        return x->id.id.hi < y->id.id.hi ? -1 : 1;
    if (x->id.id.lo != y->id.id.lo)
        return x->id.id.lo < y->id.id.lo ? -1 : 1;
    if (x->piece != y->piece)
        return x->piece < y->piece ? -1 : 1;
    return (x->tag > y->tag) - (x->tag < y->tag);
}

uint64_t zc_retained_charge(const struct zc_retained *piece)
{
    return cache_blocks(piece->bytes);
}

uint64_t retain_total_charge(const struct zc_retained *pieces, size_t n)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < n; i++) {
        if (!i || pieces[i].piece != pieces[i - 1].piece ||
            !zc_digest_eq(pieces[i].id.id, pieces[i - 1].id.id))
            bytes += zc_retained_charge(&pieces[i]);
    }
    return bytes;
}

/* Returns the object's first listed piece whose number is at least `from`, or NULL. */
static const struct zc_retained *retain_search(const struct zc_cache *c, struct zc_objid id,
                                               uint32_t from)
{
    zc_assert_locked(&c->lock);
    const struct zc_retained key = {.id = id, .piece = from};
    size_t low = 0, high = c->n_retained;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (zc_retained_compare(&c->retained[mid], &key) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    bool found = low < c->n_retained && zc_digest_eq(c->retained[low].id.id, id.id);
    return found ? &c->retained[low] : NULL;
}

/* Like retain_search, but an object with a waiver has no retained pieces. */
static const struct zc_retained *retain_next(const struct zc_cache *c, struct zc_objid id,
                                             uint32_t from)
{
    zc_list_each (const struct zc_waiver, w, &c->waivers, link) {
        if (zc_digest_eq(w->id.id, id.id))
            return NULL;
    }
    return retain_search(c, id, from);
}

uint64_t zc_cache_retained_bytes(struct zc_cache *c, struct zc_objid id)
{
    uint64_t bytes = 0;
    pthread_mutex_lock(&c->lock);
    for (const struct zc_retained *p = retain_search(c, id, 0); p;
         p = retain_search(c, id, p->piece + 1))
        bytes += cache_blocks(p->bytes);
    pthread_mutex_unlock(&c->lock);
    return bytes;
}

bool retain_has(const struct zc_cache *c, struct zc_objid id, uint64_t off)
{
    uint32_t number = (uint32_t)(off / zc_cache_piece_size(c));
    const struct zc_retained *piece = retain_next(c, id, number);
    return piece && piece->piece == number;
}

bool retain_has_some(const struct zc_cache *c, struct zc_objid id)
{
    return retain_next(c, id, 0) != NULL;
}

static enum slot_retention retain_level(const struct zc_cache *c, const struct slot *s)
{
    const struct zc_retained *p = retain_next(c, s->id, 0);
    uint32_t leading = 0; /* the number of retained pieces before the first gap */
    if (!p)
        return RETAIN_NONE;
    for (;
         p < c->retained + c->n_retained && zc_digest_eq(p->id.id, s->id.id) && p->piece <= leading;
         p++)
        leading = p->piece + 1;
    return leading * zc_cache_piece_size(c) >= s->size ? RETAIN_ALL : RETAIN_SOME;
}

void retain_mark(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    struct slot *s = table_slot(&c->table, slot);
    enum slot_retention level = retain_level(c, s);
    if (s->retained && !level)
        c->retain_losses++;
    s->retained = (uint8_t)level;
    if (level != RETAIN_SOME || !(s->flags & SLOT_PINNED)) /* else retain_grow decides */
        zc_policy_exempt(c->policy, slot, level == RETAIN_ALL);
}

void retain_grow(struct zc_cache *c, const struct zc_cobj *o, uint32_t chunk)
{
    zc_assert_locked(&c->lock);
    if (o->slot != SLOT_NONE && table_slot(&c->table, o->slot)->retained == RETAIN_SOME)
        zc_policy_exempt(c->policy, o->slot, retain_has(c, o->id, chunk * c->chunk_size));
}

uint64_t retain_piece_bytes(const struct zc_cache *c, struct slot *s, uint32_t piece)
{
    uint64_t step = zc_cache_piece_size(c), end = ZC_MIN(piece * step + step, s->size), bytes = 0;
    for (uint64_t off = piece * step; off < end; off += c->chunk_size) {
        uint32_t chunk = (uint32_t)(off >> c->shift);
        if (s->flags & SLOT_COMPLETE ||
            (s->flags & SLOT_PINNED ? zc_cobj_has_chunk(s->u.obj, chunk)
                                    : chunk_in(slot_bits(s, c->shift), chunk)))
            bytes += ZC_MIN(c->chunk_size, end - off);
    }
    return bytes;
}

/* Returns the resident bytes of an object's retained pieces. */
static uint64_t retain_object_bytes(const struct zc_cache *c, struct slot *s)
{
    uint64_t bytes = 0;
    for (const struct zc_retained *p = retain_next(c, s->id, 0); p;
         p = retain_next(c, s->id, p->piece + 1))
        bytes += retain_piece_bytes(c, s, p->piece);
    return bytes;
}

bool retain_protect(struct zc_cache *c, uint32_t slot)
{
    if (!retain_object_bytes(c, table_slot(&c->table, slot)))
        return false;
    zc_policy_exempt(c->policy, slot, true);
    return true;
}

bool retain_allows_reclaim(const struct zc_cache *c, struct slot *s)
{
    zc_assert_locked(&c->lock);
    if (s->retained != RETAIN_SOME)
        return s->retained == RETAIN_NONE;
    return c->reclaim.writers && s->bytes > cache_blocks(retain_object_bytes(c, s));
}
