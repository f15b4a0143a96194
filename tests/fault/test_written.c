/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deterministic tests of races on written files: another operation is injected between two steps of
 * one thread. The linker redirects the relevant calls to this file (--wrap).
 */
#include "../unit/support/unit.h"
#include "../unit/support/vfstest.h"
#include "backend/dir/dir.h"
#include "backend/layers/layers.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static struct {
    struct vt_world w;
    struct zc_stage *stage;
    struct zc_backend *be;
    /* Hooks that run once, at the next call of the corresponding step. */
    void (*placed)(void);     /* a file's path is known, but its name is not locked yet */
    void (*read)(void);       /* a staging file's descriptor is given to a reader */
    void (*discarding)(void); /* a staged file is about to be discarded */
    bool hold_fill;
    zc_staged_fn *filled; /* the callback of the fill that is being delayed */
    void *fill;
} t;

static void once(void (**what)(void))
{
    void (*now)(void) = *what;
    *what = NULL;
    if (now)
        now();
}

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker's names */
bool __real_vfs_name_lock_acquire(struct zc_vfs *v, struct vfs_name_lock *h);
bool __wrap_vfs_name_lock_acquire(struct zc_vfs *v, struct vfs_name_lock *h);
bool __wrap_vfs_name_lock_acquire(struct zc_vfs *v, struct vfs_name_lock *h)
{
    once(&t.placed);
    return __real_vfs_name_lock_acquire(v, h);
}

int __real_zc_staged_fd(const struct zc_staged *f);
int __wrap_zc_staged_fd(const struct zc_staged *f);
int __wrap_zc_staged_fd(const struct zc_staged *f)
{
    once(&t.read);
    return __real_zc_staged_fd(f);
}

void __real_zc_staged_discard(struct zc_staged *f);
void __wrap_zc_staged_discard(struct zc_staged *f);
void __wrap_zc_staged_discard(struct zc_staged *f)
{
    once(&t.discarding);
    __real_zc_staged_discard(f);
}

void __real_zc_staged_fill(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr,
                           zc_staged_fn *fn, void *user);
void __wrap_zc_staged_fill(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr,
                           zc_staged_fn *fn, void *user);
void __wrap_zc_staged_fill(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr,
                           zc_staged_fn *fn, void *user)
{
    if (!t.hold_fill) {
        __real_zc_staged_fill(f, o, attr, fn, user);
        return;
    }
    t.hold_fill = false;
    t.filled = fn;
    t.fill = user;
}

/* NOLINTEND(bugprone-reserved-identifier) */

/* ------------------------------------------------------------------ a mounted directory */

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
    assert_int_equal(zc_confirm_new(t.be, NULL, &t.be), 0);
    assert_int_equal(zc_move_new(t.be, NULL, &(struct zc_move_config){0}, &t.be), 0);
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
    return 0;
}

static int teardown(void **state)
{
    zc_stage_drain(t.stage);
    zc_vfs_shutdown(t.w.v);
    zc_stage_stop(t.stage);
    zc_vfs_free(t.w.v);
    zc_stage_free(t.stage);
    zc_fetch_free(t.w.fetch);
    zc_cache_close(t.w.cache);
    zc_backend_free(t.be);
    ct_rmdir(t.w.dir);
    return 0;
}

/* Opens a file directly in the source directory, bypassing the mount. */
static int source_open(const char *name, int flags)
{
    char path[300];
    snprintf(path, sizeof(path), "%s/source/%s", t.w.dir, name);
    return open(path, flags, 0600);
}

struct opened {
    struct vt_answer a;
    struct zc_staged *f;
};

static void on_open(void *user, int err, struct zc_staged *f)
{
    struct opened *o = user;
    o->f = f;
    vt_answer_set(&o->a, err, NULL, NULL);
}

static void on_create(void *user, int err, const struct zc_node *node, struct zc_staged *f)
{
    on_open(user, err, f);
}

static void on_done(void *user, int err)
{
    vt_answer_set(user, err, NULL, NULL);
}

static void append(struct zc_staged *f, const char *text)
{
    uint64_t size, len = strlen(text);
    int64_t time;
    struct vt_answer a = VT_ANSWER;
    zc_staged_attr(f, &size, &time);
    assert_int_equal(zc_staged_write_begin(f, size, len), 0);
    assert_int_equal(pwrite(zc_staged_fd(f), text, len, (off_t)size), len);
    zc_staged_write_end(f, size, len);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, on_done, &a);
    assert_int_equal(vt_answer_get(&a), 0);
    zc_staged_close(f);
    zc_staged_unref(f);
}

