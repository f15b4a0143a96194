/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The invariants of the cache's table and budget, which hold whenever its lock is free.
 *
 * Each counter must equal a sum over the slots and the handles, so that a leak is found as well as
 * a double release. A pinned object is counted through its handle, which outlives a dropped slot.
 */
#include "base/invariant.h"
#include "data/cache/cache_priv.h"

#define SLOTS_PER_CALL 8 /* the average cost of cache_sample_invariants */

/* The sums over all slots in use and all handles. */
struct totals {
    uint64_t objects, complete, unverified, partial_chunks;
    uint64_t pinned, pinned_copies;
    uint64_t used, evicting, unwritten;
    uint64_t pinned_slots, handles_with_slot;
};

static void check_pinned_slot(const struct slot *s, uint32_t slot)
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
    if (!(s->flags & SLOT_PINNED)) {
        sum->used += s->bytes;
        sum->evicting += dying ? s->bytes : 0;
    } else if (!dying) { /* otherwise the handle has left the slot */
        check_pinned_slot(s, slot);
        sum->pinned_slots++;
    }
}

static void check_handle(const struct zc_cobj *o, struct totals *sum)
{
    zc_invariant(o->unwritten <= o->reserved, "unwritten bytes are reserved");
    sum->handles_with_slot += o->slot != SLOT_NONE;
    sum->used += o->committed + o->reserved;
    sum->unwritten += o->unwritten;
    if (o->refs > 0) { /* otherwise zc_cobj_release has dropped the lock for file I/O */
        sum->pinned++;
        sum->pinned_copies += o->copies;
    }
}

static void check_budget(const struct zc_cache *c, const struct totals *sum)
{
    zc_invariant(c->external <= INT64_MAX, "no more external space is released than was reserved");
    zc_invariant(c->used == sum->used + c->external + c->creating,
                 "the used space is the sum of all charges");
    zc_invariant(c->evicting == sum->evicting + c->cutting,
                 "the cache counts the bytes that are being evicted");
    zc_invariant(c->unwritten == sum->unwritten + c->creating,
                 "the cache counts the bytes that are being written");
    zc_invariant(c->pinned_copies == sum->pinned_copies,
                 "the cache counts the pinned copies of other nodes' data");
    zc_invariant(c->retained_bytes == retain_total_charge(c->retained, c->n_retained),
                 "the cache counts the bytes of its retained pieces");
}

void cache_check_invariants(struct zc_cache *c)
{
    if (!zc_checks_invariants())
        return;
    zc_assert_locked(&c->lock);
    struct totals sum = {0};
    for (uint32_t slot = 0; slot < c->table.top; slot++)
        check_slot(c, slot, &sum);
    zc_list_each (struct zc_cobj, o, &c->handles, link)
        check_handle(o, &sum);
    zc_invariant(sum.objects == c->table.count, "the table counts its objects");
    zc_invariant(sum.partial_chunks == c->table.n_partial_chunks,
                 "the table counts its incomplete chunks");
    zc_invariant(sum.complete == c->complete, "the cache counts its complete objects");
    zc_invariant(sum.unverified == c->unverified, "the cache counts its unverified objects");
    zc_invariant(sum.pinned_slots == sum.handles_with_slot, "the cache lists its handles");
    zc_invariant(sum.pinned == c->pinned, "the cache counts its pinned objects");
    check_budget(c, &sum);
}

void cache_sample_invariants(struct zc_cache *c)
{
    if (!zc_checks_invariants() ||
        ++c->unchecked_calls < (c->table.top + c->n_retained) / SLOTS_PER_CALL)
        return;
    c->unchecked_calls = 0;
    cache_check_invariants(c);
}
