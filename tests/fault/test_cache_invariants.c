/* SPDX-License-Identifier: Apache-2.0 */
/* Planted faults show that each of the cache's invariants can fail. */
#include "base/invariant.h"
#include "data/cache/cache_priv.h"

#include "../unit/support/cachetest.h"
#include "../unit/support/unit.h"

#include <string.h>

static const char *first_broken;

void zc_invariant_broken(const char *invariant)
{
    if (!first_broken)
        first_broken = invariant;
}

static void expect_broken(struct zc_cache *c, const char *words)
{
    cache_check_invariants(c);
    const char *broken = zc_steal_ptr(&first_broken);
    if (!broken || !strstr(broken, words))
        fail_msg("expected '%s', but found '%s'", words, broken ? broken : "no fault");
}

/* Adds `change` to a member for the duration of one check. */
#define PLANT(member, change, words)                                                               \
    ((member) += (change), expect_broken(c, words), (member) -= (change))

static void test_each_invariant_detects_its_fault(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    struct zc_cobj *o;
    assert_int_equal(ct_put_all(c, 0, CT_CHUNK), 0);
    assert_int_equal(ct_hold(c, 1, 2 * CT_CHUNK, &o), 0);
    assert_int_equal(ct_put(c, o, 1, 0), 0);
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, ct_id(0, CT_CHUNK));
    struct slot *closed = table_slot(&c->table, slot), *pinned = table_slot(&c->table, o->slot);
    assert_null(first_broken);

    PLANT(o->slot, 1, "refer to each other");
    PLANT(o->refs, UINT32_MAX, "has a user");
    PLANT(o->reserved, CACHE_BLOCK, "is charged for");
    PLANT(pinned->flags, SLOT_COMPLETE, "exactly if its handle is");
    PLANT(pinned->flags, SLOT_LEASED, "are leased");
    PLANT(closed->flags, SLOT_DYING, "the policy has");
    PLANT(closed->id.id.lo, UINT64_MAX / 3, "found by its ID");
    PLANT(closed->flags, SLOT_UNVERIFIED, "its unverified objects");
    PLANT(closed->bytes, CACHE_BLOCK, "covers every object");
    PLANT(c->table.count, 1, "counts its objects");
    PLANT(c->table.n_partial_chunks, 1, "its incomplete chunks");
    PLANT(c->complete, 1, "its complete objects");
    PLANT(c->pinned, UINT32_MAX, "its pinned objects");
    PLANT(c->used, UINT64_MAX - ZC_MIB, "covers every object");
    PLANT(c->evicting, ZC_MIB, "evicted or written");
    PLANT(c->unwritten, ZC_MIB, "evicted or written");
    struct victim v = evict_begin(c, slot);
    PLANT(closed->flags, (uint32_t)-SLOT_BUSY, "is busy");
    evict_finish(c, &v, 1);

    pthread_mutex_unlock(&c->lock);
    zc_cobj_release(c, o);
    zc_cache_close(c);
    assert_null(first_broken);
}

static void test_use_and_close_run_the_check(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned n = 0; n < 80; n++)
        assert_int_equal(ct_put_all(c, n, 100), 0);
    assert_null(first_broken);
    zc_cache_release_external(c, CACHE_BLOCK); /* it was never reserved */
    for (unsigned n = 0; n < 10; n++)
        assert_int_equal(ct_check(c, n, 100), 1);
    assert_non_null(zc_steal_ptr(&first_broken));
    zc_cache_close(c);
    assert_non_null(zc_steal_ptr(&first_broken));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_each_invariant_detects_its_fault),
        CT_TEST(test_use_and_close_run_the_check),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
