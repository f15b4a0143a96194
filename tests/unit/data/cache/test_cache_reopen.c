/* SPDX-License-Identifier: Apache-2.0 */
/* What a folder is when it is opened again: of several mounts, after an unclean end, refused. */
#include "data/cache/cache.h"

#include "base/log.h"
#include "cachetest.h"
#include "unit.h"
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>

/* ------------------------------------------------------------------ folders */

static void test_without_keep_nothing_is_left(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    cfg.keep = false;
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 3 * CT_CHUNK);
    assert_true(ct_count(*state) > 0);
    zc_cache_close(c);
    assert_int_equal(ct_count(*state), 0);
}

static void test_two_mounts_of_one_source(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c[9], *more;
    struct zc_error err = {0};
    for (unsigned i = 0; i < 9; i++) {
        c[i] = ct_open(&cfg);
        ct_put_all(c[i], i, 100);
        assert_int_equal(ct_stats(c[i]).objects, 1);
    }
    assert_int_equal(zc_cache_open(&cfg, &more, &err), -EBUSY);
    assert_non_null(strstr(err.text, "--cache-dir"));
    for (unsigned i = 0; i < 9; i++)
        zc_cache_close(c[i]);
    for (unsigned i = 0; i < 9; i++) { /* and each is found again */
        c[i] = ct_open(&cfg);
        assert_int_equal(ct_check(c[i], i, 100), 1);
    }
    for (unsigned i = 0; i < 9; i++)
        zc_cache_close(c[i]);
}

static void test_another_daemon_takes_over(void **state)
{
    struct zc_cache_config cfg = ct_config(*state), next = cfg;
    struct zc_cobj *part, *same;
    cfg.keep = next.keep = false;
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 3 * CT_CHUNK);
    assert_int_equal(ct_hold(c, 2, 2 * CT_CHUNK, &part), 0);
    assert_int_equal(ct_put(c, part, 2, 0), 0);
    usleep(50 * 1000); /* what was written right before counts as changed afterwards */
    next.lock = zc_cache_hand_over(c);
    struct zc_cache *n = ct_open(&next);
    assert_int_equal(ct_check(n, 1, 3 * CT_CHUNK), 1);
    assert_int_equal(ct_check(c, 1, 3 * CT_CHUNK), 1);

    /* While both have an unfinished file, nobody writes to it. */
    assert_int_equal(ct_hold(n, 2, 2 * CT_CHUNK, &same), 0);
    assert_true(ct_good(same, 2, 0));
    assert_int_equal(ct_put(n, same, 2, 1), -ENOSPC);
    assert_true(pwrite(zc_cobj_fd(part), "x", 1, 0) < 0);
    zc_cobj_release(c, part);
    assert_int_equal(ct_put(n, same, 2, 1), 1);
    zc_cobj_release(n, same);

    /* The former owner adds nothing, and removes nothing. */
    assert_int_equal(ct_put_all(c, 3, 100), -ENOSPC);
    assert_true(zc_cache_evict(c, ct_id(1, 3 * CT_CHUNK)) > 0);
    assert_int_equal(ct_check(n, 1, 3 * CT_CHUNK), 1);

    /* A new owner that ends before it has the mount leaves the cache to the next. */
    zc_cache_close(n);
    n = ct_open(&next);
    assert_int_equal(ct_check(n, 1, 3 * CT_CHUNK), 1);
    zc_cache_tidy(n);
    zc_cache_close(c);
    assert_int_equal(ct_check(n, 2, 2 * CT_CHUNK), 1);
    zc_cache_close(n);
    assert_int_equal(ct_count(*state), 0);
}

static void *close_later(void *cache)
{
    usleep(300 * 1000); /* who does not wait has opened by then */
    zc_cache_close(cache);
    return NULL;
}