/* ------------------------------------------------------------------ tests */

static void fill_fails(void)
{
    t.filled(t.fill, -EIO);
}

/* A file is opened while its contents are being downloaded for another writer, and that download
 * fails. */
static void test_a_second_open_survives_a_failed_fill(void **state)
{
    struct opened first = {.a = VT_ANSWER}, second = {.a = VT_ANSWER};
    struct zc_node node;
    char is[20] = "";
    zc_autoclose int fd = source_open("f", O_RDWR | O_CREAT);
    assert_int_equal(write(fd, "one", 3), 3);
    assert_int_equal(vt_walk(&t.w, "f", &node), 0);

    t.hold_fill = true;
    zc_vfs_open_write(t.w.v, node.id, 0, NULL, on_open, &first);
    assert_non_null(t.filled);
    zc_vfs_open_write(t.w.v, node.id, 0, NULL, on_open, &second);
    fill_fails();
    assert_int_equal(vt_answer_get(&first.a), -EIO);
    assert_int_equal(vt_answer_get(&second.a), 0);
    append(second.f, " two");
    zc_autoclose int now = source_open("f", O_RDONLY);
    assert_int_equal(read(now, is, sizeof(is) - 1), 7);
    assert_string_equal(is, "one two");
}

/* The store turns out to have a newer version while the known version is being downloaded. The
 * writer must repeat its lookup, or it would write to a file that has no name. */
static void test_a_replacement_during_a_fill_gives_estale(void **state)
{
    struct opened o = {.a = VT_ANSWER};
    struct zc_node node;
    zc_autoclose int fd = source_open("f", O_RDWR | O_CREAT);
    assert_int_equal(write(fd, "one", 3), 3);
    assert_int_equal(vt_walk(&t.w, "f", &node), 0);

    t.hold_fill = true;
    zc_vfs_open_write(t.w.v, node.id, 0, NULL, on_open, &o);
    assert_non_null(t.filled);
    zc_vfs_stale(t.w.v, node.id);
    t.filled(t.fill, 0);
    assert_int_equal(vt_answer_get(&o.a), -ESTALE);
}

static void remove_it(void)
{
    struct vt_answer a = VT_ANSWER;
    zc_vfs_remove(t.w.v, ZC_NODE_ROOT, "x.tmp", ZC_KIND_FILE, on_done, &a);
    assert_int_equal(vt_answer_get(&a), 0);
}

static int drop(void *user, const struct zc_staged_info *i)
{
    snprintf(user, 40, "%s", i->id);
    return 0;
}

/* `zcache staged drop` races with an application that unlinks the same file. */
static void test_an_unlink_during_a_drop_succeeds(void **state)
{
    struct opened o = {.a = VT_ANSWER};
    struct zc_node node;
    char id[40] = "";
    zc_vfs_create(t.w.v, ZC_NODE_ROOT, "x.tmp", 0600, 0, NULL, on_create, &o);
    assert_int_equal(vt_answer_get(&o.a), 0);
    append(o.f, "text");
    assert_int_equal(zc_stage_each(t.stage, drop, id), 0);
    t.discarding = remove_it;
    assert_int_equal(zc_stage_drop(t.stage, id), 0);
    assert_null(t.discarding);
    assert_int_equal(vt_walk(&t.w, "x.tmp", &node), -ENOENT);
}

static void on_node(void *user, int err, const struct zc_node *node)
{
    vt_answer_set(user, err, node, NULL);
}

/* One process opens a file for modification, and another creates a hard link to it before its
 * contents have been downloaded. */
static void test_a_link_during_a_fill_has_the_stored_data(void **state)
{
    struct opened o = {.a = VT_ANSWER};
    struct vt_answer a = VT_ANSWER;
    struct zc_node node;
    char is[20] = "";
    zc_autoclose int fd = source_open("f", O_RDWR | O_CREAT);
    assert_int_equal(write(fd, "one", 3), 3);
    assert_int_equal(vt_walk(&t.w, "f", &node), 0);

    t.hold_fill = true;
    zc_vfs_open_write(t.w.v, node.id, 0, NULL, on_open, &o);
    assert_non_null(t.filled);
    zc_vfs_hard_link(t.w.v, node.id, ZC_NODE_ROOT, "g", on_node, &a);
    fill_fails();
    assert_int_equal(vt_answer_get(&a), 0);
    assert_int_equal(vt_answer_get(&o.a), -EIO);
    zc_autoclose int now = source_open("g", O_RDONLY);
    assert_int_equal(read(now, is, sizeof(is) - 1), 3);
    assert_string_equal(is, "one");
}

