/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the open-file module without FUSE, as the gateways use it. A table of registered
 * descriptors stands in for the kernel's passthrough. */
#include "unit.h"

#include "backend/dir/dir.h"
#include "fs/file/internal.h"
#include "vfstest.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static struct {
    struct vt_world w;
    struct zc_stage *stage;
    struct zc_backend *be;
    struct zc_files *fs;
    int passed[100]; /* duplicates of the registered backing files */
    int n;
} t;

static int pass(void *user, int fd)
{
    t.passed[t.n] = dup(fd);
    return ++t.n;
}

static void unpass(void *user, int backing)
{
    close(t.passed[backing - 1]);
}

static int setup(void **state)
{
    char cache[300], staged[300], source[300];
    memset(&t, 0, sizeof(t));
    t.w.dir = ct_mkdir();
    snprintf(cache, sizeof(cache), "%s/cache", t.w.dir);
    snprintf(staged, sizeof(staged), "%s/staged", t.w.dir);
    snprintf(source, sizeof(source), "%s/source", t.w.dir);
    assert_int_equal(mkdir(source, 0700), 0);
    struct zc_cache_config cc = ct_config(cache);
    t.w.cache = ct_open(&cc);
    struct zc_fetch_config fc = {.chunk_size = CT_CHUNK, .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&fc, t.w.cache, &t.w.fetch), 0);
    struct zc_stage_config sc = {.dir = staged, .cache = t.w.cache, .fetch = t.w.fetch};
    assert_int_equal(zc_stage_new(&sc, &t.stage), 0);
    struct zc_vfs_config vc = {
        .uid = ZC_ID_UNSET, .gid = ZC_ID_UNSET, .dir_mode = ZC_ID_UNSET, .stage = t.stage};
    assert_int_equal(zc_vfs_new(&vc, t.w.cache, t.w.fetch, &t.w.v), 0);
    struct zc_dir_config dc = {.path = source, .threads = 2};
    assert_int_equal(zc_dirsrc_new(&dc, &t.be, NULL), 0);
    struct zc_vfs_source_config vs = {.at = "",
                                      .be = t.be,
                                      .identity = "here",
                                      .ttl_ns = 60 * ZC_NS_PER_S,
                                      .negative_ttl_ns = -1,
                                      .uid = ZC_ID_UNSET,
                                      .gid = ZC_ID_UNSET,
                                      .file_mode = ZC_ID_UNSET,
                                      .dir_mode = ZC_ID_UNSET,
                                      .writable = true};
    struct zc_vfs_source *s;
    assert_int_equal(zc_vfs_source_add(t.w.v, &vs, &s, NULL), 0);
    static struct zc_file_latencies took;
    struct zc_files_config c = {.took = &took,
                                .vfs = t.w.v,
                                .fetch = t.w.fetch,
                                .writable = true,
                                .pass = pass,
                                .unpass = unpass,
                                .kept_files = 10};
    assert_int_equal(zc_files_new(&c, &t.fs), 0);
    return 0;
}

static int teardown(void **state)
{
    zc_files_unmounted(t.fs);
    zc_stage_drain(t.stage);
    zc_vfs_shutdown(t.w.v);
    zc_files_end(t.fs);
    zc_files_free(t.fs);
    zc_stage_stop(t.stage);
    zc_vfs_free(t.w.v);
    zc_stage_free(t.stage);
    zc_fetch_free(t.w.fetch);
    zc_cache_close(t.w.cache);
    zc_backend_free(t.be);
    ct_rmdir(t.w.dir);
    return 0;
}

/* ------------------------------------------------------------------ synchronous wrappers */

static struct zc_opened opened; /* the result of the last open or create */
static char text[100];          /* the data of the last read */

static void on_open(void *user, int err, const struct zc_opened *o)
{
    if (err == 0)
        opened = *o;
    vt_answer_set(user, err, NULL, NULL);
}

static int open_node(uint64_t node, int flags)
{
    struct vt_answer a = VT_ANSWER;
    zc_file_open(t.fs, node, flags, 0, on_open, &a);
    return vt_answer_get(&a);
}

static void on_create(void *user, int err, const struct zc_node *node, const struct zc_opened *o)
{
    if (err == 0)
        opened = *o;
    vt_answer_set(user, err, node, NULL);
}

static struct zc_opened create(const char *name, int flags)
{
    struct vt_answer a = VT_ANSWER;
    zc_file_create(t.fs, ZC_NODE_ROOT, name, 0600, flags, 0, on_create, &a);
    assert_int_equal(vt_answer_get(&a), 0);
    return opened;
}

static ssize_t write_at(uint64_t handle, uint64_t off, const char *what)
{
    return zc_file_write(t.fs, handle, off, what, strlen(what), NULL);
}