static void test_waits_for_one_that_is_ending(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    pthread_t t;
    ct_put_all(c, 1, 100);
    assert_false(zc_cache_is_shutting_down(getpid()));
    zc_cache_begin_shutdown(c);
    assert_true(zc_cache_is_shutting_down(getpid()));
    pthread_create(&t, NULL, close_later, c);
    struct zc_cache *next = ct_open(&cfg);
    pthread_join(t, NULL);
    assert_int_equal(ct_check(next, 1, 100), 1); /* not an empty one beside it */
    zc_cache_close(next);
}

/* Commands find a daemon that is ending by its lock, also by one that it had to make again. */
static void test_makes_its_lock_again(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    char path[400];
    snprintf(path, sizeof(path), "%s/lock", ct_stats(c).dir);
    assert_int_equal(unlink(path), 0);
    zc_cache_maintain(c);
    assert_int_equal(access(path, F_OK), 0);
    assert_false(zc_cache_is_shutting_down(getpid()));
    zc_cache_begin_shutdown(c);
    assert_true(zc_cache_is_shutting_down(getpid()));
    zc_cache_close(c);
}

/* Programs that clean up remove empty folders, too. */
static void test_makes_its_folder_again(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    char path[400];
    snprintf(path, sizeof(path), "%s/objects", ct_stats(c).dir);
    assert_int_equal(rmdir(path), 0);
    assert_int_equal(ct_put_all(c, 1, 100), 0);
    assert_int_equal(ct_check(c, 1, 100), 1);
    zc_cache_close(c);
    c = ct_open(&cfg);
    assert_int_equal(ct_check(c, 1, 100), 1);
    zc_cache_close(c);
}

/* Neither a size that was given nor one that follows from the disk makes a mount wait for files that
   another one removes. */
static void test_does_not_wait_for_room(void **state)
{
    struct zc_cache_config cfg = ct_config(*state), other = ct_config(*state);
    cfg.keep = other.keep = false;
    other.identity = "s3://other";
    struct zc_cache *c = ct_open(&cfg);
    char path[400];
    ct_put_all(c, 1, 100);
    ct_object_path(c, 1, 100, path);
    zc_cache_begin_shutdown(c);
    struct zc_cache *given = ct_open(&other);
    other.size = 0;
    struct zc_cache *next = ct_open(&other);
    zc_cache_tidy(next);
    assert_int_equal(access(path, F_OK), 0);
    zc_cache_close(c);
    assert_int_equal(access(path, F_OK), -1);
    zc_cache_close(given);
    zc_cache_close(next);
    assert_int_equal(ct_count(*state), 0);
}

static void crash_with(const struct zc_cache_config *cfg, unsigned from, unsigned n, uint64_t size)
{
    pid_t pid = fork();
    if (pid == 0) {
        struct zc_cache *c = ct_open(cfg);
        for (unsigned i = from; i < from + n; i++)
            ct_put_all(c, i, size);
        ct_crash(c);
    }
    waitpid(pid, NULL, 0);
}

static void test_sweeps_what_crashes_left(void **state)
{
    struct zc_cache_config one = ct_config(*state), two = ct_config(*state),
                           kept = ct_config(*state);
    one.keep = two.keep = false;
    one.identity = "s3://one";
    two.identity = "s3://two";
    kept.identity = "s3://kept";
    crash_with(&one, 0, 10, 100);
    crash_with(&two, 0, 10, 100);
    crash_with(&kept, 0, 10, 100);
    struct zc_cache *c = ct_open(&one); /* its own, and the other that was not to be kept */
    assert_int_equal(ct_stats(c).objects, 0);
    zc_cache_tidy(c);
    zc_cache_close(c);
    assert_true(ct_count(*state) > 0);
    assert_true(ct_count(*state) < 2 * 256); /* one folder */
    c = ct_open(&kept);
    assert_int_equal(ct_stats(c).objects, 10);
    zc_cache_close(c);
}

static void expect_words(const struct zc_cache_config *cfg, int code, const char *words)
{
    struct zc_cache *c = NULL;
    struct zc_error err = {0};
    assert_int_equal(zc_cache_open(cfg, &c, &err), code);
    assert_null(c);
    if (!strstr(err.text, words))
        fail_msg("\"%s\" does not say \"%s\"", err.text, words);
}

