/* SPDX-License-Identifier: Apache-2.0 */
/* Unit tests of staged files with non-resident spans: large files that are modified in place, and
 * files that are larger than the cache. */
#include "data/staging/stage.h"

#include "base/log.h"
#include "stagetest.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>

#define SIZE (9 * ST_PART + 777)

/* Opens a file of the store for modification. The file has the test pattern 1. */
static struct zc_staged *open_large(struct st_world *w, const char *path)
{
    char version[40];
    struct zc_attr attr;
    struct zc_object *o;
    struct st_answer a = ST_ANSWER;
    st_put(w->store, path, 1, SIZE, &attr, version);
    assert_int_equal(zc_object_open(w->fetch, w->fetch_src, path, version, SIZE, &o), 0);
    struct zc_staged *f = st_new(w, path);
    zc_staged_fill(f, o, &attr, st_answered, &a);
    assert_int_equal(st_wait(&a), 0);
    zc_object_close(o);
    return f;
}

static unsigned copied(struct st_store *s)
{
    pthread_mutex_lock(&s->lock);
    unsigned n = s->copied;
    pthread_mutex_unlock(&s->lock);
    return n;
}

static uint64_t got(struct st_store *s)
{
    pthread_mutex_lock(&s->lock);
    uint64_t n = s->got;
    pthread_mutex_unlock(&s->lock);
    return n;
}

/* Returns true if reading [off, off + len) of the staged file gives the test pattern n. */
static bool reads(struct zc_staged *f, unsigned n, uint64_t off, size_t len)
{
    struct zc_staged_gap gap;
    uint8_t *is = malloc(len), *want = malloc(len);
    int r = zc_staged_read_begin(f, off, len, &gap);
    assert_true(r >= 0);
    assert_int_equal(pread(zc_staged_fd(f), is, len, (off_t)off), len);
    for (uint64_t at = gap.from; r > 0 && at < gap.to;) {
        /* While the cache is full, the bytes arrive in memory instead of the backing file. */
        ssize_t k;
        ST_UNTIL((k = zc_object_read(gap.o, is + (at - off), at, gap.to - at)) != -EAGAIN ||
                 (zc_object_prefetch(gap.o, at, gap.to - at, 0), false));
        assert_true(k > 0);
        at += (uint64_t)k;
    }
    zc_staged_read_end(f, &gap);
    ct_fill(n, off, want, len);
    bool same = memcmp(is, want, len) == 0;
    free(is);
    free(want);
    return same;
}

static void test_append(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = open_large(w, "log");
    assert_true(got(w->store) < 3 * ST_PART); /* only the tail was downloaded */
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(st_write(f, 1, SIZE + i * 1000, 1000), 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_SYNC), 0);
        assert_true(st_has(w->store, "log", 1, 0, SIZE + (i + 1) * 1000));
        assert_int_equal(copied(w->store), 9 * (i + 1));
    }
    assert_true(got(w->store) < 3 * ST_PART);
    assert_true(reads(f, 1, 5000, 1000) && reads(f, 1, SIZE - 1000, 1500));
    assert_true(reads(f, 1, 9 * ST_PART - 500, 1000)); /* half of this range is resident */
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_int_equal(st_uploads(w->store), 0);
    /* A file with non-resident spans is not promoted to the cache. */
    char version[40];
    struct zc_attr attr;
    st_put(w->store, "log", 1, SIZE + 3000, &attr, version);
    assert_false(zc_cache_has(w->cache, zc_fetch_objid(w->fetch_src, "log", version, SIZE + 3000)));
}

/* Writes and truncations within non-resident spans. */
static void test_change(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = open_large(w, "db");
    assert_int_equal(st_write(f, 2, 3 * ST_PART - 100, 200), 0); /* crosses a part boundary */
    assert_int_equal(st_write(f, 2, 0, 50), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(copied(w->store), 7); /* of 10 parts; the last one is unmodified too */
    assert_true(st_has(w->store, "db", 2, 0, 50) &&
                st_has(w->store, "db", 2, 3 * ST_PART - 100, 200));
    assert_true(st_has(w->store, "db", 1, 50, 3 * ST_PART - 150));
    assert_true(st_has(w->store, "db", 1, 3 * ST_PART + 100, SIZE - 3 * ST_PART - 100));

    assert_int_equal(zc_staged_resize(f, 6 * ST_PART + 10), 0);
    assert_int_equal(zc_staged_resize(f, 7 * ST_PART), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w->store, "db"), 7 * ST_PART);
    assert_true(st_has(w->store, "db", 1, 5 * ST_PART, ST_PART + 10));
    /* the extended range holds zeros */
    assert_false(st_has(w->store, "db", 1, 6 * ST_PART + 10, 1));
    /* the file then fits in one PUT */
    assert_int_equal(zc_staged_resize(f, ST_PART + 5), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w->store, "db"), ST_PART + 5);
    assert_true(st_has(w->store, "db", 1, 50, ST_PART - 45));
    assert_int_equal(zc_staged_resize(f, 0), 0);
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_int_equal(st_size(w->store, "db"), 0);
}

