/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A disk that is full in ways that the free bytes do not tell: of files, and of what a user may
 * have; or that has no room for the index when the cache is opened, or closed. The linker sends the
 * calls that ask for room, or take it, through here (--wrap).
 */
#include "data/cache/cache.h"

#include "../unit/support/cachetest.h"
#include "../unit/support/unit.h"
#include "base/log.h"
#include <errno.h>
#include <fcntl.h>
#include <lmdb.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/wait.h>

#define SMALL 1000ul /* bytes of a small file, which is charged a block */

/* 0 is no limit. */
static struct {
    _Atomic unsigned made;  /* files on the disk */
    unsigned files;         /* that there may be, as statvfs says */
    bool any_files;         /* statvfs says 0: there is no such limit (Btrfs, FAT) */
    uint64_t bytes;         /* likewise */
    unsigned quota;         /* files of the user, of which statvfs does not speak */
    _Atomic unsigned index; /* files beside which the index has room */
    bool no_fork;
} disk;

int __real_openat64(int dir, const char *path, int flags, mode_t mode);
int __wrap_openat64(int dir, const char *path, int flags, mode_t mode);
int __wrap_openat64(int dir, const char *path, int flags, mode_t mode)
{
    bool make = (flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL);
    if (make && disk.files && disk.made >= disk.files) {
        errno = ENOSPC;
        return -1;
    }
    if (make && disk.quota && disk.made >= disk.quota) {
        errno = EDQUOT;
        return -1;
    }
    int fd = __real_openat64(dir, path, flags, mode);
    disk.made += make && fd >= 0;
    return fd;
}

int __real_unlinkat(int dir, const char *path, int flags);
int __wrap_unlinkat(int dir, const char *path, int flags);
int __wrap_unlinkat(int dir, const char *path, int flags)
{
    int r = __real_unlinkat(dir, path, flags);
    const char *slash = strrchr(path, '/');
    disk.made -= r == 0 && strlen(slash ? slash + 1 : path) == ZC_DIGEST_HEX;
    return r;
}

int __real_fstatvfs64(int fd, struct statvfs *v);
int __wrap_fstatvfs64(int fd, struct statvfs *v);
int __wrap_fstatvfs64(int fd, struct statvfs *v)
{
    int r = __real_fstatvfs64(fd, v);
    if (disk.files) {
        v->f_files = disk.files;
        v->f_favail = v->f_ffree = disk.files - disk.made;
        v->f_bavail = v->f_bfree = v->f_blocks; /* however full the machine's disk is */
    }
    if (disk.any_files)
        v->f_files = v->f_favail = v->f_ffree = 0;
    if (disk.bytes) {
        v->f_blocks = disk.bytes / v->f_frsize;
        v->f_bavail = v->f_bfree = (disk.bytes - disk.made * CT_CHUNK) / v->f_frsize;
    }
    return r;
}

static bool index_fits(void)
{
    errno = ENOSPC;
    return !disk.index || disk.made <= disk.index;
}

int __real_open64(const char *path, int flags, mode_t mode);
int __wrap_open64(const char *path, int flags, mode_t mode);
int __wrap_open64(const char *path, int flags, mode_t mode)
{
    return flags & O_CREAT && !index_fits() ? -1 : __real_open64(path, flags, mode);
}

int __real_mdb_txn_commit(MDB_txn *txn);
int __wrap_mdb_txn_commit(MDB_txn *txn);
int __wrap_mdb_txn_commit(MDB_txn *txn)
{
    if (index_fits())
        return __real_mdb_txn_commit(txn);
    mdb_txn_abort(txn);
    return ENOSPC;
}

pid_t __real_fork(void);
pid_t __wrap_fork(void);
pid_t __wrap_fork(void)
{
    errno = EAGAIN;
    return disk.no_fork ? -1 : __real_fork();
}

static unsigned cached(struct zc_cache *c, unsigned from, unsigned to, uint64_t size)
{
    unsigned n = 0;
    for (; from < to; from++)
        n += zc_cache_has(c, ct_id(from, size));
    return n;
}

/* A tenth of the files stays free as a tenth of the bytes does, and what is old makes room. */
static void test_few_inodes(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    cfg.free_ratio = 0.1;
    disk.files = 200;
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned n = 0; n < 600; n++) {
        assert_int_equal(ct_put_all(c, n, SMALL), 0);
        assert_true(disk.made <= 180);
    }
    assert_in_range(cached(c, 0, 600, SMALL), 150, 180);
    assert_int_equal(ct_stats(c).disk_errors, 0);
    /* Others make files: ours go. */
    disk.made += 15;
    usleep(110000); /* so long the last answer is believed */
    assert_int_equal(ct_put_all(c, 600, SMALL), 0);
    assert_in_range(cached(c, 0, 601, SMALL), 140, 165);
    disk.made -= 15;
    zc_cache_close(c);
}

/* A cache that is full of bytes on a disk that does not count files makes room for those that come,
   and no more. */
