/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of kept caches between mounts: modified, copied, owned by other machines, written by
 * earlier releases, or being removed. */
#include "data/cache/cache.h"

#include "base/host.h"
#include "base/log.h"
#include "cachetest.h"
#include "keptcache.h"
#include "unit.h"
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

static void run(const char *fmt, const char *dir)
{
    char cmd[1000];
    snprintf(cmd, sizeof(cmd), fmt, dir, dir);
    assert_int_equal(system(cmd), 0); // NOLINT: a command of this test's own
}

static void crash(const struct zc_cache_config *cfg, unsigned n, uint64_t size)
{
    pid_t pid = fork();
    if (pid == 0) {
        struct zc_cache *c = ct_open(cfg);
        for (unsigned i = 0; i < n; i++)
            ct_put_all(c, i, size);
        ct_crash(c);
    }
    waitpid(pid, NULL, 0);
}

/* ------------------------------------------------------------------ modified between mounts */

static void scribble(const char *path)
{
    zc_autoclose int fd = open(path, O_WRONLY);
    assert_int_equal(pwrite(fd, "?", 1, 50), 1);
}

/* Modifies a backing file between mounts. If `used` is set, the next mount opens the file;
 * otherwise only the mount after that does. */
static void changed_file(const char *dir, bool used)
{
    struct zc_cache_config cfg = ct_config(dir);
    struct zc_cache *c = ct_open(&cfg);
    char path[400];
    for (unsigned i = 0; i < 4; i++)
        ct_put_all(c, i, 100);
    ct_object_path(c, 1, 100, path);
    zc_cache_close(c);
    scribble(path);
    c = ct_open(&cfg);
    if (!used) {
        zc_cache_close(c);
        c = ct_open(&cfg);
    }
    assert_int_equal(ct_check(c, 1, 100), 0);
    assert_int_equal(ct_check(c, 2, 100), 1);
    if (used) /* otherwise the previous mount may already have detected it */
        assert_int_equal(ct_stats(c).bad_chunks, 1);
    zc_cache_close(c);
}

static void test_a_changed_file_is_noticed(void **state)
{
    changed_file(*state, true);
}

static void test_a_change_is_noticed_later(void **state)
{
    changed_file(*state, false);
}

/* A change of links, owner or mode updates a file's ctime but not its data, so the file is verified
 * once and kept. */
static void test_a_touched_file_is_read_back_once(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    char path[400];
    ct_put_all(c, 1, 100);
    ct_put_all(c, 2, 100);
    ct_object_path(c, 1, 100, path);
    zc_cache_close(c);
    assert_int_equal(chmod(path, 0400), 0);
    for (unsigned time = 0; time < 2; time++) {
        c = ct_open(&cfg);
        assert_int_equal(ct_check(c, 1, 100), 1);
        assert_int_equal(ct_check(c, 2, 100), 1);
        assert_int_equal(ct_stats(c).checked_chunks, time == 0);
        zc_cache_close(c);
    }
}

static void copied(void **state, const char *how)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 100);
    zc_cache_close(c);
    run(how, *state);
    c = ct_open(&cfg);
    assert_int_equal(ct_check(c, 1, 100), 1);
    assert_int_equal(ct_stats(c).checked_chunks, 1);
    zc_cache_close(c);
}

static void test_a_copy_is_read_back(void **state)
{
    copied(state, "cd %s && cp -r *[0-9a-f] copy && rm -r *[0-9a-f] && mv copy d8e55dea2c2e6618");
}

static void test_a_restored_cache_is_read_back(void **state)
{
    copied(state, "cd %s && cp -a *[0-9a-f] copy && rm -r *[0-9a-f] && mv copy d8e55dea2c2e6618");
}

/* ------------------------------------------------------------------ earlier releases */

static void unpack_released(const char *dir, const char *kept)
{
    char cmd[400];
    snprintf(cmd, sizeof(cmd), "base64 -d | tar xz -C %s", dir);
    FILE *f = popen(cmd, "we"); // NOLINT: a command of this test's own
    assert_non_null(f);
    fputs(kept, f);
    assert_int_equal(pclose(f), 0);
}