static struct opened another;

static void open_again(struct opened *o, const char *name, bool trunc)
{
    struct zc_node node;
    *o = (struct opened){.a = VT_ANSWER};
    assert_int_equal(vt_walk(&t.w, name, &node), 0);
    zc_vfs_open_write(t.w.v, node.id, trunc ? O_TRUNC : 0, NULL, on_open, o);
    assert_int_equal(vt_answer_get(&o->a), 0);
}

static void open_another(void)
{
    open_again(&another, "x.tmp", true);
}

static int sum_up(void *user, const struct zc_staged_info *i)
{
    *(uint64_t *)user += i->size;
    return 0;
}

static void cut_it(void)
{
    assert_int_equal(zc_staged_resize(another.f, 2), 0);
}

/* The writer truncates a file just as it is being uploaded under the name of a new hard link. */
static void test_a_link_during_a_truncation_is_truncated(void **state)
{
    struct vt_answer a = VT_ANSWER;
    struct zc_node node;
    char is[20] = "";
    zc_vfs_create(t.w.v, ZC_NODE_ROOT, "x", 0600, 0, NULL, on_create, &another);
    assert_int_equal(vt_answer_get(&another.a), 0);
    append(another.f, "text");
    open_again(&another, "x", false);
    assert_int_equal(vt_walk(&t.w, "x", &node), 0);
    t.read = cut_it;
    zc_vfs_hard_link(t.w.v, node.id, ZC_NODE_ROOT, "y", on_node, &a);
    assert_int_equal(vt_answer_get(&a), 0);
    assert_null(t.read);
    zc_staged_close(another.f);
    zc_staged_unref(another.f);
    zc_autoclose int now = source_open("y", O_RDONLY);
    assert_int_equal(read(now, is, sizeof(is) - 1), 2);
    assert_string_equal(is, "te");
}

/* Two processes overwrite a file at the same time. The data that an earlier close confirmed must be
 * kept until one of them has finished. */
static void test_racing_overwrites_keep_the_confirmed_data(void **state)
{
    struct opened first = {.a = VT_ANSWER}, second;
    uint64_t kept = 0;
    zc_vfs_create(t.w.v, ZC_NODE_ROOT, "x.tmp", 0600, 0, NULL, on_create, &first);
    assert_int_equal(vt_answer_get(&first.a), 0);
    append(first.f, "safe");
    t.placed = open_another;
    open_again(&second, "x.tmp", true);
    assert_null(t.placed);
    assert_int_equal(zc_stage_each(t.stage, sum_up, &kept), 0);
    append(second.f, "new");
    append(another.f, "er");
    assert_int_equal(kept, strlen("safe"));
}

static void rename_it(void)
{
    struct vt_answer a = VT_ANSWER;
    zc_vfs_rename(t.w.v, ZC_NODE_ROOT, "x.tmp", ZC_NODE_ROOT, "y", false, on_done, &a);
    assert_int_equal(vt_answer_get(&a), 0);
    open_again(&another, "y", false);
}

/* A file is overwritten just as it is being renamed from its temporary name. */
static void test_an_overwrite_follows_a_concurrent_rename(void **state)
{
    struct opened first = {.a = VT_ANSWER}, second;
    char is[20] = "";
    zc_vfs_create(t.w.v, ZC_NODE_ROOT, "x.tmp", 0600, 0, NULL, on_create, &first);
    assert_int_equal(vt_answer_get(&first.a), 0);
    append(first.f, "safe");
    t.placed = rename_it;
    open_again(&second, "x.tmp", true);
    assert_null(t.placed);
    append(second.f, "newer");
    zc_staged_close(another.f);
    zc_staged_unref(another.f);
    zc_autoclose int now = source_open("y", O_RDONLY);
    assert_int_equal(read(now, is, sizeof(is) - 1), 5);
    assert_string_equal(is, "newer");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_second_open_survives_a_failed_fill, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_replacement_during_a_fill_gives_estale, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_an_unlink_during_a_drop_succeeds, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_link_during_a_fill_has_the_stored_data, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_link_during_a_truncation_is_truncated, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_racing_overwrites_keep_the_confirmed_data, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_an_overwrite_follows_a_concurrent_rename, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