/* A file that is opened for writing and closed unmodified is not uploaded. */
static void test_no_change(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = open_large(w, "x");
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_int_equal(st_ops(w->store, ZC_OP_BEGIN) + st_ops(w->store, ZC_OP_PUT), 0);
}

/* If the store cannot copy parts, all bytes are uploaded. */
static void test_no_copies(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = open_large(w, "x");
    w->store->no_copies = true; /* before the write, which may start to copy parts */
    assert_int_equal(st_write(f, 1, SIZE, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_true(st_has(w->store, "x", 1, 0, SIZE + 1000));
    assert_true(got(w->store) >= SIZE);
    st_leave(f);
    ST_UNTIL(w->settled == 1);
}

/* Another writer has replaced the version from which parts are to be copied. */
static void test_source_changed(void **state)
{
    struct st_world *w = *state;
    char version[40];
    struct zc_attr attr;
    struct zc_staged *f = open_large(w, "x");
    assert_int_equal(st_write(f, 1, SIZE, 1000), 0);
    st_put(w->store, "x", 5, 1000, &attr, version);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -ESTALE);
    assert_true(st_has(w->store, "x", 5, 0, 1000));
    zc_staged_discard(f);
    st_leave(f);
    ST_UNTIL(st_uploads(w->store) == 0);
}

/* Random writes and truncations give the same bytes as they do in a memory buffer. */
static void test_any_order(void **state)
{
    struct st_world *old = *state, w;
    char dir[300], path[400];
    const uint64_t most = 12 * ST_PART;
    uint8_t *want = malloc(most), *is = malloc(most);
    snprintf(dir, sizeof(dir), "%s/any", old->dir);
    st_open(&w, dir, 0, false);
    snprintf(path, sizeof(path), "%s/store/file-x", dir);
    for (unsigned seed = 1; seed <= unit_count(4, 100); seed++) {
        unsigned r = seed;
        uint64_t size = SIZE;
        struct zc_staged *f = open_large(&w, "x");
        ct_fill(1, 0, want, SIZE);
        for (unsigned i = 0; i < 40; i++) {
            uint64_t off = (uint64_t)rand_r(&r) % (most - 40000);
            size_t len = 1 + (size_t)rand_r(&r) % 40000;
            switch (rand_r(&r) % 6) {
            case 0:
                assert_int_equal(zc_staged_resize(f, off), 0);
                if (off > size)
                    memset(want + size, 0, off - size);
                size = off;
                break;
            case 1:
                assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
                FILE *in = fopen(path, "r");
                assert_int_equal(fread(is, 1, most, in), size);
                fclose(in);
                assert_memory_equal(is, want, size);
                break;
            default:
                assert_int_equal(st_write(f, i, off, len), 0);
                if (off > size)
                    memset(want + size, 0, off - size);
                ct_fill(i, off, want + off, len);
                size = ZC_MAX(size, off + len);
            }
        }
        st_leave(f);
        ST_UNTIL(w.settled == seed);
    }
    free(want);
    free(is);
    st_close(&w);
}

/* ------------------------------------------------------------------ larger than the cache */

static void small_open(struct st_world *w, const struct st_world *near, const char *name)
{
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/%s", near->dir, name);
    st_open(w, dir, 8 * ST_PART, false);
}

static void stream(struct zc_staged *f, unsigned n, uint64_t from, uint64_t to)
{
    for (uint64_t at = from; at < to; at += 10000)
        assert_int_equal(st_write(f, n, at, ZC_MIN(to - at, 10000u)), 0);
}

static void test_stream(void **state)
{
    struct st_world w;
    struct zc_staged_gap gap;
    const uint64_t size = 18 * ST_PART + 99;
    small_open(&w, *state, "stream");
    struct zc_staged *f = st_new(&w, "ckpt");
    stream(f, 3, 0, size);
    assert_true(ct_stats(w.cache).used_bytes <= 8 * ST_PART);
    assert_int_equal(zc_staged_read_begin(f, 3 * ST_PART, 100, &gap), -EIO);
    assert_int_equal(st_write(f, 4, 3 * ST_PART, 100), -EFBIG);
    assert_int_equal(zc_staged_resize(f, 3 * ST_PART + 1), -EFBIG);
    assert_int_equal(st_write(f, 4, 10, 20), 0); /* the application completes a header */

    /* The store refuses the commit, and accepts the next one. */

    st_fail(w.store, ZC_OP_FINISH, 1, -EACCES, false);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    assert_int_equal(st_size(w.store, "ckpt"), -1);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w.store, "ckpt"), size);
    assert_true(st_has(w.store, "ckpt", 3, 0, 10) && st_has(w.store, "ckpt", 4, 10, 20));
    assert_true(st_has(w.store, "ckpt", 3, 30, size - 30));
    assert_int_equal(st_ops(w.store, ZC_OP_BEGIN), 1);

    /* The file can still be read and extended after the commit. */
    assert_true(reads(f, 3, 3 * ST_PART, 100));
    stream(f, 3, size, 19 * ST_PART);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w.store, "ckpt", 3, 30, 19 * ST_PART - 30));
    /* would exceed the store's part limit */
    assert_int_equal(st_write(f, 3, 25 * ST_PART, 10), -EFBIG);
    st_leave(f);
    ST_UNTIL(w.settled == 1);
    assert_int_equal(st_uploads(w.store), 0);
    st_close(&w);
}