static void what_was_kept(const char *dir, const char *kept)
{
    struct zc_cache_config cfg = ct_config(dir);
    struct zc_cobj *o;
    unpack_released(dir, kept);
    struct zc_cache *c = ct_open(&cfg);
    assert_int_equal(ct_stats(c).objects, 2);
    assert_false(ct_stats(c).rebuilt);
    assert_int_equal(ct_check(c, 1, 100), 1);
    assert_int_equal(ct_hold(c, 3, 3 * CT_CHUNK + 50, &o), 0);
    assert_false(zc_cobj_has_chunk(o, 2));
    assert_true(zc_cobj_has_chunk(o, 3) && ct_good(o, 3, 3));
    zc_cobj_release(c, o);
    zc_cache_close(c);
}

static void test_what_released_programs_kept(void **state)
{
    const char *const kept[] = {kept_cache_1, kept_cache_2, kept_cache_3};
    char dir[300];
    for (size_t i = 0; i < ZC_ARRAY_SIZE(kept); i++) {
        snprintf(dir, sizeof(dir), "%s/%zu", (const char *)*state, i);
        assert_int_equal(mkdir(dir, 0700), 0);
        what_was_kept(dir, kept[i]);
    }
}

/* Earlier releases gave a source another identity if its URL was not normalized. Such a cache is
 * taken over. */
static void test_a_former_name_is_taken_over(void **state)
{
    const uint64_t large = 3 * CT_CHUNK + 50;
    const struct zc_objid one = zc_objid_of("s3://new", "one", "v", 100);
    const struct zc_objid three = zc_objid_of("s3://new", "three", "v", large);
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cobj *o;
    char node[400];
    unpack_released(*state, kept_cache_1);
    run("echo id >%s/d8e55dea2c2e6618.node", *state);
    cfg.legacy_identity = cfg.identity;
    cfg.identity = "s3://new";
    for (unsigned time = 0; time < 2; time++) {
        struct zc_cache *c = ct_open(&cfg);
        snprintf(node, sizeof(node), "%s.node", ct_stats(c).dir);
        assert_int_equal(access(node, F_OK), 0);
        assert_int_equal(ct_stats(c).objects, 2);
        bool there = time == 0;
        assert_int_equal(zc_cache_rename(c, ct_id(1, 100), one, "s3://new", "one"), there);
        assert_int_equal(zc_cache_rename(c, ct_id(3, large), three, "s3://new", "three"), there);
        assert_int_equal(zc_cache_pin_complete(c, one, &o), 1);
        assert_true(ct_good(o, 1, 0));
        zc_cobj_release(c, o);
        assert_int_equal(zc_cache_pin(c, three, "s3://new", "three", large, &o), 0);
        assert_false(zc_cobj_has_chunk(o, 2));
        assert_true(zc_cobj_has_chunk(o, 3) && ct_good(o, 3, 3));
        zc_cobj_release(c, o);
        assert_int_equal(ct_stats(c).bad_chunks, 0);
        zc_cache_close(c);
    }
}

/* Another node may request a file by its new ID before the rename in this cache has finished. */
static struct early {
    struct zc_cache *c;
    struct zc_objid id;
    pthread_t thread;
    _Atomic bool done, armed;
} early;

#define EARLY_SIZE (3 * CT_CHUNK)

/* A thread that writes to the new ID before the file is renamed. If it blocks, the rename
 * continues. */
static void *early_main(void *arg)
{
    struct zc_cobj *o;
    if (zc_cache_pin(early.c, early.id, "s", "new", EARLY_SIZE, &o) == 0) {
        ct_put(early.c, o, 1, 2);
        zc_cobj_release(early.c, o);
    }
    early.done = true;
    return NULL;
}

int renameat(int a, const char *from, int b, const char *to)
{
    if (atomic_exchange(&early.armed, false)) {
        pthread_create(&early.thread, NULL, early_main, NULL);
        for (unsigned i = 0; i < 100 && !early.done; i++)
            usleep(1000);
    }
    return (int)syscall(SYS_renameat2, a, from, b, to, 0);
}