static int on_read(void *user, int err, const struct zc_file_bytes *b)
{
    memset(text, 0, sizeof(text));
    if (err == 0)
        err = zc_file_copy(b, text, b->len);
    if (err == -EAGAIN)
        return err;
    vt_answer_set(user, err, NULL, NULL);
    return 0;
}

static int read_all(uint64_t handle)
{
    struct vt_answer a = VT_ANSWER;
    zc_file_read(t.fs, handle, 0, sizeof(text) - 1, false, on_read, &a);
    return vt_answer_get(&a);
}

static void on_done(void *user, int err)
{
    vt_answer_set(user, err, NULL, NULL);
}

static int commit(uint64_t handle)
{
    struct vt_answer a = VT_ANSWER;
    zc_file_commit(t.fs, handle, ZC_COMMIT_CLOSE, 0, on_done, &a);
    return vt_answer_get(&a);
}

/* Waits until the file has been uploaded and promoted to the cache. */
static void settle(uint64_t node)
{
    zc_stage_drain(t.stage);
    while (zc_vfs_is_staged(t.w.v, node))
        usleep(1000);
}

/* ------------------------------------------------------------------ tests */

static void test_a_number_that_has_ended_is_no_other_file(void **state)
{
    struct zc_opened first = create("a", O_RDWR);
    assert_int_equal(write_at(first.handle, 0, "one"), 3);
    assert_int_equal(commit(first.handle), 0);
    assert_int_equal(zc_file_release(t.fs, first.handle), 0);
    struct zc_opened next = create("b", O_RDWR);
    assert_int_equal((uint32_t)next.handle, (uint32_t)first.handle); /* the slot is reused */
    const uint64_t wrong[] = {first.handle, 0, next.handle + 1, UINT64_MAX,
                              next.handle + (1ULL << 32)};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(wrong); i++) {
        assert_int_equal(read_all(wrong[i]), -ESTALE);
        assert_int_equal(write_at(wrong[i], 0, "x"), -EBADF);
        assert_int_equal(commit(wrong[i]), 0);
        assert_int_equal(zc_file_release(t.fs, wrong[i]), -ESTALE);
    }
    assert_int_equal(read_all(next.handle), 0);
    assert_string_equal(text, "");
    assert_int_equal(zc_file_release(t.fs, next.handle), 0);
}

/* However a reader has opened the file, it sees the data of a writer that opens the file later. */
static void test_all_share_one_content(void **state)
{
    static const int ways[] = {O_RDONLY, O_RDONLY | O_DIRECT, O_RDONLY | ZC_OPEN_INTERNAL,
                               O_RDWR | ZC_OPEN_INTERNAL};
    char name[] = "f0";
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ways); i++, name[1]++) {
        struct zc_opened made = create(name, O_RDWR);
        assert_int_equal(write_at(made.handle, 0, "first bytes"), 11);
        assert_int_equal(commit(made.handle), 0);
        assert_int_equal(zc_file_release(t.fs, made.handle), 0);
        settle(made.inode);

        assert_int_equal(open_node(made.inode, ways[i]), 0);
        struct zc_opened reader = opened;
        bool passed = reader.serve == ZC_PASS || reader.serve == ZC_PASS_DIRECT;
        assert_int_equal(passed, !(ways[i] & ZC_OPEN_INTERNAL));
        assert_int_equal(open_node(made.inode, O_RDWR), 0);
        struct zc_opened writer = opened;
        assert_int_equal(writer.serve, passed ? ZC_PASS_DIRECT : ZC_PAGES);
        assert_int_equal(writer.backing, reader.backing);
        /* O_DIRECT reads need not be aligned to the disk's sectors. */
        assert_int_equal(open_node(made.inode, O_RDONLY | O_DIRECT), 0);
        assert_int_equal(opened.serve, passed ? ZC_PASS_DIRECT : ZC_PAGES);
        assert_int_equal(zc_file_release(t.fs, opened.handle), 0);
        assert_int_equal(write_at(writer.handle, 6, "words, more"), 11);
        if (passed) {
            memset(text, 0, sizeof(text));
            assert_int_equal(pread(t.passed[reader.backing - 1], text, sizeof(text), 0), 17);
        } else {
            assert_int_equal(read_all(reader.handle), 0);
        }
        assert_string_equal(text, "first words, more");
        assert_int_equal(commit(writer.handle), 0);
        assert_int_equal(zc_file_release(t.fs, writer.handle), 0);
        assert_int_equal(zc_file_release(t.fs, reader.handle), 0);
    }
}

/* An open with O_TRUNC leaves the old content to existing readers, unless the file is empty or
 * still staged. */
