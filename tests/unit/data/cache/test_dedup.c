/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the deduplication of whole files: what is merged, who is charged, and what may happen to
 * one of the names afterwards. */
#include "data/cache/cache_priv.h"

#include "base/thread.h"

#include "cachetest.h"
#include "unit.h"
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/mman.h>

#define CHUNKS 3
#define SIZE (CHUNKS * CT_CHUNK)
#define SAVING (SIZE - CACHE_BLOCK)

static struct zc_cache *open_cache(const char *dir, bool dedup)
{
    struct zc_cache_config cfg = ct_config(dir);
    cfg.dedup = dedup;
    cfg.keep = cfg.writable = true;
    return ct_open(&cfg);
}

/* Runs one round of the worker. */
static void run_round(struct zc_cache *c)
{
    assert_true(zc_worker_post(&c->content.worker, &c->content.job, 0));
    while (!zc_worker_flush(&c->content.worker, zc_now_ns() + ZC_NS_PER_S))
        ;
}

static void settle(struct zc_cache *c)
{
    while (ct_stats(c).dedup_pending)
        run_round(c);
}

/* Returns the pinned object `name`, filled with the bytes of object `content`. */
static struct zc_cobj *fill(struct zc_cache *c, const char *source, unsigned name, unsigned content)
{
    struct zc_cobj *o;
    assert_int_equal(zc_cache_pin(c, ct_id(name, SIZE), source, "path", SIZE, &o), 0);
    for (uint32_t i = 0; i < CHUNKS; i++)
        assert_true(zc_cobj_has_chunk(o, i) || ct_put(c, o, content, i) >= 0);
    return o;
}

static void put(struct zc_cache *c, unsigned name, unsigned content)
{
    zc_cobj_release(c, fill(c, "s3://a", name, content));
}

static struct zc_cobj *pin(struct zc_cache *c, unsigned name)
{
    struct zc_cobj *o;
    assert_int_equal(zc_cache_pin_complete(c, ct_id(name, SIZE), &o), 1);
    return o;
}

static void assert_content(struct zc_cache *c, unsigned name, unsigned content)
{
    struct zc_cobj *o = pin(c, name);
    for (uint32_t i = 0; i < CHUNKS; i++)
        assert_true(ct_good(o, content, i));
    zc_cobj_release(c, o);
}

static void assert_usage(struct zc_cache *c, uint64_t names, uint64_t contents)
{
    assert_int_equal(ct_stats(c).deduplicated_bytes, (names - contents) * SAVING);
    assert_int_equal(ct_stats(c).used_bytes, names * CACHE_BLOCK + contents * SAVING);
}

static void clear(struct zc_cache *c)
{
    uint64_t files = 0, bytes = 0;
    zc_cache_clear(c, &files, &bytes);
    assert_usage(c, 0, 0);
}

static void test_only_files_of_one_scope_are_merged(void **state)
{
    static const struct {
        const char *first, *second;
        unsigned contents;
    } cases[] = {
        {"s3://a", "hdfs://b", 1},
        {"[x] s3://a", "[x] s3://b", 1},
        {"[x] s3://a", "s3://a", 2},
        {"[x] s3://a", "[y] s3://a", 2},
        {"[x] y] s3://a", "[x] z] s3://a", 2},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_cache *c = open_cache(*state, true);
        zc_cobj_release(c, fill(c, cases[i].first, 1, 7));
        zc_cobj_release(c, fill(c, cases[i].second, 2, 7));
        settle(c);
        assert_usage(c, 2, cases[i].contents);
        zc_cache_close(c);
        c = open_cache(*state, true);
        assert_usage(c, 2, cases[i].contents);
        settle(c);
        assert_usage(c, 2, cases[i].contents);
        assert_true(zc_cache_evict(c, ct_id(1, SIZE)) + zc_cache_evict(c, ct_id(2, SIZE)) > 0);
        zc_cache_close(c);
    }
}