static void test_refusals(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    char path[400];
    cfg.chunk_size = 100000;
    expect_words(&cfg, -EINVAL, "power of two");
    cfg.chunk_size = 32 * ZC_KIB;
    expect_words(&cfg, -EINVAL, "64KiB");
    cfg.chunk_size = CT_CHUNK;
    snprintf(path, sizeof(path), "%s/file", (char *)*state);
    close(open(path, O_WRONLY | O_CREAT, 0600));
    cfg.dir = path;
    expect_words(&cfg, -ENOTDIR, "--cache-dir");
    snprintf(path, sizeof(path), "%s/file/below", (char *)*state);
    expect_words(&cfg, -ENOTDIR, "--cache-dir");
    cfg.dir = "/dev/shm/zcache-test-refused";
    cfg.allow_tmpfs = false;
    expect_words(&cfg, -EINVAL, "--allow-tmpfs");
    rmdir(cfg.dir);
}

/* ------------------------------------------------------------------ after an unclean end */

/* Of a cache that is not open. */
static void damage(const char *dir, unsigned n, uint64_t size)
{
    char path[400], hex[ZC_DIGEST_HEX + 1];
    struct zc_cache_config cfg = ct_config(dir);
    zc_digest_hex(hex, ct_id(n, size).id);
    snprintf(path, sizeof(path), "%s/%016llx/objects/%.2s/%s", dir,
             (unsigned long long)zc_hash64(0, cfg.identity, strlen(cfg.identity)), hex, hex);
    int fd = open(path, O_WRONLY);
    assert_true(fd >= 0);
    assert_int_equal(pwrite(fd, "?", 1, (off_t)size - 1), 1);
    close(fd);
}

static void test_checks_after_a_crash(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    uint64_t size = CT_CHUNK + 17;
    struct zc_cobj *o;
    crash_with(&cfg, 0, 20, size);
    damage(*state, 3, size);
    damage(*state, 4, size);
    struct zc_cache *c = ct_open(&cfg);
    assert_false(ct_stats(c).rebuilt);
    assert_int_equal(ct_check(c, 3, size), 0);
    assert_int_equal(ct_hold(c, 4, size, &o), 0); /* made anew */
    assert_false(zc_cobj_has_chunk(o, 0));
    zc_cobj_release(c, o);
    assert_int_equal(ct_check(c, 5, size), 1);
    assert_true(zc_cache_has(c, ct_id(5, size)));
    struct zc_cache_stats st = ct_stats(c);
    assert_int_equal(st.bad_chunks, 2);
    assert_int_equal(st.objects, 18);
    assert_int_equal(st.used_bytes, 18 * (CT_CHUNK + 4096));
    zc_cache_close(c);
}

/* With chunks so large that an object can be of a size that takes many seconds to read back. */
static struct zc_cache_config large_config(const char *dir)
{
    struct zc_cache_config cfg = ct_config(dir);
    cfg.chunk_size = 64 * ZC_MIB;
    cfg.size = 1ULL << 40;
    cfg.free_ratio = 0;
    return cfg;
}

/* Whole chunks of zeros, which take no room: chunks[i] of them in object numbers[i]. */
static void crash_with_zeros(const struct zc_cache_config *cfg, const unsigned *numbers,
                             const unsigned *chunks, unsigned n)
{
    pid_t pid = fork();
    if (pid == 0) {
        struct zc_cache *c = ct_open(cfg);
        uint8_t *zeros = calloc(1, cfg->chunk_size);
        struct zc_digest sum = zc_digest_of(CT_SEED, zeros, cfg->chunk_size);
        struct zc_cobj *o = NULL;
        for (unsigned i = 0; i < n; i++) {
            ct_hold(c, numbers[i], chunks[i] * cfg->chunk_size, &o);
            assert_int_equal(ftruncate(zc_cobj_fd(o), (off_t)(chunks[i] * cfg->chunk_size)), 0);
            for (uint32_t k = 0; k < chunks[i]; k++)
                zc_cobj_commit(c, o, k, sum);
        }
        ct_crash(c);
    }
    waitpid(pid, NULL, 0);
}