static void test_truncation_on_open(void **state)
{
    struct zc_opened made = create("t", O_RDWR);
    assert_int_equal(open_node(made.inode, O_RDONLY | ZC_OPEN_INTERNAL), 0);
    struct zc_opened reader = opened;
    assert_int_equal(zc_file_release(t.fs, made.handle), 0);
    assert_int_equal(open_node(made.inode, O_WRONLY | O_TRUNC), 0); /* the file is empty */
    assert_int_equal(write_at(opened.handle, 0, "bytes"), 5);
    assert_int_equal(commit(opened.handle), 0);
    assert_int_equal(zc_file_release(t.fs, opened.handle), 0);
    while (zc_vfs_is_staged(t.w.v, made.inode))
        usleep(1000);
    assert_int_equal(open_node(made.inode, O_RDONLY), 0);
    struct zc_opened other = opened;
    assert_int_equal(open_node(made.inode, O_WRONLY | O_TRUNC), -ESTALE);
    assert_int_equal(read_all(reader.handle), 0);
    assert_string_equal(text, "bytes");
    assert_int_equal(zc_file_release(t.fs, other.handle), 0);
    assert_int_equal(zc_file_release(t.fs, reader.handle), 0);
}

static struct zc_staged *written;

static void on_written(void *user, int err, struct zc_staged *f)
{
    written = f;
    vt_answer_set(user, err, NULL, NULL);
}

static void store_has(const char *name, const char *bytes)
{
    char path[300], new[300];
    snprintf(path, sizeof(path), "%s/source/%s", t.w.dir, name);
    snprintf(new, sizeof(new), "%s/new", t.w.dir);
    FILE *f = fopen(new, "w");
    assert_non_null(f);
    assert_true(fputs(bytes, f) >= 0);
    assert_int_equal(fclose(f), 0);
    assert_int_equal(rename(new, path), 0);
}

/* After -ESTALE the kernel repeats the lookup, which must find the current version. */
static void test_writing_what_others_have_replaced(void **state)
{
    struct zc_node before, now;
    store_has("r", "old");
    assert_int_equal(vt_walk(&t.w, "r", &before), 0);
    store_has("r", "newer");
    assert_int_equal(open_node(before.id, O_RDWR), -ESTALE);
    assert_int_equal(vt_walk(&t.w, "r", &now), 0);
    assert_int_equal(open_node(now.id, O_RDWR), 0);
    assert_int_equal(read_all(opened.handle), 0);
    assert_string_equal(text, "newer");
    assert_int_equal(zc_file_release(t.fs, opened.handle), 0);
}

/* Counts this process's descriptors, except those of directories, which the cache keeps open. */
static unsigned descriptors(void)
{
    unsigned n = 0;
    struct stat st;
    DIR *d = opendir("/proc/self/fd");
    for (struct dirent *e; (e = readdir(d)) != NULL;)
        n += fstatat(dirfd(d), e->d_name, &st, 0) == 0 && !S_ISDIR(st.st_mode);
    closedir(d);
    return n;
}

/* A reader uses passthrough while a writer works on a copy, because the backing file is pinned. No
 * descriptor may leak. */
static void test_a_file_that_was_written_is_closed(void **state)
{
    struct zc_node node;
    struct zc_object *o;
    static const char *const names[] = {"w0", "w1", "w2"};
    unsigned before = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++)
        store_has(names[i], "bytes");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        assert_int_equal(vt_walk(&t.w, names[i], &node), 0);
        assert_int_equal(open_node(node.id, O_RDONLY), 0);
        struct zc_opened reader = opened;
        assert_int_equal(reader.serve, ZC_PASS);
        assert_int_equal(zc_vfs_open(t.w.v, node.id, &o), 0);
        assert_true(zc_object_pin(o));
        struct vt_answer a = VT_ANSWER;
        zc_vfs_open_write(t.w.v, node.id, 0, NULL, on_written, &a);
        assert_int_equal(vt_answer_get(&a), 0);
        assert_int_equal(open_node(node.id, O_RDONLY), 0);
        assert_int_equal(zc_file_release(t.fs, opened.handle), 0);
        assert_int_equal(zc_file_release(t.fs, reader.handle), 0);
        zc_object_unpin(o);
        zc_object_close(o);
        zc_staged_close(written);
        zc_staged_unref(written);
        settle(node.id);
        before = before ? before : descriptors();
    }
    /* background threads may still be closing files */
    for (int tries = 0; descriptors() > before && tries < 5000; tries++)
        usleep(1000);
    assert_true(descriptors() <= before);
}

/* The version that readers use by passthrough is pinned, as during a download, so a writer is
 * redirected to a new inode. A reader that opens the new inode first must not cause a second
 * redirection, because the application would then get ESTALE. */