static void test_no_limit_of_inodes(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    cfg.size = 100 * CT_CHUNK;
    disk.any_files = true;
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned n = 0; n < 600; n++) {
        assert_int_equal(ct_put_all(c, n, CT_CHUNK), 0);
        assert_true(n < 100 || cached(c, 0, n + 1, CT_CHUNK) >= 80);
    }
    zc_cache_close(c);
}

/* The disk refuses although it has room for all we know: something is evicted, and it goes on. */
static void test_quota(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    disk.quota = 300;
    struct zc_cache *c = ct_open(&cfg);
    unsigned n = 0;
    while (ct_put_all(c, n, SMALL) == 0)
        n++;
    assert_int_equal(n, 300);
    assert_int_equal(ct_put_all(c, n, SMALL), -ENOSPC); /* for a moment */
    int64_t until = zc_now_ns() + 5 * ZC_NS_PER_S;
    while (ct_put_all(c, n, SMALL) < 0 && zc_now_ns() < until)
        usleep(10000);
    for (; n < 700; n++)
        assert_int_equal(ct_put_all(c, n, SMALL), 0);
    assert_in_range(cached(c, 0, 700, SMALL), 280, 300);
    assert_int_equal(ct_stats(c).disk_errors, 1);
    assert_false(ct_stats(c).bypassed);
    zc_cache_close(c);
}

/* A kept cache that fills its disk is read through once by somebody who looks at everything. */
static void test_scan_after_remount(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    cfg.size = 0;
    disk.bytes = 2000 * CT_CHUNK;
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned n = 0; n < 2000; n++)
        assert_int_equal(ct_put_all(c, n, CT_CHUNK), 0);
    zc_cache_close(c);
    c = ct_open(&cfg);
    unsigned before = cached(c, 0, 2000, CT_CHUNK);
    assert_in_range(before, 1700, 1800);
    for (unsigned n = 2000; n < 3000; n++)
        assert_int_equal(ct_put_all(c, n, CT_CHUNK), 0);
    unsigned after = cached(c, 0, 2000, CT_CHUNK);
    print_message("%u of %u are left after a scan\n", after, before);
    assert_true(after >= before - before / 20);
    zc_cache_close(c);
}

/* 100 objects, and an end without a close. */
static void crash(const struct zc_cache_config *cfg)
{
    pid_t pid = fork();
    if (pid == 0) {
        struct zc_cache *c = ct_open(cfg);
        for (unsigned n = 0; n < 100; n++)
            ct_put_all(c, n, CT_CHUNK);
        ct_crash(c);
    }
    waitpid(pid, NULL, 0);
    disk.made = 100;
}

static unsigned good(struct zc_cache *c)
{
    unsigned n = 0;
    for (unsigned i = 0; i < 100; i++) {
        int r = ct_check(c, i, CT_CHUNK);
        assert_true(r >= 0);
        n += r == 1;
    }
    return n;
}

/* After a crash the index is written anew: a part of the cache makes room for it. */
static void test_no_room_for_the_index(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    crash(&cfg);
    disk.index = 70;
    struct zc_cache *c = ct_open(&cfg);
    assert_in_range(good(c), 30, 70);
    assert_false(ct_stats(c).rebuilt);
    zc_cache_close(c);
}

/* What is short at the mount says nothing of the cache. */
static void test_no_process_for_the_index(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c;
    crash(&cfg);
    disk.no_fork = true;
    assert_int_equal(zc_cache_open(&cfg, &c, NULL), -EAGAIN);
    disk.no_fork = false;
    c = ct_open(&cfg);
    assert_int_equal(good(c), 100);
    zc_cache_close(c);
}

/* Neither the last records nor the seal can be written: as if it had been killed. */
static void test_full_at_the_end(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    crash(&cfg);
    for (int records = 0; records < 2; records++) {
        struct zc_cache *c = ct_open(&cfg);
        disk.index = 1;
        if (records)
            assert_int_equal(ct_put_all(c, 100, CT_CHUNK), 0);
        zc_cache_close(c);
        disk.index = 0;
        c = ct_open(&cfg);
        assert_int_equal(good(c), 100);
        zc_cache_close(c);
    }
}

static int setup(void **state)
{
    memset(&disk, 0, sizeof(disk));
    return ct_setup(state);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_few_inodes, setup, ct_teardown),
        cmocka_unit_test_setup_teardown(test_no_limit_of_inodes, setup, ct_teardown),
        cmocka_unit_test_setup_teardown(test_quota, setup, ct_teardown),
        cmocka_unit_test_setup_teardown(test_scan_after_remount, setup, ct_teardown),
        cmocka_unit_test_setup_teardown(test_no_room_for_the_index, setup, ct_teardown),
        cmocka_unit_test_setup_teardown(test_no_process_for_the_index, setup, ct_teardown),
        cmocka_unit_test_setup_teardown(test_full_at_the_end, setup, ct_teardown),
    };
    zc_log_set_level(ZC_LOG_ERR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