/* It is held at once, whoever stops stops at once, and each chunk is checked before it is used. */
static void test_a_large_one_is_checked_in_pieces(void **state)
{
    struct zc_cache_config cfg = large_config(*state);
    enum { CHUNKS = 1000 };
    struct zc_cobj *o;
    uint64_t size = CHUNKS * cfg.chunk_size;
    crash_with_zeros(&cfg, (unsigned[]){1}, (unsigned[]){CHUNKS}, 1);
    struct zc_cache *c = ct_open(&cfg);
    assert_int_equal(ct_stats(c).complete, 1);
    assert_int_equal(zc_cache_pin_complete(c, ct_id(1, size), &o), 1);
    assert_true(zc_cobj_unverified(o));
    assert_true(ct_stats(c).checked_chunks < CHUNKS / 2);
    assert_int_equal(zc_cobj_check(c, o, 0), 1);
    struct zc_cache_lease loan;
    assert_false(zc_cobj_lease(c, o, 1, &loan));
    zc_cobj_release(c, o);
    assert_false(zc_cache_has(c, ct_id(1, size)));
    uint64_t before = ct_stats(c).checked_chunks;
    assert_true(before < CHUNKS / 2);
    zc_cache_close(c);
    c = ct_open(&cfg); /* not all was checked: it is doubted again */
    assert_int_equal(zc_cache_pin_complete(c, ct_id(1, size), &o), 1);
    assert_true(zc_cobj_unverified(o));
    zc_cobj_set_verified(c, o);
    zc_cobj_release(c, o);
    assert_true(zc_cache_has(c, ct_id(1, size)));
    zc_cache_close(c);
}

/* One that is open when its turn has come is checked once it is closed. */
static void test_what_is_open_is_checked_later(void **state)
{
    struct zc_cache_config cfg = large_config(*state);
    unsigned chunks[] = {1000, 2, 1}, n[] = {1, 2, 3};
    struct zc_objid id[3];
    struct zc_cobj *first, *open;
    /* They are checked in the order of their ids: the first one keeps the thread busy. */
    for (unsigned i = 0; i < 3; i++) {
        id[i] = ct_id(n[i], chunks[i] * cfg.chunk_size);
        while (i > 0 && id[i].id.hi <= id[i - 1].id.hi)
            id[i] = ct_id(++n[i], chunks[i] * cfg.chunk_size);
    }
    crash_with_zeros(&cfg, n, chunks, 3);
    struct zc_cache *c = ct_open(&cfg);
    assert_int_equal(zc_cache_pin_complete(c, id[1], &open), 1);
    assert_int_equal(zc_cache_pin_complete(c, id[0], &first), 1);
    assert_true(zc_cobj_unverified(open));
    for (int i = 0; i < 6000 && !zc_cache_has(c, id[2]); i++)
        usleep(10000);
    assert_true(zc_cache_has(c, id[2]));
    zc_cobj_drop(c, first);
    zc_cobj_release(c, first);
    assert_false(zc_cache_has(c, id[1]));
    zc_cobj_release(c, open);
    for (int i = 0; i < 6000 && !zc_cache_has(c, id[1]); i++)
        usleep(10000);
    assert_true(zc_cache_has(c, id[1]));
    zc_cache_close(c);
}

/* Nobody asks, and still all are checked, the partial ones too; then the cache is as good as any.
 */