static void test_a_writer_beside_a_download(void **state)
{
    struct zc_node node, now;
    struct zc_object *o;
    store_has("d", "bytes");
    assert_int_equal(vt_walk(&t.w, "d", &node), 0);
    assert_int_equal(open_node(node.id, O_RDONLY), 0);
    struct zc_opened reader = opened;
    assert_int_equal(reader.serve, ZC_PASS);
    assert_int_equal(zc_vfs_open(t.w.v, node.id, &o), 0);
    assert_true(zc_object_pin(o));
    assert_int_equal(open_node(node.id, O_RDWR), -ESTALE);
    assert_int_equal(vt_walk(&t.w, "d", &now), 0);
    assert_int_not_equal(now.id, node.id);
    zc_stage_drain(t.stage); /* the refused open has not created a staged file */
    assert_false(zc_vfs_is_staged(t.w.v, now.id));
    assert_int_equal(open_node(now.id, O_RDONLY), 0);
    struct zc_opened other = opened;
    assert_int_equal(open_node(now.id, O_RDWR), 0);
    struct zc_opened writer = opened;
    assert_int_equal(write_at(writer.handle, 0, "newer"), 5);
    assert_int_equal(read_all(other.handle), 0);
    assert_string_equal(text, "newer");
    memset(text, 0, sizeof(text));
    assert_int_equal(pread(t.passed[reader.backing - 1], text, sizeof(text), 0), 5);
    assert_string_equal(text, "bytes");
    assert_int_equal(commit(writer.handle), 0);
    assert_int_equal(zc_file_release(t.fs, writer.handle), 0);
    assert_int_equal(zc_file_release(t.fs, other.handle), 0);
    assert_int_equal(zc_file_release(t.fs, reader.handle), 0);
    zc_object_unpin(o);
    zc_object_close(o);
}

/* Renaming a private directory must not make it accessible to others. */
static void test_a_renamed_folder_keeps_its_mode(void **state)
{
    struct zc_node node;
    struct vt_answer made = VT_ANSWER, moved = VT_ANSWER;
    zc_vfs_mkdir(t.w.v, ZC_NODE_ROOT, "private", 0700, vt_on_lookup, &made);
    assert_int_equal(vt_answer_get(&made), 0);
    zc_vfs_rename(t.w.v, ZC_NODE_ROOT, "private", ZC_NODE_ROOT, "moved", false, on_done, &moved);
    assert_int_equal(vt_answer_get(&moved), 0);
    assert_int_equal(vt_walk(&t.w, "moved", &node), 0);
    assert_int_equal(node.mode, 0700);
}

static void *release_main(void *handle)
{
    zc_file_release(t.fs, *(uint64_t *)handle);
    return NULL;
}

/* Two closes find the same inode at the head of the idle list, because its bucket is locked. */
static void test_concurrent_closes_keep_the_limit_of_idle_files(void **state)
{
    enum { LIMIT = 10, CLOSERS = 2 };
    uint64_t handles[CLOSERS];
    pthread_t threads[CLOSERS];
    struct bucket *oldest = NULL;
    struct zc_node node;
    char name[] = "a";
    for (*name = 'a'; *name <= 'z'; ++*name)
        store_has(name, name);
    *name = 'a';
    for (unsigned n = 0; n < LIMIT + CLOSERS; ++*name) {
        assert_int_equal(vt_walk(&t.w, name, &node), 0);
        if (bucket_of(t.fs, node.id) == oldest)
            continue;
        if (n == 0)
            oldest = bucket_of(t.fs, node.id);
        assert_int_equal(open_node(node.id, O_RDONLY), 0);
        if (n < LIMIT)
            assert_int_equal(zc_file_release(t.fs, opened.handle), 0);
        else
            handles[n - LIMIT] = opened.handle;
        n++;
    }
    pthread_mutex_lock(&oldest->lock);
    for (unsigned i = 0; i < CLOSERS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, release_main, &handles[i]), 0);
    while (zc_files_kept(t.fs) < LIMIT + CLOSERS)
        usleep(1000);
    pthread_mutex_unlock(&oldest->lock);
    for (unsigned i = 0; i < CLOSERS; i++)
        pthread_join(threads[i], NULL);
    assert_int_equal(zc_files_kept(t.fs), LIMIT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_number_that_has_ended_is_no_other_file, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_all_share_one_content, setup, teardown),
        cmocka_unit_test_setup_teardown(test_truncation_on_open, setup, teardown),
        cmocka_unit_test_setup_teardown(test_writing_what_others_have_replaced, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_file_that_was_written_is_closed, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_writer_beside_a_download, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_renamed_folder_keeps_its_mode, setup, teardown),
        cmocka_unit_test_setup_teardown(test_concurrent_closes_keep_the_limit_of_idle_files, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