static void test_a_new_name_is_used_early(void **state)
{
    const struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    struct zc_cobj *o;
    assert_int_equal(ct_hold(c, 1, EARLY_SIZE, &o), 0);
    assert_int_equal(ct_put(c, o, 1, 0), 0);
    zc_cobj_release(c, o);
    early.c = c;
    early.id = zc_objid_of("s", "new", "v", EARLY_SIZE);
    early.armed = true;
    assert_true(zc_cache_rename(c, ct_id(1, EARLY_SIZE), early.id, "s", "new"));
    pthread_join(early.thread, NULL);
    assert_int_equal(ct_stats(c).objects, 1);
    assert_int_equal(zc_cache_pin(c, early.id, "s", "new", EARLY_SIZE, &o), 0);
    assert_true(zc_cobj_has_chunk(o, 0) && ct_good(o, 1, 0));
    assert_true(zc_cobj_has_chunk(o, 2) && ct_good(o, 1, 2));
    zc_cobj_release(c, o);
    zc_cache_close(c);
}

/* A file modified between mounts is still verified after it has been renamed to a new ID. */
static void test_a_changed_file_is_noticed_after_its_renaming(void **state)
{
    const struct zc_objid one = zc_objid_of("s3://new", "one", "v", 100);
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    struct zc_cobj *o;
    char path[400];
    ct_put_all(c, 1, 100);
    ct_object_path(c, 1, 100, path);
    zc_cache_close(c);
    scribble(path);
    c = ct_open(&cfg);
    /* This returns false if the background verifier has already dropped the file. */
    zc_cache_rename(c, ct_id(1, 100), one, "s3://new", "one");
    assert_int_equal(zc_cache_pin_complete(c, one, &o), 0);
    assert_int_equal(ct_stats(c).bad_chunks, 1);
    zc_cache_close(c);
}

/* ------------------------------------------------------------------ mounts without keep */

static void test_a_kept_cache_outlives_a_mount_without_keep(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    for (unsigned i = 0; i < 10; i++)
        ct_put_all(c, i, CT_CHUNK);
    zc_cache_close(c);
    cfg.keep = false;
    cfg.size = 2 * CT_CHUNK; /* the kept cache must not shrink either */
    c = ct_open(&cfg);
    assert_true(ct_stats(c).adopted);
    assert_int_equal(ct_check(c, 3, CT_CHUNK), 1);
    ct_put_all(c, 77, CT_CHUNK); /* this evicts another object */
    assert_int_equal(ct_stats(c).used_bytes, 10 * CT_CHUNK);
    zc_cache_tidy(c);
    zc_cache_close(c);
    cfg = ct_config(*state);
    c = ct_open(&cfg);
    assert_false(ct_stats(c).adopted);
    assert_int_equal(ct_stats(c).objects, 10);
    zc_cache_close(c);
}

static void test_other_chunks_have_a_cache_of_their_own(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 100);
    zc_cache_close(c);
    cfg.keep = false;
    cfg.chunk_size *= 2;
    c = ct_open(&cfg);
    assert_int_equal(ct_stats(c).objects, 0);
    zc_cache_close(c);
    cfg = ct_config(*state);
    c = ct_open(&cfg);
    assert_int_equal(ct_check(c, 1, 100), 1);
    zc_cache_close(c);
}

static void test_a_second_mount_knows_the_first(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *a = ct_open(&cfg), *b = ct_open(&cfg);
    assert_int_equal(ct_stats(a).primary_pid, 0);
    assert_int_equal(ct_stats(b).primary_pid, getpid());
    zc_cache_close(a);
    zc_cache_close(b);
}

/* ------------------------------------------------------------------ several machines */

static void test_each_machine_has_its_own(void **state)
{
    struct zc_cache_config one = ct_config(*state), two = ct_config(*state);
    one.machine = 1;
    two.machine = 2;
    one.keep = two.keep = false;
    crash(&one, 3, 100); /* one machine must not remove another's cache */
    unsigned left = ct_count(*state);
    struct zc_cache *c = ct_open(&two);
    assert_int_equal(ct_stats(c).objects, 0);
    assert_int_equal(ct_stats(c).primary_pid, 0);
    zc_cache_tidy(c);
    zc_cache_close(c);
    assert_int_equal(ct_count(*state), left);
    c = ct_open(&one);
    zc_cache_tidy(c);
    zc_cache_close(c);
    assert_int_equal(ct_count(*state), 0);
}

