/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the cache's tables as they grow, and at their limits. */
#include "data/cache/cache_priv.h"
#include "data/cache/policy_history.h"

#include "cachetest.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>

#define LIMIT 100U
#define SIZE 1000

static struct zc_cache *open_limited(const char *dir, uint64_t objects)
{
    struct zc_cache_config cfg = ct_config(dir);
    cfg.memory = objects * ZC_CACHE_MEMORY_PER_OBJECT;
    cfg.keep = true;
    return ct_open(&cfg);
}

/* Reads the objects in order, and returns the number of hits. */
static unsigned read_epoch(struct zc_cache *c, unsigned first, unsigned count)
{
    unsigned hits = 0;
    for (unsigned n = first; n < first + count; n++) {
        int cached = ct_check(c, n, SIZE);
        assert_in_range(cached, 0, 1);
        if (!cached)
            assert_int_equal(ct_put_all(c, n, SIZE), 0);
        hits += (unsigned)cached;
        assert_true(ct_stats(c).objects <= LIMIT);
    }
    return hits;
}

static void test_the_object_limit_evicts_like_the_size(void **state)
{
    struct zc_cache *c = open_limited(*state, LIMIT);
    read_epoch(c, 0, 2 * LIMIT);
    assert_in_range(read_epoch(c, 0, 2 * LIMIT), LIMIT * 9 / 10, LIMIT);
    for (int i = 0; i < 3; i++)
        read_epoch(c, 1000, LIMIT / 2);
    assert_in_range(read_epoch(c, 1000, LIMIT / 2), LIMIT * 4 / 10, LIMIT / 2);
    zc_cache_close(c);
}

static void test_written_files_respect_the_object_limit(void **state)
{
    struct zc_cache *c = open_limited(*state, LIMIT);
    zc_autoclose int dir = open(*state, O_RDONLY | O_DIRECTORY);
    for (unsigned n = 0; n < 2 * LIMIT; n++) {
        const struct zc_cache_file file = {
            .id = ct_id(n, 0), .source = "source", .path = "path", .dir = dir, .name = "written"};
        close(openat(dir, file.name, O_WRONLY | O_CREAT, 0600));
        assert_int_equal(zc_cache_adopt(c, &file), 0);
        assert_int_equal(ct_stats(c).objects, ZC_MIN(n + 1, LIMIT));
    }
    zc_cache_close(c);
}

static void test_a_kept_cache_above_the_limit_stays_whole(void **state)
{
    struct zc_cache *c = open_limited(*state, LIMIT);
    read_epoch(c, 0, LIMIT);
    zc_cache_close(c);
    c = open_limited(*state, LIMIT / 2);
    assert_int_equal(read_epoch(c, 0, 2 * LIMIT), LIMIT);
    zc_cache_close(c);
}

static void test_open_objects_at_the_limits(void **state)
{
    struct zc_cache *c = open_limited(*state, 2);
    struct zc_cobj *first, *second, *third;
    assert_int_equal(ct_hold(c, 1, SIZE, &first), 0);
    c->pinned_max = 1;
    assert_int_equal(ct_hold(c, 2, SIZE, &second), -EMFILE);
    assert_true(zc_cache_hit_file_limit(c));
    c->pinned_max = 3;
    assert_int_equal(ct_hold(c, 2, SIZE, &second), 0);
    assert_int_equal(ct_hold(c, 3, SIZE, &third), -ENOSPC);
    assert_int_equal(zc_cache_reserve_external(c, SIZE), 0);
    zc_cobj_release(c, first);
    zc_cobj_release(c, second);
    zc_cache_close(c);
}

static void test_blocks_beyond_the_limit_are_discarded(void **state)
{
    struct zc_cache *c = open_limited(*state, LIMIT);
    c->max_partial_chunks = 1;
    for (unsigned n = 0; n < 2; n++) {
        struct zc_cobj *o;
        assert_int_equal(ct_hold(c, n, 2 * CT_CHUNK, &o), 0);
        assert_int_equal(zc_cobj_reserve(c, o, 0, CACHE_BLOCK), 0);
        zc_cobj_keep_blocks(c, o, &(struct zc_blocks){.mask = 1}, 1);
        zc_cobj_release(c, o);
        assert_int_equal(zc_cache_has_some(c, ct_id(n, 2 * CT_CHUNK)), n == 0);
        assert_int_equal(ct_stats(c).used_bytes, CACHE_BLOCK);
    }
    zc_cache_close(c);
}

static void test_an_expired_mark_reports_no_count(void **state)
{
    struct zc_cache *c = open_limited(*state, LIMIT);
    unsigned first = zc_cache_mark_new(c);
    for (unsigned i = 0; i < CACHE_MARKS; i++) {
        assert_int_equal(zc_cache_marked_gone(c, first), 0);
        zc_cache_mark_new(c);
    }
    assert_int_equal(zc_cache_marked_gone(c, first), -1);
    zc_cache_close(c);
}

/* The IDs share two shards, and groups of four have the same hash. */
static void test_the_table_with_colliding_ids(void **state)
{
    struct table t;
    uint32_t slots[1000];
    table_init(&t);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(slots); i++)
        slots[i] = SLOT_NONE;
    for (unsigned step = 0; step < 100000; step++) {
        uint64_t n = zc_hash64(1, &step, sizeof(step)) % ZC_ARRAY_SIZE(slots), group = n / 4;
        const struct zc_objid id = {{.hi = n, .lo = zc_hash64(2, &group, sizeof(group)) >> 31}};
        assert_int_equal(table_find(&t, id), slots[n]);
        if (slots[n] == SLOT_NONE) {
            assert_int_equal(table_add(&t, id, &slots[n]), 0);
        } else {
            table_remove(&t, slots[n]);
            slots[n] = SLOT_NONE;
        }
    }
    table_free(&t);
}

static void test_the_history_keeps_its_entries_while_it_grows(void **state)
{
    struct history h;
    assert_int_equal(history_init(&h), 0);
    size_t initial = h.n;
    for (uint32_t step = 0; h.n < 8 * initial; step++) {
        for (uint32_t key = 0; key < 200; key++) {
            uint32_t hash = (uint32_t)zc_hash64(0, &key, sizeof(key));
            struct ghost g;
            assert_int_equal(history_take(&h, hash, &g), step > 0);
            history_put(&h, step, hash, step, 1);
        }
        history_grow(&h, step, 100000);
    }
    history_free(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_the_object_limit_evicts_like_the_size),
        CT_TEST(test_written_files_respect_the_object_limit),
        CT_TEST(test_a_kept_cache_above_the_limit_stays_whole),
        CT_TEST(test_open_objects_at_the_limits),
        CT_TEST(test_blocks_beyond_the_limit_are_discarded),
        CT_TEST(test_an_expired_mark_reports_no_count),
        CT_TEST(test_the_table_with_colliding_ids),
        CT_TEST(test_the_history_keeps_its_entries_while_it_grows),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