static void test_equal_checksums_do_not_merge_different_bytes(void **state)
{
    static const off_t offsets[] = {0, CT_CHUNK, SIZE - 1};
    struct zc_cache *c = open_cache(*state, true);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(offsets); i++) {
        uint8_t byte;
        struct zc_cobj *o = fill(c, "s3://a", 1, 7);
        ct_fill(7, (uint64_t)offsets[i], &byte, 1);
        byte ^= 1;
        assert_int_equal(pwrite(zc_cobj_fd(o), &byte, 1, offsets[i]), 1);
        zc_cobj_release(c, o);
        put(c, 2, 7);
        settle(c);
        assert_usage(c, 2, 2);
        assert_content(c, 2, 7);
        clear(c);
    }
    zc_cache_close(c);
}

static void leave_by_eviction(struct zc_cache *c, unsigned name)
{
    assert_int_equal(zc_cache_evict(c, ct_id(name, SIZE)), CACHE_BLOCK);
}

static void leave_by_drop(struct zc_cache *c, unsigned name)
{
    uint64_t taken;
    struct zc_cobj *o = pin(c, name);
    assert_int_equal(zc_cobj_yield(c, o, c->store->dirfd, "staged", &taken), -EAGAIN);
    zc_cobj_drop(c, o);
    zc_cobj_release(c, o);
}

static void leave_by_reclaim(struct zc_cache *c, unsigned name)
{
    struct zc_cobj *o = pin(c, name);
    assert_int_equal(zc_cobj_reclaim_begin(c, o, "s3://a", "path"), ZC_RECLAIM_FILE);
    assert_true(zc_cobj_reclaim_end(c, o, &(struct zc_blocks){.mask = UINT64_MAX}, 1) >= 0);
    zc_cobj_release(c, o);
}

static void leave_after_rename(struct zc_cache *c, unsigned name)
{
    assert_true(zc_cache_rename(c, ct_id(name, SIZE), ct_id(9, SIZE), "s3://a", "new"));
    assert_content(c, 9, 7);
    leave_by_eviction(c, 9);
}

static void test_the_last_name_keeps_the_data_and_its_charge(void **state)
{
    static void (*const ways[])(struct zc_cache *, unsigned) = {
        leave_by_eviction, leave_by_drop, leave_by_reclaim, leave_after_rename};
    struct zc_cache *c = open_cache(*state, true);
    for (unsigned i = 0; i < 3 * ZC_ARRAY_SIZE(ways); i++) {
        for (unsigned name = 0; name < 3; name++)
            put(c, name, 7);
        settle(c);
        assert_usage(c, 3, 1);
        struct zc_cobj *last = pin(c, i % 3);
        ways[i / 3](c, (i + 1) % 3);
        ways[i / 3](c, (i + 2) % 3);
        zc_cobj_release(c, last);
        assert_usage(c, 1, 1);
        put(c, 4, 7);
        settle(c);
        assert_usage(c, 2, 1);
        assert_content(c, i % 3, 7);
        clear(c);
    }
    zc_cache_close(c);
}

static void test_an_open_or_mapped_file_is_merged_later(void **state)
{
    struct zc_cache *c = open_cache(*state, true);
    for (unsigned used = 0; used < 2; used++) {
        struct zc_cobj *both[2];
        for (unsigned name = 0; name < 2; name++)
            both[name] = fill(c, "s3://a", name, 7);
        void *map = mmap(NULL, SIZE, PROT_READ, MAP_SHARED, zc_cobj_fd(both[used]), 0);
        assert_true(map != MAP_FAILED);
        zc_cobj_release(c, both[!used]);
        run_round(c);
        zc_cobj_release(c, both[used]);
        run_round(c);
        assert_usage(c, 2, 2);
        munmap(map, SIZE);
        settle(c);
        assert_usage(c, 2, 1);
        clear(c);
    }
    zc_cache_close(c);
}