static void test_a_cache_without_a_machine_goes_to_its_own(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 100);
    cfg.machine = 1;
    struct zc_cache *other = ct_open(&cfg); /* a cache in use is left alone */
    assert_int_equal(ct_stats(other).objects, 0);
    zc_cache_close(other);
    run("rm -r $(ls -d %s/* | grep -v d8e55dea2c2e6618)", *state);
    zc_cache_close(c);
    c = ct_open(&cfg);
    assert_int_equal(ct_check(c, 1, 100), 1);
    zc_cache_close(c);
}

/* Another machine with the same ID replaces a backing file with its own, which has the full size
 * but no data yet. */
static void test_a_file_of_somebody_else_is_noticed(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    cfg.machine = 1;
    struct zc_cache *c = ct_open(&cfg);
    char path[400];
    ct_put_all(c, 1, 100);
    assert_int_equal(ct_check(c, 1, 100), 1);
    ct_object_path(c, 1, 100, path);
    assert_int_equal(unlink(path), 0);
    close(open(path, O_WRONLY | O_CREAT | O_EXCL, 0600));
    assert_int_equal(truncate(path, 100), 0);
    assert_int_equal(ct_check(c, 1, 100), 0);
    zc_cache_close(c);
}

static void test_kinds_of_file_systems(void **state)
{
    struct zc_fs fs;
    assert_int_equal(zc_fs_at("/proc", &fs), 0);
    assert_int_equal(zc_fs_at("/nonexistent", &fs), -ENOENT);
    assert_int_equal(zc_fs_describe(0xEF53, true, NULL).kind, ZC_FS_DISK);
    assert_int_equal(zc_fs_describe(0x9123683E, false, NULL).kind, ZC_FS_DISK);
    assert_int_equal(zc_fs_describe(0x01021994, false, NULL).kind, ZC_FS_MEMORY);
    assert_int_equal(zc_fs_describe(0x12345678, true, NULL).kind, ZC_FS_DISK);
    assert_int_equal(zc_fs_describe(0x12345678, false, NULL).kind, ZC_FS_SHARED);
    assert_int_equal(zc_fs_describe(0x65735546, true, "fuseblk").kind, ZC_FS_DISK);
    static const struct {
        uint64_t magic;
        const char *type, *name;
    } shared[] = {{0x6969, NULL, "NFS"},      {0x19830326, NULL, "BeeGFS"},
                  {0x47504653, NULL, "GPFS"}, {0x0BD00BD0, NULL, "Lustre"},
                  {0x01021997, NULL, "9p"},   {0x65735546, "virtiofs", "virtiofs"},
                  {0xFE534D42, NULL, "SMB"},  {0x65735546, "fuse.sshfs", "fuse.sshfs"}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(shared); i++) {
        fs = zc_fs_describe(shared[i].magic, false, shared[i].type);
        assert_int_equal(fs.kind, ZC_FS_SHARED);
        assert_string_equal(fs.name, shared[i].name);
    }
}

/* ------------------------------------------------------------------ external damage */

static void test_folders_in_place_of_files(void **state)
{
    static const char *const damage[] = {
        "cd %s/*[0-9a-f] && for f in objects/*/*; do rm $f; mkdir $f; echo x >$f/x; done",
        "cd %s/*[0-9a-f] && rm -r objects && echo x >objects",
        "cd %s/*[0-9a-f] && rm index.mdb && mkdir index.mdb && echo x >index.mdb/x",
        "cd %s/*[0-9a-f] && rm lock && mkdir lock",
        "cd %s && d=$(echo *[0-9a-f]) && rm -r $d && echo x >$d",
    };
    struct zc_cache_config cfg = ct_config(*state);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(damage); i++) {
        crash(&cfg, 5, 100);
        run(damage[i], *state);
        struct zc_cache *c = ct_open(&cfg);
        assert_int_equal(ct_stats(c).objects, 0);
        assert_int_equal(ct_put_all(c, 1, 100), 0);
        zc_cache_tidy(c);
        zc_cache_close(c);
        c = ct_open(&cfg);
        assert_int_equal(ct_check(c, 1, 100), 1);
        assert_int_equal(ct_stats(c).objects, 1);
        zc_cache_close(c);
        run("ls %s | grep -c removed | grep -qx 0", *state);
    }
}

