/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants of the cache's table and budget, which hold whenever its lock is free. */
#include "base/invariant.h"
#include "data/cache/cache_priv.h"

#define SLOTS_PER_CALL 8 /* the average cost of cache_sample_invariants */

/* The sums over all slots in use. */
struct totals {
    uint64_t objects, complete, unverified, partial_chunks;
    uint64_t pinned, bytes; /* without the objects that are being removed */
};

static void check_handle(const struct slot *s, uint32_t slot)
{
    const struct zc_cobj *o = s->u.obj;
    zc_invariant(o->slot == slot && o->size == s->size && zc_digest_eq(o->id.id, s->id.id),
                 "a pinned slot and its handle refer to each other");
    zc_invariant(o->refs > 0 || s->flags & SLOT_BUSY, "a pinned object has a user");
    zc_invariant(s->bytes == o->committed + o->reserved,
                 "a pinned object is charged for its chunks and reservations");
    zc_invariant((o->state == ZC_COBJ_COMPLETE) == ((s->flags & SLOT_COMPLETE) != 0),
                 "a slot is complete exactly if its handle is");
}

static void check_slot(const struct zc_cache *c, uint32_t slot, struct totals *sum)
{
    const struct slot *s = table_slot(&c->table, slot);
    bool dying = s->flags & SLOT_DYING;
    zc_invariant(zc_policy_knows(c->policy, slot) == (s->used && !dying),
                 "the policy has exactly the objects that are not being removed");
    if (!s->used)
        return;
    const struct left *partial = table_partial_chunks(&c->table, slot);
    zc_invariant(table_find(&c->table, s->id) == slot, "an object is found by its ID");
    zc_invariant(!dying || s->flags & SLOT_BUSY, "an object that is being removed is busy");
    zc_invariant(!(s->flags & SLOT_LEASED) || s->flags & SLOT_COMPLETE,
                 "only complete objects are leased");
    sum->objects++;
    sum->complete += (s->flags & SLOT_COMPLETE) != 0;
    sum->unverified += (s->flags & SLOT_UNVERIFIED) != 0;
    sum->partial_chunks += partial ? partial->n : 0;
    if (dying) /* its handle and its charge may have left the slot */
        return;
    sum->bytes += s->bytes;
    if (s->flags & SLOT_PINNED) {
        check_handle(s, slot);
        sum->pinned += s->u.obj->refs > 0;
    }
}

void cache_check_invariants(struct zc_cache *c)
{
    if (!zc_checks_invariants())
        return;
    zc_assert_locked(&c->lock);
    struct totals sum = {0};
    for (uint32_t slot = 0; slot < c->table.top; slot++)
        check_slot(c, slot, &sum);
    zc_invariant(sum.objects == c->table.count, "the table counts its objects");
    zc_invariant(sum.partial_chunks == c->table.n_partial_chunks,
                 "the table counts its incomplete chunks");
    zc_invariant(sum.complete == c->complete, "the cache counts its complete objects");
    zc_invariant(sum.unverified == c->unverified, "the cache counts its unverified objects");
    /* These are no equations, because staged files and dropped objects have no slot. */
    zc_invariant(sum.pinned <= c->pinned, "the cache counts its pinned objects");
    zc_invariant(sum.bytes <= c->used && c->used <= INT64_MAX, "the budget covers every object");
    zc_invariant(c->evicting <= c->used && c->unwritten <= c->used,
                 "the budget covers the bytes that are being evicted or written");
}

void cache_sample_invariants(struct zc_cache *c)
{
    if (!zc_checks_invariants() || ++c->unchecked_calls < c->table.top / SLOTS_PER_CALL)
        return;
    c->unchecked_calls = 0;
    cache_check_invariants(c);
}