static void test_checks_by_itself(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    uint64_t size = CT_CHUNK + 17;
    struct zc_cobj *o;
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned n = 50; n < 53; n++) {
        ct_hold(c, n, 100 * CT_CHUNK, &o);
        ct_put(c, o, n, 70);
        zc_cobj_release(c, o);
    }
    zc_cache_close(c);
    crash_with(&cfg, 0, 20, size);
    damage(*state, 3, size);
    c = ct_open(&cfg);
    /* 20 objects of two chunks, three of one */
    for (int i = 0; i < 6000 && ct_stats(c).checked_chunks < 43; i++)
        usleep(10000);
    for (int i = 0; i < 6000 && ct_unverified(c) > 0; i++)
        usleep(10000);
    for (unsigned n = 0; n < 20; n++)
        assert_int_equal(zc_cache_has(c, ct_id(n, size)), n != 3);
    zc_cache_close(c);
    c = ct_open(&cfg);
    assert_int_equal(ct_stats(c).objects, 22);
    assert_int_equal(ct_check(c, 5, size), 1);
    assert_int_equal(ct_hold(c, 51, 100 * CT_CHUNK, &o), 0);
    assert_true(zc_cobj_has_chunk(o, 70) && ct_good(o, 51, 70));
    zc_cobj_release(c, o);
    assert_int_equal(ct_stats(c).checked_chunks, 0);
    zc_cache_close(c);
}

static void test_strays_after_a_crash(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    char path[400], stray[400];
    crash_with(&cfg, 0, 5, 100);
    struct zc_cache *c = ct_open(&cfg);
    ct_object_path(c, 77, 100, stray);
    ct_object_path(c, 1, 100, path);
    zc_cache_close(c); /* with objects not yet checked: doubted again */
    close(open(stray, O_WRONLY | O_CREAT, 0600));
    unlink(path);
    crash_with(&cfg, 5, 1, 100);
    c = ct_open(&cfg);
    assert_int_equal(ct_stats(c).objects, 5);
    assert_int_equal(ct_stats(c).used_bytes, 5 * 4096);
    assert_int_equal(access(stray, F_OK), -1);
    zc_cache_close(c);
}

static void test_clean_remount_checks_nothing(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned n = 0; n < 10; n++)
        ct_put_all(c, n, 100);
    zc_cache_close(c);
    c = ct_open(&cfg);
    for (unsigned n = 0; n < 10; n++) {
        assert_true(zc_cache_has(c, ct_id(n, 100)));
        assert_int_equal(ct_check(c, n, 100), 1);
    }
    assert_int_equal(ct_stats(c).checked_chunks, 0);
    zc_cache_close(c);
}

static void test_damaged_index_is_rebuilt(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    char path[400];
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 100);
    snprintf(path, sizeof(path), "%s/index.mdb", ct_stats(c).dir);
    zc_cache_close(c);
    assert_int_equal(truncate(path, 5000), 0);
    c = ct_open(&cfg);
    struct zc_cache_stats st = ct_stats(c);
    assert_true(st.rebuilt);
    assert_int_equal(st.objects, 0);
    ct_object_path(c, 1, 100, path);
    assert_int_equal(access(path, F_OK), -1);
    assert_int_equal(ct_put_all(c, 1, 100), 0);
    zc_cache_close(c);
    c = ct_open(&cfg);
    assert_false(ct_stats(c).rebuilt);
    assert_int_equal(ct_check(c, 1, 100), 1);
    zc_cache_close(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_without_keep_nothing_is_left),  CT_TEST(test_two_mounts_of_one_source),
        CT_TEST(test_makes_its_lock_again),          CT_TEST(test_makes_its_folder_again),
        CT_TEST(test_waits_for_one_that_is_ending),  CT_TEST(test_does_not_wait_for_room),
        CT_TEST(test_sweeps_what_crashes_left),      CT_TEST(test_refusals),
        CT_TEST(test_checks_after_a_crash),          CT_TEST(test_a_large_one_is_checked_in_pieces),
        CT_TEST(test_what_is_open_is_checked_later), CT_TEST(test_checks_by_itself),
        CT_TEST(test_strays_after_a_crash),          CT_TEST(test_clean_remount_checks_nothing),
        CT_TEST(test_damaged_index_is_rebuilt),      CT_TEST(test_another_daemon_takes_over),
    };
    zc_log_set_level(ZC_LOG_ERR); /* damage is met on purpose */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