/* The final size is not known in advance and the store allows few parts, so later parts grow. */
static void test_long_stream(void **state)
{
    struct st_world w;
    const uint64_t size = 40 * ST_PART + 99;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/long", ((struct st_world *)*state)->dir);
    st_open(&w, dir, 13 * ST_PART, false);
    w.store->be.traits.write_part_max = 8 * ST_PART;
    struct zc_staged *f = st_new(&w, "ckpt");
    stream(f, 3, 0, size);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w.store, "ckpt"), size);
    assert_true(st_has(w.store, "ckpt", 3, 0, size));
    assert_int_equal(st_ops(w.store, ZC_OP_BEGIN), 1);
    assert_true(reads(f, 3, 30 * ST_PART - 50, 100));
    /* appending after a commit would need equal parts */
    assert_int_equal(st_write(f, 3, size, 10), -EFBIG);
    st_leave(f);
    ST_UNTIL(w.settled == 1);
    st_close(&w); /* the next file needs the whole cache, so this one's space must be free */

    /* Even with growing parts, the file size has a limit. */
    st_open(&w, dir, 13 * ST_PART, false);
    w.store->be.traits.write_part_max = 8 * ST_PART;
    f = st_new(&w, "longer");
    stream(f, 3, 0, 44 * ST_PART);
    assert_int_equal(st_write(f, 3, 46 * ST_PART, 10), -EFBIG);
    zc_staged_discard(f);
    st_leave(f);
    st_close(&w);
}

static void grows_open(struct st_world *w, const char *dir, bool write_back)
{
    st_open(w, dir, 8 * ST_PART, write_back);
    w->store->be.traits.copies = false;
    w->store->be.traits.appends = true;
}

/* With a store that can append but not copy parts, a file with non-resident spans is
 * append-only. */