/* ------------------------------------------------------------------ removal */

static void test_a_removal_that_was_cut_short(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    cfg.keep = false;
    run("mkdir -p %s/removed-0123456789abcdef/objects/00 && echo x "
        ">%s/removed-0123456789abcdef/objects/00/x",
        *state);
    struct zc_cache *c = ct_open(&cfg);
    assert_true(ct_count(*state) > 4); /* nothing is removed before the mount is established */
    zc_cache_tidy(c);
    zc_cache_close(c);
    assert_int_equal(ct_count(*state), 0);
}

struct seen {
    unsigned n, in_use;
    char name[40];
};

static int look(void *user, const struct zc_cache_dir *f)
{
    struct seen *s = user;
    s->n++;
    s->in_use += f->in_use;
    assert_string_equal(f->identity, "s3://test/data");
    assert_int_equal(f->objects, 2);
    assert_true(f->keep && f->bytes >= 8192 && f->used_ns > 0);
    snprintf(s->name, sizeof(s->name), "%s", f->name);
    return 0;
}

static void test_folders_from_outside(void **state)
{
    struct zc_cache_config cfg = ct_config(*state);
    struct zc_error err;
    struct seen s = {0};
    struct zc_cache *c = ct_open(&cfg);
    ct_put_all(c, 1, 100);
    ct_put_all(c, 2, 100);
    assert_int_equal(zc_cache_dirs(*state, look, &s, &err), 0);
    assert_int_equal(s.n, 1);
    assert_int_equal(s.in_use, 1);
    assert_int_equal(zc_cache_dir_remove(*state, s.name, &err), -EBUSY);
    zc_cache_close(c);
    assert_int_equal(zc_cache_dirs(*state, look, &s, &err), 0);
    assert_int_equal(s.in_use, 1);
    assert_int_equal(zc_cache_dir_remove(*state, "../x", &err), -ENOENT);
    assert_int_equal(zc_cache_dir_remove(*state, s.name, &err), 0);
    assert_int_equal(ct_count(*state), 0);
    assert_int_equal(zc_cache_dir_remove(*state, s.name, &err), -ENOENT);
    assert_int_equal(zc_cache_dirs("/nonexistent", look, &s, &err), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_a_changed_file_is_noticed),
        CT_TEST(test_a_change_is_noticed_later),
        CT_TEST(test_a_touched_file_is_read_back_once),
        CT_TEST(test_a_copy_is_read_back),
        CT_TEST(test_a_restored_cache_is_read_back),
        CT_TEST(test_what_released_programs_kept),
        CT_TEST(test_a_former_name_is_taken_over),
        CT_TEST(test_a_new_name_is_used_early),
        CT_TEST(test_a_changed_file_is_noticed_after_its_renaming),
        CT_TEST(test_a_kept_cache_outlives_a_mount_without_keep),
        CT_TEST(test_other_chunks_have_a_cache_of_their_own),
        CT_TEST(test_a_second_mount_knows_the_first),
        CT_TEST(test_each_machine_has_its_own),
        CT_TEST(test_a_cache_without_a_machine_goes_to_its_own),
        CT_TEST(test_a_file_of_somebody_else_is_noticed),
        CT_TEST(test_kinds_of_file_systems),
        CT_TEST(test_folders_in_place_of_files),
        CT_TEST(test_a_removal_that_was_cut_short),
        CT_TEST(test_folders_from_outside),
    };
    zc_log_set_level(ZC_LOG_ERR); /* the tests cause damage on purpose */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
