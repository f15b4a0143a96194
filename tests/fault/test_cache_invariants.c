/* SPDX-License-Identifier: Apache-2.0 */
/* Planted faults show that each of the cache's invariants can fail. */
#include "base/invariant.h"
#include "data/cache/cache_priv.h"
#include "data/cache/pins/retain.h"

#include "../unit/support/cachetest.h"
#include "../unit/support/unit.h"

#include <fcntl.h>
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
    do {                                                                                           \
        (member) += (change);                                                                      \
        expect_broken(c, words);                                                                   \
        (member) -= (change);                                                                      \
    } while (0)

/* Plants a leak, and then a double release. */
#define PLANT_BOTH(member, change, words)                                                          \
    do {                                                                                           \
        PLANT(member, change, words);                                                              \
        PLANT(member, -(change), words);                                                           \
    } while (0)

static void expect_intact(struct zc_cache *c)
{
    cache_check_invariants(c);
    if (first_broken)
        fail_msg("expected no fault, but found '%s'", zc_steal_ptr(&first_broken));
}

/* Checks that each counter has exactly one valid value in the cache's present state. */
static void expect_equations(struct zc_cache *c)
{
    expect_intact(c);
    PLANT_BOTH(c->table.count, 1, "counts its objects");
    PLANT_BOTH(c->table.n_partial_chunks, 1, "its incomplete chunks");
    PLANT_BOTH(c->complete, 1, "its complete objects");
    PLANT_BOTH(c->unverified, 1, "its unverified objects");
    PLANT_BOTH(c->pinned, 1, "its pinned objects");
    PLANT_BOTH(c->pinned_copies, 1, "pinned copies");
    PLANT_BOTH(c->retained_bytes, 1, "retained pieces");
    PLANT_BOTH(c->used, 1, "sum of all charges");
    PLANT_BOTH(c->creating, 1, "sum of all charges");
    PLANT_BOTH(c->evicting, 1, "being evicted");
    PLANT_BOTH(c->cutting, 1, "being evicted");
    PLANT_BOTH(c->unwritten, 1, "being written");
    PLANT(c->external, 1, "sum of all charges");
    expect_intact(c);
}

static void lock_and_expect_equations(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    expect_equations(c);
    pthread_mutex_unlock(&c->lock);
}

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
    PLANT(o->unwritten, 1, "are reserved");
    PLANT(c->external, UINT64_MAX, "than was reserved");
    PLANT_BOTH(closed->bytes, CACHE_BLOCK, "sum of all charges");
    zc_list_del(&o->link);
    expect_broken(c, "lists its handles");
    zc_list_push_back(&c->handles, &o->link);
    expect_equations(c);
    struct victim v = evict_begin(c, slot);
    PLANT(closed->flags, (uint32_t)-SLOT_BUSY, "is busy");
    expect_equations(c);
    evict_finish(c, &v, 1);

    pthread_mutex_unlock(&c->lock);
    zc_cobj_release(c, o);
    zc_cache_close(c);
    assert_null(first_broken);
}

static void test_a_dropped_object_is_counted_until_its_release(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    struct zc_cobj *o;
    assert_int_equal(ct_hold(c, 0, 3 * CT_CHUNK, &o), 0);
    assert_int_equal(ct_put(c, o, 0, 0), 0);
    assert_int_equal(zc_cobj_reserve(c, o, 1, CT_CHUNK), 0);
    lock_and_expect_equations(c);
    zc_cobj_drop(c, o);

    pthread_mutex_lock(&c->lock);
    expect_equations(c);
    PLANT_BOTH(o->committed, CACHE_BLOCK, "sum of all charges");
    PLANT_BOTH(o->copies, CACHE_BLOCK, "pinned copies");
    pthread_mutex_unlock(&c->lock);

    zc_cobj_release(c, o);
    lock_and_expect_equations(c);
    assert_int_equal(c->used, 0);
    zc_cache_close(c);
}

static void test_a_staging_file_is_counted_on_its_way_out_and_back(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    struct zc_cobj *o;
    struct zc_digest sum;
    zc_autoclose int dir = open(*state, O_RDONLY | O_DIRECTORY);
    struct zc_cache_file file = {.id = ct_id(1, CT_CHUNK),
                                 .source = "source",
                                 .path = "path",
                                 .size = CT_CHUNK,
                                 .sums = &sum,
                                 .dir = dir,
                                 .name = "staged"};
    assert_int_equal(ct_put_all(c, 0, CT_CHUNK), 0);
    assert_int_equal(ct_hold(c, 0, CT_CHUNK, &o), 0);
    assert_int_equal(zc_cobj_checksum(c, o, 0, &sum), 1);
    assert_int_equal(zc_cobj_yield(c, o, dir, file.name, &file.taken), 0);
    lock_and_expect_equations(c);
    zc_cobj_release(c, o);

    pthread_mutex_lock(&c->lock);
    assert_int_equal(c->external, CT_CHUNK);
    PLANT_BOTH(c->external, CACHE_BLOCK, "sum of all charges");
    pthread_mutex_unlock(&c->lock);

    assert_int_equal(zc_cache_adopt(c, &file), 0);
    lock_and_expect_equations(c);
    assert_int_equal(c->external, 0);
    zc_cache_close(c);
}

static void test_a_piece_with_two_tags_is_retained_once(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    const struct zc_retained pieces[] = {{.id = ct_id(0, CT_CHUNK), .bytes = CT_CHUNK, .tag = 1},
                                         {.id = ct_id(0, CT_CHUNK), .bytes = CT_CHUNK, .tag = 2}};
    zc_cache_retain(c, pieces, 2);
    assert_int_equal(c->retained_bytes, CT_CHUNK);
    lock_and_expect_equations(c);
    zc_cache_close(c);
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
        CT_TEST(test_a_dropped_object_is_counted_until_its_release),
        CT_TEST(test_a_staging_file_is_counted_on_its_way_out_and_back),
        CT_TEST(test_a_piece_with_two_tags_is_retained_once),
        CT_TEST(test_use_and_close_run_the_check),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