static void test_only_grows(void **state)
{
    struct st_world *old = *state, w;
    char dir[300], version[40];
    struct zc_attr attr;
    snprintf(dir, sizeof(dir), "%s/grows", old->dir);
    grows_open(&w, dir, false);
    struct zc_staged *f = open_large(&w, "log");
    assert_int_equal(st_write(f, 1, SIZE, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w.store, "log", 1, 0, SIZE + 1000));
    assert_int_equal(st_write(f, 1, 5, 10), -EFBIG);
    assert_int_equal(st_write(f, 1, SIZE + 500, 10), -EFBIG);
    assert_int_equal(zc_staged_resize(f, 5 * ST_PART), -EFBIG);
    assert_int_equal(st_ops(w.store, ZC_OP_APPEND), 1);
    assert_int_equal(st_ops(w.store, ZC_OP_PUT) + st_ops(w.store, ZC_OP_BEGIN), 0);

    /* The next mount sends the append that failed in this one. */
    st_fail(w.store, ZC_OP_APPEND, 1000, -EACCES, false);
    assert_int_equal(st_write(f, 1, SIZE + 1000, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    st_leave(f);
    st_close(&w);
    grows_open(&w, dir, true);
    assert_int_equal(st_recover(&w), 1);
    st_send_left(&w);
    assert_true(st_has(w.store, "log", 1, 0, SIZE + 2000));

    /* Another writer has changed the file, and neither version is lost. */
    f = open_large(&w, "x");
    st_put(w.store, "x", 2, 1000, &attr, version);
    assert_int_equal(st_write(f, 1, SIZE, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), -ESTALE);
    assert_true(st_has(w.store, "x", 2, 0, 1000) && st_size(w.store, "x") == 1000);
    zc_staged_discard(f);
    st_leave(f);
    st_close(&w);
}

/* With write-back no part is uploaded before close, as long as the disk has free space. */
static void test_write_back(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    for (unsigned small = 0; small < 2; small++) {
        snprintf(dir, sizeof(dir), "%s/back%u", old->dir, small);
        st_open(&w, dir, small ? 8 * ST_PART : 0, true);
        struct zc_staged *f = st_new(&w, "x");
        stream(f, 3, 0, 15 * ST_PART);
        usleep(20000);
        assert_int_equal(st_ops(w.store, ZC_OP_BEGIN), small);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
        st_leave(f);
        ST_UNTIL(w.settled == 1);
        assert_true(st_has(w.store, "x", 3, 0, 15 * ST_PART));
        st_close(&w);
    }
}

/* With write-back, early part uploads stop again once the space pressure has ended. */
static void test_pressed_once(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/pressed", old->dir);
    st_open(&w, dir, 8 * ST_PART, true);
    struct zc_staged *f = st_new(&w, "f"), *g = st_new(&w, "g");
    stream(f, 3, 0, 5 * ST_PART);
    stream(g, 4, 0, 5 * ST_PART);
    assert_true(st_ops(w.store, ZC_OP_BEGIN) > 0);
    zc_staged_discard(g);
    st_leave(g);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    ST_UNTIL(w.src.requests == 0); /* the discarded file's BEGIN may still be in flight */
    unsigned begun = st_ops(w.store, ZC_OP_BEGIN);
    stream(f, 5, 0, 5 * ST_PART);
    usleep(20000);
    assert_int_equal(st_ops(w.store, ZC_OP_BEGIN), begun);
    st_leave(f);
    st_close(&w);
}

static const struct zc_backend_ops *store_ops;

/* Returns only when the store has answered, as if the caller were preempted for that long. */
static void submit_and_wait(struct zc_backend *be, struct zc_req *req)
{
    store_ops->submit(be, req);
    usleep(50000);
}

static void complete_at_once(struct st_store *s)
{
    static struct zc_backend_ops ops;
    store_ops = s->be.ops;
    ops = *store_ops;
    ops.submit = submit_and_wait;
    s->be.ops = &ops;
}

/* The uploads that a full cache starts can complete before the writer checks for uploads in flight.
 * Their space is available then, although nothing is left to wait for. */
static void test_parts_complete_at_once(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/fast", old->dir);
    st_open(&w, dir, 8 * ST_PART, true);
    complete_at_once(w.store);
    struct zc_staged *f = st_new(&w, "x");
    assert_int_equal(st_write(f, 3, 0, 6 * ST_PART), 0);
    assert_int_equal(st_ops(w.store, ZC_OP_BEGIN), 0);
    int r = zc_staged_try_reserve(f, 10 * ST_PART);
    assert_true(r == 0 || r == -EAGAIN);
    assert_int_equal(st_write(f, 3, 6 * ST_PART, 4 * ST_PART), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_true(st_has(w.store, "x", 3, 0, 10 * ST_PART));
    st_leave(f);
    st_close(&w);
}

/* A file that is closed during the next eviction, and whose upload then takes a while. */
static struct {
    struct zc_staged *_Atomic file;
    struct st_store *store;
    pthread_t thread;
} closing;

static void *release_later(void *store)
{
    usleep(300000);
    st_hold(store, false);
    return NULL;
}

/* Overrides the call that evicts spans. */
int fallocate(int fd, int mode, off_t off, off_t len)
{
    struct zc_staged *file = atomic_exchange(&closing.file, NULL);
    if (file) {
        st_hold(closing.store, true);
        st_leave(file);
        assert_int_equal(pthread_create(&closing.thread, NULL, release_later, closing.store), 0);
    }
    return (int)syscall(SYS_fallocate, fd, mode, off, len);
}

/* A writer that has found no upload to wait for still waits for one that starts while it evicts. */
static void test_upload_starts_during_eviction(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/late", old->dir);
    st_open(&w, dir, 8 * ST_PART, true);
    complete_at_once(w.store);
    struct zc_staged *f = st_new(&w, "f"), *g = st_new(&w, "g");
    assert_int_equal(st_write(g, 4, 0, ST_PUT), 0);
    assert_int_equal(st_write(f, 3, 0, 4 * ST_PART), 0);
    closing.store = w.store;
    closing.file = g;
    int r = zc_staged_reserve(f, 9 * ST_PART); /* needs its own uploaded parts' space, and g's */
    assert_null(closing.file);
    pthread_join(closing.thread, NULL);
    zc_staged_discard(f);
    st_leave(f);
    st_close(&w);
    assert_int_equal(r, 0);
}

/* The range of the last sync_file_range call, which this test overrides. */
static _Atomic uint64_t disk_from, disk_to;

int sync_file_range(int fd, off_t off, off_t len, unsigned flags)
{
    assert_int_equal(flags, SYNC_FILE_RANGE_WRITE); /* starts writeback without waiting for it */
    atomic_store(&disk_from, (uint64_t)off);
    atomic_store(&disk_to, (uint64_t)(off + len));
    return 0;
}

/* With write-back, close waits for the local disk, so disk writeback must start during the
 * writes. */
static void test_disk_begins(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    for (unsigned back = 0; back < 2; back++) {
        snprintf(dir, sizeof(dir), "%s/begins%u", old->dir, back);
        st_open(&w, dir, 0, back);
        struct zc_staged *f = st_new(&w, "x");
        for (uint64_t at = 0; at < 8; at++)
            assert_int_equal(st_write(f, 3, at * ZC_MIB, ZC_MIB), 0);
        if (back)
            ST_UNTIL(atomic_load(&disk_to) == 8 * ZC_MIB);
        /* starts a new sequential run */
        assert_int_equal(st_write(f, 3, 16 * ZC_MIB, 8 * ZC_MIB), 0);
        if (back)
            ST_UNTIL(atomic_load(&disk_to) == 24 * ZC_MIB);
        assert_int_equal(atomic_load(&disk_from), back ? 16 * ZC_MIB : 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
        st_leave(f);
        st_close(&w);
    }
}

static int count_one(void *user, const struct zc_staged_info *i)
{
    (*(unsigned *)user)++;
    assert_true(i->nonresident > 0);
    return 0;
}

/* After a crash, recovery must not mistake the resident part of a streamed file for the whole
 * file. */
static void test_stream_left(void **state)
{
    struct st_world w;
    unsigned n = 0;
    small_open(&w, *state, "left");
    struct zc_staged *f = st_new(&w, "x");
    stream(f, 3, 0, 15 * ST_PART);
    zc_stage_stop(w.stage);
    zc_staged_unref(f);
    zc_stage_free(w.stage);
    struct zc_stage_config again = {.cache = w.cache, .fetch = w.fetch};
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/staged", w.dir);
    again.dir = dir;
    assert_int_equal(zc_stage_new(&again, &w.stage), 0);
    assert_int_equal(zc_stage_each(w.stage, count_one, &n), 0);
    assert_int_equal(n, 1);
    assert_int_equal(st_recover(&w), 0);
    assert_int_equal(zc_stage_each(w.stage, count_one, &n), 0);
    assert_int_equal(n, 1);
    assert_int_equal(zc_stage_count_losses(w.stage, ZC_LOSS_FRAGMENT), 1);
    assert_int_equal(ct_count(dir), 1); /* the journal of that loss */
    st_close(&w);
}

/* The next mount uploads a modification whose commit failed, although only the modified spans are
 * resident. */
static void test_change_left(void **state)
{
    struct st_world *old = *state, w;
    unsigned n = 0;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/change", old->dir);
    st_open(&w, dir, 0, false);
    struct zc_staged *f = open_large(&w, "log");
    assert_int_equal(st_write(f, 1, SIZE, 1000), 0);
    assert_int_equal(st_write(f, 2, ST_PART + 5, 10), 0);
    st_fail(w.store, ZC_OP_BEGIN, 1000, -EACCES, false);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    st_leave(f);
    st_close(&w);
    st_open(&w, dir, 0, true);
    assert_int_equal(st_recover(&w), 1);
    assert_int_equal(zc_stage_each(w.stage, count_one, &n), 0);
    st_send_left(&w);
    assert_int_equal(st_size(w.store, "log"), SIZE + 1000);
    assert_true(st_has(w.store, "log", 2, ST_PART + 5, 10));
    assert_true(st_has(w.store, "log", 1, ST_PART + 15, SIZE + 1000 - ST_PART - 15));
    assert_int_equal(copied(w.store), 8);
    st_close(&w);
}

/* The length takes no space, and no part is uploaded before it has been written. */
static void test_length_first(void **state)
{
    struct st_world w;
    const uint64_t size = 18 * ST_PART + 99;
    small_open(&w, *state, "length");
    struct zc_staged *f = st_new(&w, "model");
    assert_int_equal(zc_staged_resize(f, size), 0);
    assert_int_equal(st_write(f, 3, size - 1, 1), 0);
    assert_true(ct_stats(w.cache).used_bytes < ST_PART);
    stream(f, 3, 0, size);
    assert_true(ct_stats(w.cache).used_bytes <= 8 * ST_PART);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w.store, "model", 3, 0, size));
    assert_int_equal(st_ops(w.store, ZC_OP_PART), 19);
    st_leave(f);
    st_close(&w);
}

/* An upload without a response makes the next commit start with a STAT, while parts are in flight
 * that were sent ahead of that commit. */
static void an_early_part_does_not_end_a_commit_that_awaits_another_request(void **state)
{
    static const int errors[] = {-EIO, -ETIMEDOUT, -EACCES, -ENOENT};
    struct st_world *w = *state;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(errors); i++) {
        struct st_answer synced = ST_ANSWER;
        const char path[] = {(char)('a' + i), '\0'};
        struct zc_staged *f = st_new(w, path);
        assert_int_equal(st_write(f, 1, 0, ST_PUT), 0);
        st_fail(w->store, ZC_OP_PUT, 1, -EACCES, true);
        assert_int_equal(st_commit(f, ZC_COMMIT_SYNC), -EACCES);

        st_hold_ops(w->store, 1u << ZC_OP_PART | 1u << ZC_OP_STAT);
        assert_int_equal(st_write(f, 1, ST_PUT, ST_PART), 0);
        ST_UNTIL(st_holds_op(w->store, ZC_OP_PART));
        zc_staged_commit(f, ZC_COMMIT_SYNC, st_answered, &synced);
        ST_UNTIL(st_holds_op(w->store, ZC_OP_STAT));
        st_fail(w->store, ZC_OP_PART, 1, errors[i], false);
        st_hold_ops(w->store, 1u << ZC_OP_STAT);
        st_await(w->store, ZC_OP_ABORT, i + 1);
        st_hold_ops(w->store, 0);

        assert_int_equal(st_wait(&synced), 0);
        assert_true(st_has(w->store, path, 1, 0, ST_PUT + ST_PART));
        st_leave(f);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ST_TEST(test_append),
        ST_TEST(test_change),
        ST_TEST(test_no_change),
        ST_TEST(test_no_copies),
        ST_TEST(test_source_changed),
        ST_TEST(test_stream),
        ST_TEST(test_stream_left),
        ST_TEST(test_change_left),
        ST_TEST(test_write_back),
        ST_TEST(test_pressed_once),
        ST_TEST(test_parts_complete_at_once),
        ST_TEST(test_upload_starts_during_eviction),
        ST_TEST(test_only_grows),
        ST_TEST(test_any_order),
        ST_TEST(test_disk_begins),
        ST_TEST(test_long_stream),
        ST_TEST(test_length_first),
        ST_TEST(an_early_part_does_not_end_a_commit_that_awaits_another_request),
    };
    zc_log_set_level(ZC_LOG_ERR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