static void test_corruption_found_under_one_name_is_not_served_under_another(void **state)
{
    struct zc_cache *c = open_cache(*state, true);
    put(c, 1, 7);
    put(c, 2, 7);
    settle(c);
    zc_autoclose int fd = store_file_open(c->store, ct_id(1, SIZE), O_WRONLY);
    assert_int_equal(pwrite(fd, "damage", 6, 0), 6);
    struct zc_cobj *o = pin(c, 1);
    zc_cobj_bad(c, o, 0);
    zc_cobj_release(c, o);
    assert_int_equal(zc_cache_pin_complete(c, ct_id(2, SIZE), &o), 0);
    assert_usage(c, 0, 0);
    zc_cache_close(c);
}

static void test_a_kept_cache_is_merged_and_stays_so(void **state)
{
    struct zc_cache *c = open_cache(*state, false);
    for (unsigned name = 0; name < 6; name++)
        put(c, name, name % 2);
    run_round(c);
    assert_usage(c, 6, 6);
    zc_cache_close(c);
    for (unsigned i = 0; i < 2; i++) {
        c = open_cache(*state, i == 0);
        settle(c);
        assert_usage(c, 6, 2);
        for (unsigned name = 0; name < 6; name++)
            assert_content(c, name, name % 2);
        zc_cache_close(c);
    }
}

static void churn(void *user, size_t thread)
{
    struct zc_cache *c = user;
    for (unsigned i = 0; i < 40; i++) {
        unsigned name = (unsigned)thread * 4 + i % 4;
        put(c, name, name % 2);
        zc_worker_post(&c->content.worker, &c->content.job, 0);
        if (i % 4 == 0)
            run_round(c);
        assert_content(c, name, name % 2);
        if (i % 3 == 0 && i < 36)
            assert_true(zc_cache_evict(c, ct_id(name, SIZE)) > 0);
    }
}

static void test_merges_race_with_opens_and_evictions(void **state)
{
    struct zc_cache *c = open_cache(*state, true);
    zc_thread_each(4, 4, churn, c);
    settle(c);
    assert_usage(c, 16, 2);
    clear(c);
    zc_cache_close(c);
}

/* Overrides the C library's function, so that every file system appears to share extents. */
int ioctl(int fd, unsigned long request, ...)
{
    errno = ENOTTY;
    return request == FIDEDUPERANGE ? 0 : -1;
}

static void test_a_forgotten_chunk_is_stored_twice(void **state)
{
    /* The content of each file's first chunk, and the number of shared chunks afterwards. */
    static const struct {
        unsigned first, shared;
    } files[] = {{100, 0}, {100, 1}, {101, 1}, {102, 1}, {103, 1}, {100, 1}, {100, 2}};
    struct zc_cache *c = open_cache(*state, true);
    run_round(c);
    free(c->content.extents);
    c->content.extents = calloc(1, ZC_KIB);
    c->content.n_extent_buckets = 1; /* for eight chunks */
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(files); i++) {
        struct zc_cobj *o;
        assert_int_equal(ct_hold(c, i, SIZE, &o), 0);
        for (uint32_t chunk = 0; chunk < CHUNKS; chunk++)
            assert_true(ct_put(c, o, chunk ? i : files[i].first, chunk) >= 0);
        zc_cobj_release(c, o);
        settle(c);
        assert_int_equal(ct_stats(c).duplicate_chunks, files[i].shared);
    }
    zc_cache_close(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_only_files_of_one_scope_are_merged),
        CT_TEST(test_equal_checksums_do_not_merge_different_bytes),
        CT_TEST(test_the_last_name_keeps_the_data_and_its_charge),
        CT_TEST(test_an_open_or_mapped_file_is_merged_later),
        CT_TEST(test_corruption_found_under_one_name_is_not_served_under_another),
        CT_TEST(test_a_kept_cache_is_merged_and_stays_so),
        CT_TEST(test_merges_race_with_opens_and_evictions),
        CT_TEST(test_a_forgotten_chunk_is_stored_twice),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
