/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the count of bytes that are downloaded again. The scoreboard compares that count with the
 * store's own record for each of its jobs. */
#include "cachetest.h"
#include "data/cache/blocks.h"
#include "unit.h"

#define BLOCK (CT_CHUNK / ZC_BLOCKS)
#define SIZE (CT_CHUNK + 2 * BLOCK + 10)

/* Returns the bytes that count for the arrival of these blocks of object n. */
static uint64_t arrive(struct zc_cache *c, unsigned n, struct zc_blocks b, bool from_store)
{
    uint64_t before = ct_stats(c).redownloaded_bytes;
    zc_cache_note_arrival(c, ct_id(n, SIZE), SIZE, b, from_store);
    return ct_stats(c).redownloaded_bytes - before;
}

static void only_lost_blocks_from_the_store_count_and_only_once(void **state)
{
    static const struct {
        struct zc_blocks lost, arrived;
        bool from_store;
        uint64_t bytes;
    } cases[] = {
        {{0, UINT64_MAX}, {0, UINT64_MAX}, true, CT_CHUNK},
        {{0, UINT64_MAX}, {0, UINT64_MAX}, false, 0},
        {{0, 0x0f}, {0, 0x3c}, true, 2 * BLOCK},
        {{0, UINT64_MAX}, {1, 1}, true, 0},
        {{1, UINT64_MAX}, {1, 7}, true, 2 * BLOCK + 10},
    };
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        zc_cache_note_lost(c, ct_id(i, SIZE), cases[i].lost);
        assert_int_equal(arrive(c, 100 + i, cases[i].arrived, true), 0);
        assert_int_equal(arrive(c, i, cases[i].arrived, cases[i].from_store), cases[i].bytes);
        assert_int_equal(arrive(c, i, cases[i].arrived, true), 0);
    }
    zc_cache_close(c);
}

static void epochs_that_overflow_the_table_are_still_partly_counted(void **state)
{
    const uint32_t chunks = 2U << 16; /* twice the entries of the smallest table */
    const uint64_t size = chunks * CT_CHUNK;
    struct zc_cache_config cfg = ct_config(*state);
    cfg.size = 16 * ZC_MIB;
    struct zc_cache *c = ct_open(&cfg);
    struct zc_objid id = ct_id(1, size);
    for (uint32_t i = 0; i < 2 * chunks; i++) {
        struct zc_blocks all = {.chunk = i % chunks, .mask = UINT64_MAX};
        zc_cache_note_arrival(c, id, size, all, true);
        zc_cache_note_lost(c, id, all);
    }
    assert_in_range(ct_stats(c).redownloaded_bytes, size / 8, size / 2);
    zc_cache_close(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(only_lost_blocks_from_the_store_count_and_only_once),
        CT_TEST(epochs_that_overflow_the_table_are_still_partly_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
