/* SPDX-License-Identifier: Apache-2.0 */
/* Unit tests of staged files: writing, committing, promotion to the cache, and crash recovery. */
#include "data/staging/stage.h"

#include "backend/aws/checksum.h"
#include "base/log.h"
#include "data/staging/internal.h"
#include "stagetest.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>

/* Returns true if the cache has the file's new version, with the test pattern n. */
static bool is_cached(struct st_world *w, const char *path, unsigned n, size_t size)
{
    uint8_t *want = malloc(size + 1), *is = malloc(size + 1);
    char version[40];
    struct zc_cobj *o;
    ct_fill(n, 0, want, size);
    zc_digest_hex(version, zc_digest_of(1, want, size));
    struct zc_objid id = zc_fetch_objid(w->fetch_src, path, version, size);
    bool good = zc_cache_pin_complete(w->cache, id, &o) == 1;
    if (good) {
        good = pread(zc_cobj_fd(o), is, size, 0) == (ssize_t)size && memcmp(want, is, size) == 0;
        for (uint32_t i = 0; i < zc_cobj_chunks(o); i++)
            good = good && zc_cobj_check(w->cache, o, i) == 1;
        zc_cobj_release(w->cache, o);
    }
    free(want);
    free(is);
    return good;
}

static unsigned files_left(const struct st_world *w)
{
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/staged", w->dir);
    return ct_count(dir);
}

static int record_one(void *user, const struct zc_staged_info *i)
{
    ++*(unsigned *)user;
    return 0;
}

static unsigned records_left(const struct st_world *w)
{
    char dir[300];
    unsigned n = 0;
    snprintf(dir, sizeof(dir), "%s/staged", w->dir);
    assert_int_equal(zc_stage_inspect(dir, record_one, &n), 0);
    return n;
}

static void test_a_small_file_is_uploaded_once_and_then_cached(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "a/b");
    assert_int_equal(files_left(w), 1);
    assert_int_equal(st_write(f, 1, 0, 100000), 0);
    ST_UNTIL(records_left(w) == 1);
    assert_int_equal(files_left(w), 2);
    assert_int_equal(st_size(w->store, "a/b"), -1);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w->store, "a/b"), 100000);
    assert_true(st_has(w->store, "a/b", 1, 0, 100000));
    assert_int_equal(records_left(w), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_SYNC), 0);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 1); /* the second commit had nothing to upload */
    assert_true(zc_staged_status(f).writing && zc_staged_status(f).in_store);
    zc_staged_close(f);
    ST_UNTIL(w->settled == 1);
    assert_false(zc_staged_open(f));
    assert_false(zc_staged_status(f).writing || zc_staged_status(f).unsent);
    zc_staged_unref(f);
    assert_true(is_cached(w, "a/b", 1, 100000));
    assert_int_equal(files_left(w), 0);
    assert_in_range(ct_stats(w->cache).used_bytes, 100000, 110000);
}

/* Commits a file with the test pattern 1. Returns true if the PUT carried a checksum. */
static bool sends_sum(struct st_world *w, struct zc_staged *f, size_t size)
{
    struct s3_sum sum;
    char want[ZC_CRC32C_BYTES];
    uint8_t *bytes = malloc(size);
    ct_fill(1, 0, bytes, size);
    s3_sum_crc32c(&sum);
    s3_sum_add(&sum, bytes, size);
    s3_sum_text(&sum, want);
    free(bytes);
    w->store->crc32c[0] = '\0';
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w->store, "x", 1, 0, size));
    if (w->store->crc32c[0])
        assert_string_equal(w->store->crc32c, want);
    return w->store->crc32c[0];
}

/* Checksums are computed during sequential writes, and never sent if they might be wrong. */
static void test_only_sequential_writes_send_a_checksum(void **state)
{
    struct st_world *w = *state;
    w->store->be.traits.marks = true; /* like S3 */
    struct zc_staged *f = st_new(w, "x");
    assert_int_equal(st_write(f, 1, 0, 1000) | st_write(f, 1, 1000, 1) | st_write(f, 1, 1001, 7000),
                     0);
    assert_true(sends_sum(w, f, 8001));
    assert_int_equal(st_write(f, 1, 8001, 99), 0); /* an append */
    assert_true(sends_sum(w, f, 8100));
    assert_int_equal(st_write(f, 2, 0, 10) | st_write(f, 1, 0, 10), 0);
    assert_false(sends_sum(w, f, 8100));
    assert_int_equal(zc_staged_resize(f, 0) | st_write(f, 1, 0, 500), 0);
    assert_true(sends_sum(w, f, 500));
    assert_int_equal(zc_staged_resize(f, 400) | st_write(f, 1, 400, 100), 0);
    assert_false(sends_sum(w, f, 500));
    assert_int_equal(zc_staged_resize(f, 0) | st_write(f, 1, 100, 100) | st_write(f, 1, 0, 100), 0);
    assert_false(sends_sum(w, f, 200)); /* the bytes were written out of order */
    assert_int_equal(zc_staged_resize(f, 0) | st_write(f, 1, 0, 3000), 0);
    assert_true(sends_sum(w, f, 3000));
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_true(is_cached(w, "x", 1, 3000)); /* with the hash that was computed during the write */
}

static void test_the_last_close_uploads_an_empty_file(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "empty");
    zc_staged_close(f); /* the last close uploads a file that was never committed */
    ST_UNTIL(w->settled == 1);
    zc_staged_unref(f);
    assert_int_equal(st_size(w->store, "empty"), 0);
    assert_true(is_cached(w, "empty", 1, 0));
}

/* A file keeps the mtime that it had when close returned, although S3 stores only whole seconds. */
static void test_a_commit_keeps_the_mtime(void **state)
{
    struct st_world *w = *state;
    uint64_t size;
    int64_t first, time;
    struct zc_staged *f = st_new(w, "f");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    zc_staged_attr(f, &size, &first);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    zc_staged_attr(f, &size, &time);
    assert_int_equal(time, first);
    assert_int_equal(st_write(f, 1, 1000, 1000), 0);
    zc_staged_attr(f, &size, &time);
    assert_true(time > first);
    st_leave(f);
}

static void test_full_parts_are_uploaded_before_the_commit(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "large");
    const size_t size = 9 * ST_PART + 777;
    for (size_t at = 0; at < size; at += 10000)
        assert_int_equal(st_write(f, 2, at, ZC_MIN(size - at, (size_t)10000)), 0);
    st_await(w->store, ZC_OP_PART, 9);
    assert_int_equal(st_size(w->store, "large"), -1);
    /* Rewrite the header, as HDF5 does. */
    assert_int_equal(st_write(f, 3, 0, 100), 0);
    assert_int_equal(st_write(f, 2, 0, 100), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    /* plus the first part again, and the last part */
    assert_int_equal(st_ops(w->store, ZC_OP_PART), 11);
    assert_int_equal(st_size(w->store, "large"), size);
    assert_true(st_has(w->store, "large", 2, 0, size));
    assert_int_equal(st_uploads(w->store), 0);
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_true(is_cached(w, "large", 2, size));
}

/* The file grows beyond the part limit for its initial part size. */
static void test_too_many_parts_restart_the_upload_with_larger_parts(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "huge");
    const size_t size = (ST_PARTS + 5) * ST_PART + 1;
    for (size_t at = 0; at < size; at += ST_PART)
        assert_int_equal(st_write(f, 4, at, ZC_MIN(size - at, ST_PART)), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w->store, "huge", 4, 0, size));
    assert_int_equal(st_size(w->store, "huge"), size);
    ST_UNTIL(st_uploads(w->store) == 0); /* the first upload was aborted */
    assert_int_equal(st_ops(w->store, ZC_OP_BEGIN), 2);
    st_leave(f);
}

static void test_a_truncation_waits_for_a_running_commit(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "cut");
    struct st_answer a = ST_ANSWER;
    assert_int_equal(st_write(f, 5, 0, 6 * ST_PART), 0);
    st_hold(w->store, true);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &a);
    assert_int_equal(zc_staged_try_resize(f, 1000), -EAGAIN);
    st_hold(w->store, false);
    assert_int_equal(zc_staged_resize(f, 1000), 0); /* waits for the commit */
    assert_int_equal(st_wait(&a), 0);
    assert_true(st_has(w->store, "cut", 5, 0, 6 * ST_PART));
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w->store, "cut"), 1000);
    assert_true(st_has(w->store, "cut", 5, 0, 1000));
    assert_int_equal(zc_staged_resize(f, 5 * ST_PART), 0); /* extends the file with zeros */
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w->store, "cut"), 5 * ST_PART);
    assert_false(st_has(w->store, "cut", 5, 1000, 1));
    st_leave(f);
    ST_UNTIL(st_uploads(w->store) == 0);
}

static void test_an_append_during_a_commit_is_uploaded_by_the_next(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "log");
    struct st_answer a = ST_ANSWER;
    assert_int_equal(st_write(f, 6, 0, 1000), 0);
    st_hold(w->store, true);
    zc_staged_commit(f, ZC_COMMIT_SYNC, st_answered, &a);
    assert_int_equal(st_write(f, 6, 1000, 500), 0);
    st_hold(w->store, false);
    assert_int_equal(st_wait(&a), 0);
    assert_true(zc_staged_status(f).unsent);
    assert_int_equal(st_size(w->store, "log"), 1000);
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_int_equal(st_size(w->store, "log"), 1500);
}

/* The file is overwritten before the store reads it. The store must not get a mix of both
 * contents. */
static void test_an_overwrite_waits_for_a_running_commit(void **state)
{
    static const size_t sizes[] = {1500, 500, ST_PUT + 1};
    struct st_world *w = *state;
    for (unsigned i = 0; i < 2 * ZC_ARRAY_SIZE(sizes); i++) {
        size_t size = sizes[i / 2];
        w->store->be.traits.appends = i % 2; /* the request then carries only the appended bytes */
        struct zc_staged *f = st_new(w, "x");
        struct st_answer a = ST_ANSWER;
        assert_int_equal(st_write(f, 1, 0, 100), 0);
        assert_int_equal(i % 2 ? st_commit(f, ZC_COMMIT_CLOSE) : 0, 0);
        assert_int_equal(st_write(f, 1, 100, 900), 0);
        st_hold(w->store, true);
        zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &a);
        st_await_held(w->store);
        assert_int_equal(zc_staged_try_write_begin(f, 0, size), -EAGAIN);
        assert_int_equal(zc_staged_try_resize(f, 10), -EAGAIN);
        st_hold(w->store, false);
        assert_int_equal(st_write(f, 2, 0, size), 0);
        assert_int_equal(st_wait(&a), 0);
        assert_true(st_has(w->store, "x", 1, 0, 1000));
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
        assert_int_equal(st_size(w->store, "x"), ZC_MAX(size, (size_t)1000));
        assert_true(st_has(w->store, "x", 2, 0, size));
        st_leave(f);
        ST_UNTIL(w->settled == i + 1);
    }
}

static void test_a_temporary_file_is_uploaded_under_its_final_name(void **state)
{
    static const char *const yes[] = {
        "a/x.tmp",     "x.part",         ".x.a8Fk2q", "d/x.tmp.4711",
        "x._COPYING_", "tmp_idx_abc123", "ziB2dXe9",  "a.index.tempstate123456"};
    static const char *const no[] = {"a.tmp/x",   ".tmp",           "x.tmpl",
                                     ".x.backup", "data.tmp.csv",   "x",
                                     "tmp_train", "tmp_train_2024", "ziptests"};
    struct st_world *w = *state;
    struct st_answer a = ST_ANSWER;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(yes); i++)
        assert_true(zc_staged_is_temporary(yes[i]));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(no); i++)
        assert_false(zc_staged_is_temporary(no[i]));

    w->src.temporary_use = ZC_TEMPORARY_RENAMED;
    struct zc_staged *f = st_new(w, "d/model.pt.tmp");
    for (size_t at = 0; at < 4 * ST_PART; at += ST_PART)
        assert_int_equal(st_write(f, 7, at, ST_PART), 0);
    st_hold(w->store, true); /* the close of a temporary name must not wait for the store */
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    zc_staged_close(f);
    st_hold(w->store, false);
    st_await(w->store, ZC_OP_PART, 4); /* parts are uploaded nevertheless */
    assert_false(zc_staged_status(f).in_store);
    zc_staged_pause(f, zc_now_ns(), st_answered, &a);
    assert_int_equal(st_wait(&a), 0);
    assert_int_equal(zc_staged_resume(f, "d/model.pt", NULL), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w->store, "d/model.pt", 7, 0, 4 * ST_PART));
    assert_int_equal(st_size(w->store, "d/model.pt.tmp"), -1);
    /* the upload started under the final name */
    assert_int_equal(st_ops(w->store, ZC_OP_BEGIN), 1);
    assert_int_equal(st_ops(w->store, ZC_OP_PART), 4);
    zc_staged_unref(f);
    ST_UNTIL(w->settled == 1);
    assert_true(is_cached(w, "d/model.pt", 7, 4 * ST_PART));
}

/* zip's temporary names do not reveal the final name, so a large file is uploaded under the
 * temporary one. */
static void test_a_large_file_without_a_final_name_is_uploaded_at_close(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "ziB2dXe9");
    assert_int_equal(st_write(f, 3, 0, 100), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_false(zc_staged_status(f).in_store);
    for (size_t at = 0; at < 4 * ST_PART; at += ST_PART)
        assert_int_equal(st_write(f, 3, at, ST_PART), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(zc_staged_status(f).in_store);
    assert_int_equal(st_size(w->store, "ziB2dXe9"), 4 * ST_PART);
    assert_int_equal(st_ops(w->store, ZC_OP_BEGIN), 1);
    st_leave(f);
}

/* TensorBoard reopens its log for each event, and those closes must not wait for an upload. */
static void test_closes_of_a_reopened_event_log_do_not_wait_for_the_store(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "run/events.out.tfevents.1.host");
    assert_int_equal(st_write(f, 3, 0, 100), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0); /* a new log is uploaded by its close */
    assert_int_equal(st_size(w->store, "run/events.out.tfevents.1.host"), 100);
    st_hold(w->store, true); /* later closes must not wait for the store */
    for (size_t at = 100; at < 1000; at += 100) {
        assert_int_equal(st_write(f, 3, at, 100), 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
        zc_staged_close(f);
        assert_true(zc_staged_open(f));
    }
    st_hold(w->store, false);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 1);
    assert_int_equal(st_commit(f, ZC_COMMIT_SYNC), 0);
    assert_int_equal(st_size(w->store, "run/events.out.tfevents.1.host"), 1000);
    assert_int_equal(st_write(f, 3, 1000, 100), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    st_leave(f);
    zc_stage_drain(w->stage); /* an unmount uploads the log before its interval ends */
    assert_int_equal(st_size(w->store, "run/events.out.tfevents.1.host"), 1100);
}

static void test_a_failed_commit_fails_all_waiters_and_the_next_retries(void **state)
{
    static const enum zc_op ops[] = {ZC_OP_PUT, ZC_OP_BEGIN, ZC_OP_PART, ZC_OP_FINISH};
    struct st_world *w = *state;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(ops); i++) {
        char path[20];
        size_t size = i ? 3 * ST_PART : 10;
        snprintf(path, sizeof(path), "f%u", i);
        struct zc_staged *f = st_new(w, path);
        struct st_answer a = ST_ANSWER, b = ST_ANSWER;
        st_fail(w->store, ops[i], 1000, -EACCES, false);
        assert_int_equal(st_write(f, 8, 0, size), 0);
        zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &a);
        zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &b);
        assert_int_equal(st_wait(&a), -EACCES);
        assert_int_equal(st_wait(&b), -EACCES);
        st_fail(w->store, ops[i], 0, 0, false);
        assert_int_equal(st_size(w->store, path), -1);
        ST_UNTIL(st_uploads(w->store) == 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0); /* the next commit retries */
        assert_true(st_has(w->store, path, 8, 0, size));
        st_leave(f);
        ST_UNTIL(w->settled == i + 1);
    }
    struct zc_stage_stats st;
    zc_stage_get_stats(w->stage, &st);
    assert_true(st.failed >= 4 && st.commits == 4 && st.unsent == 0);
}

/* If the store has expired a multipart upload, the file is uploaded again. */
static void test_an_expired_multipart_upload_is_restarted(void **state)
{
    static const enum zc_op ops[] = {ZC_OP_PART, ZC_OP_FINISH};
    struct st_world *w = *state;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(ops); i++) {
        struct zc_staged *f = st_new(w, "x");
        st_fail(w->store, ops[i], 1, -ENOENT, false);
        assert_int_equal(st_write(f, 9, 0, 3 * ST_PART), 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
        assert_true(st_has(w->store, "x", 9, 0, 3 * ST_PART));
        assert_int_equal(st_ops(w->store, ZC_OP_BEGIN), 2 * (i + 1));
        st_leave(f);
        ST_UNTIL(w->settled == i + 1);
    }
    assert_int_equal(st_uploads(w->store), 0);
}

static void test_only_the_first_commit_of_an_exclusive_create_can_give_eexist(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f, *g;
    struct zc_staged_config cfg = {.source = &w->src, .path = "lock", .exclusive = true};
    assert_int_equal(zc_staged_new(w->stage, &cfg, &f), 0);
    assert_int_equal(zc_staged_new(w->stage, &cfg, &g), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_int_equal(st_commit(g, ZC_COMMIT_NOW), -EEXIST);
    assert_int_equal(st_write(f, 1, 0, 10), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0); /* only the first commit is exclusive */
    st_leave(f);
    zc_staged_discard(g);
    st_leave(g);
    /* An exclusively created file may replace another by a rename, as with mkstemp. */
    struct st_answer a = ST_ANSWER;
    cfg.path = ".lock.a8Fk2q";
    assert_int_equal(zc_staged_new(w->stage, &cfg, &f), 0);
    assert_int_equal(st_write(f, 2, 0, 20), 0);
    zc_staged_pause(f, zc_now_ns(), st_answered, &a);
    assert_int_equal(st_wait(&a), 0);
    assert_int_equal(zc_staged_resume(f, "lock", NULL), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_int_equal(st_size(w->store, "lock"), 20);
    st_leave(f);
}

/* An application appends to a new file, and the store refuses its rename. Another machine then
 * creates the old name, and its file must stay. */
static void test_a_refused_rename_keeps_the_precondition_of_the_old_name(void **state)
{
    struct st_world *w = *state;
    const struct zc_staged_to to = {.path = "log.1", .version = ""};
    struct zc_staged *f = st_new(w, "log");
    struct st_answer a = ST_ANSWER, b = ST_ANSWER;
    struct zc_attr attr;
    char version[40];
    zc_staged_set_modifying(f, true);
    assert_int_equal(st_write(f, 1, 0, 10), 0);
    zc_staged_pause(f, zc_now_ns(), st_answered, &a);
    assert_int_equal(st_wait(&a), 0);
    st_fail(w->store, ZC_OP_PUT, 1, -EACCES, false);
    zc_staged_send(f, &to, NULL, st_answered, &b);
    assert_int_equal(st_wait(&b), -EACCES);
    assert_int_equal(zc_staged_resume(f, NULL, NULL), 0);
    st_put(w->store, "log", 2, 20, &attr, version);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -ESTALE);
    assert_true(st_has(w->store, "log", 2, 0, 20));
    st_leave(f);
}

static void test_pauses_and_commits_wait_for_each_other(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "old");
    struct st_answer commit = ST_ANSWER, first = ST_ANSWER, second = ST_ANSWER, late = ST_ANSWER;
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    st_hold(w->store, true);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &commit);
    zc_staged_pause(f, zc_now_ns(), st_answered, &first);
    zc_staged_pause(f, zc_now_ns(), st_answered, &second);
    assert_false(st_is_answered(&first));
    st_hold(w->store, false);
    assert_int_equal(st_wait(&commit), 0);
    assert_int_equal(st_wait(&first), 0);
    assert_int_equal(st_write(f, 1, 1000, 1000), 0);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &late);
    usleep(20000);
    assert_false(st_is_answered(&second) || st_is_answered(&late));
    struct zc_attr attr = {.size = 1000, .version = "renamed"};
    assert_int_equal(zc_staged_resume(f, "new", &attr), 0);
    assert_int_equal(st_wait(&second), 0);
    assert_false(st_is_answered(&late));
    assert_int_equal(zc_staged_resume(f, NULL, NULL), 0);
    assert_int_equal(st_wait(&late), 0);
    assert_int_equal(st_size(w->store, "new"), 2000);
    /* renaming it in the store is the caller's job */
    assert_int_equal(st_size(w->store, "old"), 1000);
    zc_staged_close(f);
    ST_UNTIL(w->settled == 1);
    struct st_answer stale = ST_ANSWER;
    zc_staged_pause(f, zc_now_ns(), st_answered, &stale);
    assert_int_equal(st_wait(&stale), -ESTALE);
    zc_staged_unref(f);
}

static void test_a_discarded_file_stays_writable_and_is_never_stored(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "gone");
    struct st_answer a = ST_ANSWER;
    for (size_t at = 0; at < 5 * ST_PART; at += ST_PART)
        assert_int_equal(st_write(f, 1, at, ST_PART), 0);
    st_hold(w->store, true);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &a);
    zc_staged_discard(f);
    st_hold(w->store, false);
    assert_int_equal(st_wait(&a), 0);
    assert_int_equal(files_left(w), 0);
    assert_int_equal(st_write(f, 1, 0, 10), 0); /* open handles keep working */
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_int_equal(files_left(w), 0);
    st_leave(f);
    ST_UNTIL(st_uploads(w->store) == 0);
    assert_int_equal(st_size(w->store, "gone"), -1);
    assert_int_equal(w->settled, 0);
    ST_UNTIL(ct_stats(w->cache).used_bytes == 0);
}

/* ------------------------------------------------------------------ modifying a stored file */

static void test_a_filled_file_is_uploaded_only_after_a_modification(void **state)
{
    struct st_world *w = *state;
    const size_t size = 3 * CT_CHUNK + 99;
    uint8_t *bytes = malloc(size);
    char version[40];
    struct zc_staged *f = st_new(w, "v");
    struct zc_object *o;
    struct st_answer a = ST_ANSWER;
    assert_int_equal(st_write(f, 1, 0, size), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    ct_fill(1, 0, bytes, size);
    zc_digest_hex(version, zc_digest_of(1, bytes, size));
    assert_int_equal(zc_object_open(w->fetch, w->fetch_src, "v", version, size, &o), 0);
    const struct zc_attr attr = {.size = size, .mtime_ns = 77, .version = version};
    f = st_new(w, "v");
    zc_staged_fill(f, o, &attr, st_answered, &a);
    assert_int_equal(st_wait(&a), 0);
    zc_object_close(o);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    /* the unmodified file was not uploaded again */
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 1);
    assert_int_equal(pread(zc_staged_fd(f), bytes, size, 0), size);
    assert_int_equal(st_write(f, 2, 5, 10), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w->store, "v", 1, 0, 5) && st_has(w->store, "v", 2, 5, 10));
    assert_true(st_has(w->store, "v", 1, 15, size - 15));
    st_leave(f);
    ST_UNTIL(w->settled == 2);
    free(bytes);
}

/* ------------------------------------------------------------------ space */

static void test_a_write_to_a_full_cache_evicts_waits_or_fails(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/small", old->dir);
    st_open(&w, dir, 40 * CT_CHUNK, false);
    w.store->be.traits.put_size_max =
        UINT64_MAX; /* no multipart uploads, so no span can be evicted */
    for (unsigned n = 0; n < 30; n++)
        assert_int_equal(ct_put_all(w.cache, n, CT_CHUNK), 0);
    struct zc_staged *f = st_new(&w, "a"), *g = st_new(&w, "b");
    struct st_answer a = ST_ANSWER;
    assert_int_equal(zc_staged_reserve(f, 100 * CT_CHUNK), -EFBIG);
    assert_int_equal(st_write(f, 1, 0, 30 * CT_CHUNK), 0); /* evicts cached objects */
    assert_true(ct_stats(w.cache).evictions >= 20);
    /* no upload is going to free space */
    assert_int_equal(zc_staged_reserve(g, 20 * CT_CHUNK), -ENOSPC);
    /* The write to g waits until f has been uploaded. */
    st_hold(w.store, true);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &a);
    zc_staged_close(f);
    st_hold(w.store, false);
    assert_int_equal(st_write(g, 2, 0, 20 * CT_CHUNK), 0);
    assert_int_equal(st_wait(&a), 0);
    zc_staged_unref(f);
    assert_true(ct_stats(w.cache).used_bytes <= 40 * CT_CHUNK);
    st_leave(g);
    zc_stage_drain(w.stage);
    assert_true(st_has(w.store, "b", 2, 0, 20 * CT_CHUNK));
    st_close(&w);
}

/* The last close releases surplus space while another thread may already promote the file. */
static void test_releasing_surplus_space_during_promotion_keeps_the_accounting(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "x");
    assert_int_equal(st_write(f, 1, 0, 100000), 0);
    zc_staged_close(f);
    while (!w->settled)
        space_release_surplus(f);
    zc_staged_unref(f);
    assert_in_range(ct_stats(w->cache).used_bytes, 100000, 110000);
}

/* ------------------------------------------------------------------ crash recovery */

static int count_one(void *user, const struct zc_staged_info *i)
{
    struct zc_staged_info *last = user;
    last->size += 1;
    last->inherited = i->inherited;
    last->writing = i->writing;
    free((char *)last->id);
    last->id = strdup(i->id);
    assert_true(access(i->file, F_OK) == 0 && i->since_ns > 0);
    return 0;
}

/* Pins the text format of a recovery record, which other releases must be able to read. */
static void test_a_recovery_record_matches_its_golden_text(void **state)
{
    static const char text[] =
        "zcache-staged 1\nsource s3://b\npath a%20b\nmode 0\nuid 2\ngid 3\nmtime_ns -4\n"
        "exclusive 1\nsafe 1\nbase \nsince_ns 5\nupload u\nupload_path p\nerror e\naway -s\n"
        "span 6\nversion v\nversion_size 7\nend\n";
    const struct stage_record r = {.source = "s3://b",
                                   .path = "a b",
                                   .set = {.mode_set = true,
                                           .uid_set = true,
                                           .gid_set = true,
                                           .mtime_set = true,
                                           .uid = 2,
                                           .gid = 3,
                                           .mtime_ns = -4},
                                   .exclusive = true,
                                   .safe = true,
                                   .base = "",
                                   .since_ns = 5,
                                   .upload = "u",
                                   .upload_path = "p",
                                   .error = "e",
                                   .away = "-s",
                                   .span = 6,
                                   .version = "v",
                                   .version_size = 7};
    struct stage_record read;
    zc_autobuf struct zc_buf first = {0}, second = {0};
    assert_int_equal(stage_record_encode(&r, &first), 0);
    assert_string_equal(first.p, text);
    assert_int_equal(stage_record_decode(text, strlen(text), &read), 0);
    assert_int_equal(stage_record_encode(&read, &second), 0);
    assert_string_equal(second.p, text);
    stage_record_free(&read);
}

static void test_recovery_quarantines_unconfirmed_files_until_a_retry(void **state)
{
    struct st_world *old = *state, w;
    struct zc_staged_info info = {0};
    char dir[300], strange[400];
    snprintf(dir, sizeof(dir), "%s/left", old->dir);
    st_open(&w, dir, 0, false);
    struct zc_staged *f = st_new(&w, "x"), *g = st_new(&w, "y");
    st_fail(w.store, ZC_OP_PUT, 1000, -EACCES, false);
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_write(g, 2, 0, 2000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    st_leave(f);
    st_leave(g);
    zc_stage_drain(w.stage);
    st_close(&w);

    st_open(&w, dir, 0, false);
    snprintf(strange, sizeof(strange), "%s/staged/0123456789ab.rec", dir);
    zc_stage_drain(w.stage); /* leaves the files of a source that is not mounted */
    assert_int_equal(st_recover(&w), 2);
    assert_int_equal(zc_stage_each(w.stage, count_one, &info), 0);
    assert_true(info.size == 2 && info.inherited && !info.writing);
    assert_int_equal(st_ops(w.store, ZC_OP_PUT), 0);
    struct st_answer a = ST_ANSWER;
    assert_int_equal(zc_stage_retry(w.stage, "none", st_answered, &a), -ENOENT);
    assert_int_equal(zc_stage_retry(w.stage, info.id, st_answered, &a), 0);
    assert_int_equal(st_wait(&a), 0);
    assert_true(st_size(w.store, "x") == 1000 || st_size(w.store, "y") == 2000);
    free((char *)info.id);
    st_close(&w);

    /* The other file stays quarantined, even with write-back. A record in an unknown format is
     * kept. */
    FILE *rec = fopen(strange, "w");
    fprintf(rec, "zcache-staged 2\nend\n");
    fclose(rec);
    strcpy(strstr(strange, ".rec"), ".data");
    fclose(fopen(strange, "w"));
    st_open(&w, dir, 0, true);
    assert_int_equal(st_recover(&w), 1);
    zc_stage_drain(w.stage);
    assert_int_equal(st_ops(w.store, ZC_OP_PUT), 0);
    info = (struct zc_staged_info){0};
    assert_int_equal(zc_stage_each(w.stage, count_one, &info), 0);
    struct st_answer b = ST_ANSWER;
    assert_int_equal(zc_stage_retry(w.stage, info.id, st_answered, &b), 0);
    assert_int_equal(st_wait(&b), 0);
    free((char *)info.id);
    assert_true(st_has(w.store, "x", 1, 0, 1000) && st_has(w.store, "y", 2, 0, 2000));
    ST_UNTIL(files_left(&w) == 2);
    unlink(strange);
    st_close(&w);
    snprintf(strange, sizeof(strange), "%s/staged", dir);
    assert_int_equal(ct_count(strange), 1);
    st_open(&w, dir, 0, false); /* a record without a staging file is removed */
    st_close(&w);
    assert_int_equal(access(strange, F_OK), -1);
}

/* A file that an earlier mount left must not replace one that another node has written since. */
static void test_recovery_does_not_replace_a_newer_remote_file(void **state)
{
    struct st_world *old = *state, w;
    struct zc_staged_info info = {0};
    struct st_answer a = ST_ANSWER;
    char dir[300], file[400];
    snprintf(dir, sizeof(dir), "%s/old", old->dir);
    st_open(&w, dir, 0, false);
    struct zc_staged *f = st_new(&w, "x");
    st_fail(w.store, ZC_OP_PUT, 1000, -EACCES, false);
    assert_int_equal(st_write(f, 1, 0, 10), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    st_leave(f);
    st_close(&w);

    snprintf(file, sizeof(file), "%s/store/file-x", dir);
    FILE *out = fopen(file, "w");
    fclose(out);
    const struct timespec later[2] = {{.tv_sec = time(NULL) + 100}, {.tv_sec = time(NULL) + 100}};
    assert_int_equal(utimensat(AT_FDCWD, file, later, 0), 0);
    st_open(&w, dir, 0, true);
    st_recover(&w);
    zc_stage_drain(w.stage);
    assert_int_equal(st_ops(w.store, ZC_OP_PUT), 0);
    assert_int_equal(zc_stage_each(w.stage, count_one, &info), 0);
    assert_int_equal(info.size, 1); /* quarantined, so the operator can still upload it */
    assert_int_equal(zc_stage_retry(w.stage, info.id, st_answered, &a), 0);
    assert_int_equal(st_wait(&a), 0);
    assert_true(st_has(w.store, "x", 1, 0, 10));
    free((char *)info.id);
    st_close(&w);
}

/* The store has a file with the same size and a later time. Only its bytes show whether the crashed
 * mount uploaded it. */
static void test_recovery_recognizes_its_own_upload_by_the_bytes(void **state)
{
    struct st_world *old = *state, w;
    struct zc_attr attr;
    struct zc_stage_stats stats;
    char dir[300], version[40];
    for (unsigned others = 0; others < 2; others++) {
        snprintf(dir, sizeof(dir), "%s/sent%u", old->dir, others);
        st_open(&w, dir, 0, true);
        struct zc_staged *f = st_new(&w, "x");
        st_fail(w.store, ZC_OP_PUT, 1, -ETIMEDOUT, true);
        assert_int_equal(st_write(f, 1, 0, 30000), 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
        st_await(w.store, ZC_OP_PUT, 1);
        st_leave(f);
        st_close(&w);
        st_open(&w, dir, 0, false);
        if (others)
            st_put(w.store, "x", 2, 30000, &attr, version);
        assert_int_equal(st_recover(&w), 1);
        do {
            usleep(1000);
            zc_stage_get_stats(w.stage, &stats);
        } while (!stats.failed && stats.unsent);
        assert_int_equal(stats.unsent, others); /* quarantined, if the file is another writer's */
        assert_int_equal(st_ops(w.store, ZC_OP_PUT), others); /* an upload that the store refused */
        assert_true(st_has(w.store, "x", others ? 2 : 1, 0, 30000));
        st_close(&w);
    }
}

static void put_text(const char *dir, const char *name, const char *text)
{
    char path[400];
    snprintf(path, sizeof(path), "%s/staged/%s", dir, name);
    FILE *f = fopen(path, "w");
    assert_true(fputs(text, f) >= 0);
    fclose(f);
}

/* Recovery reads the oldest record format: a confirmed file is uploaded, an unconfirmed one
 * quarantined. */
static void test_recovery_reads_the_oldest_record_format(void **state)
{
    struct st_world *old = *state, w;
    struct zc_staged_info info = {0};
    char dir[300], staged[320];
    snprintf(dir, sizeof(dir), "%s/first", old->dir);
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700), 0);
    put_text(dir, "a38c2a435c5d.data", "bytes of x");
    put_text(dir, "a38c2a435c5d.rec",
             "zcache-staged 1\nsource script:\npath x%20.tmp\nmode 420\nsafe 1\n"
             "since_ns 1797837195608722025\nend\n");
    put_text(dir, "37dad01e6894.data", "half");
    put_text(dir, "37dad01e6894.rec",
             "zcache-staged 1\nsource script:\npath y.tmp\nmode 420\nsince_ns "
             "1797837195646293148\nend\n");
    st_open(&w, dir, 0, false);
    assert_int_equal(st_recover(&w), 2);
    ST_UNTIL(st_size(w.store, "x .tmp") == 10);
    zc_stage_drain(w.stage);
    assert_int_equal(zc_stage_each(w.stage, count_one, &info), 0);
    assert_true(info.size == 1 && st_size(w.store, "y.tmp") < 0);
    free((char *)info.id);
    st_close(&w);
}

/* Recovery reads the legacy "slots" file. The killed daemon was writing "y" and had just uploaded
 * "z"; neither was confirmed. */
static void test_recovery_reads_the_legacy_slots_file(void **state)
{
    struct st_world *old = *state, w;
    struct zc_staged_info info = {0};
    char dir[300], staged[320];
    snprintf(dir, sizeof(dir), "%s/slots", old->dir);
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700), 0);
    static const char *const slots[] = {
        "odd", "\0a38c2a435c5d\n", "a38c2a435c5d\nzcache-staged 1\nsource scr",
        "37dad01e6894\nzcache-staged 1\nsource script:\npath y\nsince_ns 7\nend\n",
        "000000000000\nzcache-staged 1\nsource script:\npath gone\nsince_ns 1\nend\n"};
    put_text(dir, "a38c2a435c5d.data", "bytes of z");
    put_text(dir, "37dad01e6894.data", "half");
    put_text(dir, "slots", "");
    snprintf(staged, sizeof(staged), "%s/staged/slots", dir);
    int fd = open(staged, O_WRONLY);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(slots); i++)
        assert_true(pwrite(fd, slots[i], strlen(slots[i]) + 1, (off_t)i * 1024) > 0);
    close(fd);
    *strrchr(staged, '/') = '\0';
    assert_int_equal(zc_stage_inspect(staged, count_one, &info), 0);
    assert_int_equal(info.size, 1);
    st_open(&w, dir, 0, false);
    assert_int_equal(st_recover(&w), 1);
    zc_stage_drain(w.stage);
    assert_int_equal(st_ops(w.store, ZC_OP_PUT), 0);
    info.size = 0;
    assert_int_equal(zc_stage_each(w.stage, count_one, &info), 0);
    assert_true(info.size == 1 && info.inherited);
    assert_int_equal(zc_stage_drop(w.stage, info.id), 0);
    free((char *)info.id);
    st_close(&w);
    assert_int_equal(access(staged, F_OK), -1);
}

/* If a full disk prevents the migration of legacy records, the next mount still finds their
 * files. */
static void test_legacy_records_survive_a_failed_migration(void **state)
{
    struct st_world *old = *state, w;
    char dir[300], staged[320], obstacle[360];
    snprintf(dir, sizeof(dir), "%s/full", old->dir);
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    snprintf(obstacle, sizeof(obstacle), "%s/37dad01e6894.new", staged);
    assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700) | mkdir(obstacle, 0700), 0);
    put_text(dir, "37dad01e6894.data", "half");
    put_text(dir, "slots",
             "37dad01e6894\nzcache-staged 1\nsource script:\npath y\nsince_ns 1\nend\n");
    st_open(&w, dir, 0, false);
    assert_int_equal(st_recover(&w), 0);
    struct zc_staged *f = st_new(&w, "x"); /* works although the "slots" file remains */
    assert_int_equal(st_write(f, 1, 0, 10) | st_commit(f, ZC_COMMIT_CLOSE), 0);
    st_leave(f);
    zc_stage_drain(w.stage);
    st_close(&w);
    assert_int_equal(rmdir(obstacle), 0);
    st_open(&w, dir, 0, false);
    assert_int_equal(st_recover(&w), 1);
    st_close(&w);
}

/* If a full disk prevents the recovery record of a temporary name, close waits for the store. */
static void test_close_uploads_if_the_record_cannot_be_written(void **state)
{
    struct st_world *w = *state;
    struct zc_staged_info info = {0};
    char obstacle[400];
    struct zc_staged *f = st_new(w, "x.tmp");
    assert_int_equal(zc_stage_each(w->stage, count_one, &info), 0);
    snprintf(obstacle, sizeof(obstacle), "%s/staged/%s.new", w->dir, info.id);
    free((char *)info.id);
    assert_int_equal(mkdir(obstacle, 0700), 0);
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_size(w->store, "x.tmp"), 1000);
    assert_int_equal(rmdir(obstacle), 0);
    st_leave(f);
}

/* Of a confirmed and an unconfirmed file with the same path, the confirmed one is uploaded,
 * whichever is newer. */
static void test_recovery_prefers_a_confirmed_save_to_an_unconfirmed_one(void **state)
{
    static const char *const slots[] = {
        "37dad01e6894\nzcache-staged 1\nsource script:\npath x\nsince_ns 1\nend\n",
        "37dad01e6894\nzcache-staged 1\nsource script:\npath x\nsince_ns "
        "4102444800000000000\nend\n"};
    struct st_world *old = *state, w;
    char dir[300], staged[320];
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(slots); i++) {
        snprintf(dir, sizeof(dir), "%s/place%u", old->dir, i);
        snprintf(staged, sizeof(staged), "%s/staged", dir);
        assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700), 0);
        put_text(dir, "a38c2a435c5d.data", "saved");
        put_text(dir, "a38c2a435c5d.rec",
                 "zcache-staged 1\nsource script:\npath x\nsafe 1\nsince_ns 2\nend\n");
        put_text(dir, "37dad01e6894.data", "half");
        put_text(dir, "slots", slots[i]);
        usleep(20000); /* file timestamps are coarse */
        st_open(&w, dir, 0, false);
        assert_int_equal(st_recover(&w), 2);
        zc_stage_drain(w.stage);
        assert_int_equal(st_size(w.store, "x"), 5);
        st_close(&w);
    }
}

/* A crash left two confirmed saves of one path. Only the newer one is uploaded. */
static void test_recovery_uploads_only_the_newer_of_two_saves(void **state)
{
    struct st_world *old = *state, w;
    const char *record = "zcache-staged 1\nsource script:\npath x\nsafe 1\nsince_ns 2\nend\n";
    char dir[300], staged[320];
    snprintf(dir, sizeof(dir), "%s/twice", old->dir);
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700), 0);
    put_text(dir, "37dad01e6894.data", "old");
    put_text(dir, "37dad01e6894.rec", record);
    usleep(20000); /* file timestamps are coarse */
    put_text(dir, "a38c2a435c5d.data", "newer");
    put_text(dir, "a38c2a435c5d.rec", record);
    usleep(20000);
    st_open(&w, dir, 0, false);
    assert_int_equal(st_recover(&w), 2);
    zc_stage_drain(w.stage);
    assert_int_equal(st_ops(w.store, ZC_OP_PUT), 1);
    assert_int_equal(st_size(w.store, "x"), 5);
    st_close(&w);
}

/* Counts the calls of fsync on directories. */
static atomic_uint folders_synced;

int fsync(int fd)
{
    struct stat st;
    if (fstat(fd, &st) == 0 && S_ISDIR(st.st_mode))
        atomic_fetch_add(&folders_synced, 1);
    return (int)syscall(SYS_fsync, fd);
}

/* The store refuses a confirmed file, and the mount stops. The record must be synced, or the next
 * mount would delete the staging file after a power failure. */
static void test_shutdown_syncs_the_record_of_a_refused_file(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/good", old->dir);
    st_open(&w, dir, 0, false);
    struct zc_staged *f = st_new(&w, "x.tmp");
    st_fail(w.store, ZC_OP_PUT, 1000, -EACCES, false);
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    st_leave(f);
    zc_stage_drain(w.stage);
    unsigned before = atomic_load(&folders_synced);
    st_close(&w);
    assert_true(atomic_load(&folders_synced) > before);
}

/* The daemon is killed after close has returned and before the delayed upload has started. */
static void test_recovery_uploads_a_file_whose_upload_had_not_started(void **state)
{
    struct st_world *old = *state, w;
    char dir[300], command[800];
    struct zc_staged *f = st_new(old, "x.tmp");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    snprintf(dir, sizeof(dir), "%s/killed", old->dir);
    snprintf(command, sizeof(command), "mkdir %s && cp -rp %s/staged %s", dir, old->dir, dir);
    assert_int_equal(system(command), 0); // NOLINT: a command of this test's own
    st_open(&w, dir, 0, false);
    assert_int_equal(st_recover(&w), 1);
    ST_UNTIL(st_size(w.store, "x.tmp") == 1000);
    zc_stage_drain(w.stage);
    st_close(&w);
    st_leave(f);
}

/* The system has rebooted since the record was written, and the staging file was never synced. */
static void test_recovery_after_a_reboot_uploads_only_synced_files(void **state)
{
    static const struct timespec then[2] = {{.tv_sec = 1000000000}, {.tv_sec = 1000000000}};
    struct st_world *old = *state, w;
    char dir[300], staged[320], record[360];
    for (unsigned back = 0; back < 2; back++) {
        snprintf(dir, sizeof(dir), "%s/power%u", old->dir, back);
        snprintf(staged, sizeof(staged), "%s/staged", dir);
        snprintf(record, sizeof(record), "%s/a38c2a435c5d.rec", staged);
        assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700), 0);
        put_text(dir, "a38c2a435c5d.data", "half");
        put_text(dir, "a38c2a435c5d.rec",
                 "zcache-staged 1\nsource script:\npath x\nsafe 1\nsince_ns 1\nend\n");
        assert_int_equal(utimensat(AT_FDCWD, record, then, 0), 0);
        st_open(&w, dir, 0, back);
        assert_int_equal(st_recover(&w), 1);
        if (back) /* write-back syncs the file before close returns */
            ST_UNTIL(st_size(w.store, "x") == 4);
        zc_stage_drain(w.stage);
        assert_int_equal(st_size(w.store, "x"), back ? 4 : -1);
        st_close(&w);
    }
}

static int move_goes_on(void *user, const char *from, const char *to, const char *mark)
{
    assert_int_equal(strlen(mark), ZC_MARK_BYTES - 1);
    assert_string_equal(from, "d");
    assert_string_equal(to, "e");
    return *(int *)user;
}

/* A mount stops while the store renames the directory of a confirmed file. The next mount resumes
 * the rename, and the file moves along. If that fails, the mount after it tries again. */
static void test_a_recovered_file_follows_a_resumed_directory_rename(void **state)
{
    struct st_world *old = *state, w;
    char dir[300], staged[320];
    snprintf(dir, sizeof(dir), "%s/rename", old->dir);
    st_open(&w, dir, 0, true);
    struct zc_staged *f = st_new(&w, "d/x.tmp");
    st_fail(w.store, ZC_OP_PUT, 1000, -EACCES, false);
    assert_int_equal(st_write(f, 1, 0, 1000) | st_commit(f, ZC_COMMIT_CLOSE), 0);
    struct stage_move *m = zc_stage_move_begin(w.stage, &w.src, "d", "e");
    assert_non_null(m);
    zc_stage_move_end(w.stage, m, false);
    st_leave(f);
    st_close(&w);
    for (int result = -EACCES; result <= 0; result -= result ? result : -1) {
        st_open(&w, dir, 0, false);
        zc_stage_resume_moves(w.stage, &w.src, move_goes_on, &result);
        if (result == 0)
            assert_int_equal(st_recover(&w), 1);
        ST_UNTIL(result || st_size(w.store, "e/x.tmp") == 1000);
        zc_stage_drain(w.stage);
        st_close(&w);
    }
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    assert_int_equal(access(staged, F_OK), -1); /* the empty staging directory was removed */
}

static void enter_again(void *user, struct zc_staged *f, const char *path)
{
    assert_string_equal(path, "x.tmp");
}

/* A source is removed while its store refuses a confirmed file. The file is uploaded when the
 * source returns. */
static void test_a_refused_file_is_uploaded_when_its_source_is_added_again(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "x.tmp");
    assert_int_equal(st_write(f, 1, 0, 10), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(zc_stage_drain_source(w->stage, &w->src), -EBUSY);
    st_leave(f);
    st_fail(w->store, ZC_OP_PUT, 1000, -EACCES, false);
    assert_int_equal(zc_stage_drain_source(w->stage, &w->src), 0);
    zc_stage_detach_source(w->stage, &w->src);
    assert_int_equal(w->dropped, 1); /* the file has lost its name */
    st_fail(w->store, ZC_OP_PUT, 0, 0, false);
    assert_int_equal(zc_stage_recover(w->stage, &w->src, enter_again, w), 1);
    ST_UNTIL(w->settled == 1);
    assert_true(st_has(w->store, "x.tmp", 1, 0, 10));
}

static void test_a_file_can_be_dropped_only_after_its_close(void **state)
{
    struct st_world *w = *state;
    struct zc_staged_info info = {0};
    struct zc_staged *f = st_new(w, "x");
    st_fail(w->store, ZC_OP_PUT, 1000, -EACCES, false);
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    assert_int_equal(zc_stage_each(w->stage, count_one, &info), 0);
    assert_int_equal(zc_stage_drop(w->stage, info.id), -EBUSY);
    zc_staged_close(f);
    assert_int_equal(zc_stage_drop(w->stage, info.id), 0);
    assert_int_equal(zc_stage_drop(w->stage, info.id), -ENOENT);
    ST_UNTIL(w->dropped == 1); /* the thread that handled the last response may report this late */
    assert_int_equal(w->settled, 0);
    zc_staged_unref(f);
    assert_int_equal(files_left(w), 0);
    free((char *)info.id);
}

/* The response to an upload is lost. The staged file must know that the store may have its
 * version. */
static void test_a_lost_response_leaves_the_upload_in_doubt_until_a_retry(void **state)
{
    struct st_world *old = *state, w;
    char dir[300], file[400];
    const struct timespec later[2] = {{.tv_sec = time(NULL) + 100}, {.tv_sec = time(NULL) + 100}};
    for (unsigned back = 0; back < 2; back++) {
        snprintf(dir, sizeof(dir), "%s/lost%u", old->dir, back);
        st_open(&w, dir, 0, back);
        w.store->strict = back;
        struct zc_staged *f = st_new(&w, "x");
        assert_int_equal(st_write(f, 1, 0, 1000), 0);
        assert_false(zc_staged_status(f).doubt[0]);
        /* a failed precondition leaves no doubt: the store's file is another machine's */
        if (!back) {
            struct zc_staged *other = st_new(&w, "y");
            assert_int_equal(st_write(other, 1, 0, 1000), 0);
            st_fail(w.store, ZC_OP_PUT, 1, -EEXIST, true);
            assert_int_equal(st_commit(other, ZC_COMMIT_CLOSE), -ESTALE);
            assert_false(zc_staged_status(other).doubt[0]);
            /* the file is quarantined */
            assert_int_equal(st_commit(other, ZC_COMMIT_CLOSE), -ESTALE);
            zc_staged_discard(other);
            st_leave(other);
        }
        st_fail(w.store, ZC_OP_PUT, 1, -ETIMEDOUT, true);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), back ? 0 : -ETIMEDOUT);
        ST_UNTIL(zc_staged_status(f).doubt[0]);
        assert_false(zc_staged_status(f).in_store);
        assert_int_equal(strlen(zc_staged_status(f).doubt), ZC_MARK_TOKEN + 1);
        snprintf(file, sizeof(file), "%s/store/file-x", dir);
        /* as if the upload had taken that long */
        assert_int_equal(utimensat(AT_FDCWD, file, later, 0), 0);
        zc_stage_drain(w.stage);
        assert_true(zc_staged_status(f).in_store && !zc_staged_status(f).doubt[0]);
        st_leave(f);
        st_close(&w);
    }
}

static void test_close_with_write_back_does_not_wait_for_the_store(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/back", old->dir);
    st_open(&w, dir, 0, true);
    struct zc_staged *f = st_new(&w, "x");
    struct st_answer now = ST_ANSWER;
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    st_hold(w.store, true);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    zc_staged_commit(f, ZC_COMMIT_NOW, st_answered, &now);
    usleep(10000);
    assert_false(st_is_answered(&now));
    st_leave(f);
    st_hold(w.store, false);
    assert_int_equal(st_wait(&now), 0);
    zc_stage_drain(w.stage);
    assert_int_equal(st_size(w.store, "x"), 1000);
    st_close(&w);
}

/* After an upload whose response was lost, the file is overwritten with as many new bytes. These
 * must be uploaded. */
static void test_an_overwrite_after_a_lost_response_is_uploaded(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "x");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    st_fail(w->store, ZC_OP_PUT, 1, -ETIMEDOUT, true);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -ETIMEDOUT);
    assert_int_equal(st_write(f, 2, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_true(st_has(w->store, "x", 2, 0, 1000));
    st_leave(f);
}

/* ------------------------------------------------------------------ concurrency and appends */

struct mess {
    struct st_world *w;
    unsigned seed;
};

/* A thread that applies random operations to its own files. The store must end up with the staging
 * file's bytes. */
static void *mess_main(void *arg)
{
    struct mess *m = arg;
    char path[30];
    for (unsigned round = 0; round < 6; round++) {
        snprintf(path, sizeof(path), "m%u-%u", m->seed % 100, round);
        struct zc_staged *f = st_new(m->w, path);
        for (unsigned i = 0; i < 60; i++) {
            uint64_t off = (uint64_t)rand_r(&m->seed) % (4 * ST_PART);
            size_t len = 1 + (size_t)rand_r(&m->seed) % ST_PART;
            switch (rand_r(&m->seed) % 8) {
            case 0:
                st_commit(f, ZC_COMMIT_NOW);
                break;
            case 1:
                assert_int_equal(zc_staged_resize(f, off), 0);
                break;
            case 2: {
                struct st_answer a = ST_ANSWER;
                zc_staged_pause(f, zc_now_ns(), st_answered, &a);
                assert_int_equal(st_wait(&a), 0);
                assert_int_equal(zc_staged_resume(f, NULL, NULL), 0);
                break;
            }
            case 3:
                zc_staged_close(f);
                if (!zc_staged_open(f)) {
                    zc_staged_unref(f);
                    f = st_new(m->w, path);
                }
                break;
            default:
                assert_int_equal(st_write(f, m->seed, off, len), 0);
            }
        }
        while (st_commit(f, ZC_COMMIT_NOW) < 0)
            continue;
        uint64_t size;
        int64_t mtime;
        zc_staged_attr(f, &size, &mtime);
        assert_int_equal(st_size(m->w->store, path), size);
        char file[400], *want = malloc(size + 1), *is = malloc(size + 1);
        snprintf(file, sizeof(file), "%s/file-%s", m->w->store->dir, path);
        FILE *in = fopen(file, "r");
        assert_int_equal(fread(is, 1, size, in), size);
        fclose(in);
        assert_int_equal(pread(zc_staged_fd(f), want, size, 0), size);
        assert_memory_equal(want, is, size);
        free(want);
        free(is);
        st_leave(f);
    }
    return NULL;
}

static void test_random_concurrent_writes_reach_the_store_despite_faults(void **state)
{
    struct st_world *w = *state;
    struct mess m[4];
    pthread_t threads[4];
    for (unsigned i = 0; i < 4; i++) {
        m[i] = (struct mess){.w = w, .seed = i + 1};
        pthread_create(&threads[i], NULL, mess_main, &m[i]);
    }
    for (unsigned i = 0; i < 200; i++) {
        st_fail(w->store, (enum zc_op)(ZC_OP_PUT + i % 5), 1, -ETIMEDOUT, i % 2);
        usleep(1000);
    }
    st_fail(w->store, ZC_OP_PUT, 0, 0, false);
    for (unsigned i = 0; i < 4; i++)
        pthread_join(threads[i], NULL);
    zc_stage_drain(w->stage);
    ST_UNTIL(files_left(w) == 0);
    struct zc_stage_stats st;
    zc_stage_get_stats(w->stage, &st);
    assert_true(st.unsent == 0 && st.writing == 0);
    assert_true(ct_stats(w->cache).used_bytes <= ct_stats(w->cache).capacity_bytes);
}

/* A store that supports APPEND gets only the new bytes, unless earlier bytes have changed too. */
static void test_an_append_uploads_only_new_bytes_unless_earlier_ones_changed(void **state)
{
    struct st_world *w = *state;
    struct zc_attr attr;
    char version[40];
    w->store->be.traits.appends = true;
    struct zc_staged *f = st_new(w, "log");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    for (unsigned i = 1; i <= 3; i++) {
        assert_int_equal(st_write(f, 1, i * 1000, 500), 0);
        assert_int_equal(st_write(f, 1, i * 1000 + 500, 500), 0);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
        assert_true(st_has(w->store, "log", 1, 0, (i + 1) * 1000));
        assert_int_equal(st_ops(w->store, ZC_OP_APPEND), i);
    }
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 1);

    assert_int_equal(st_write(f, 1, 3999, 2), 0); /* overwrites the last byte */
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(zc_staged_resize(f, 3000), 0);
    assert_int_equal(st_write(f, 1, 3000, 3000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_ops(w->store, ZC_OP_APPEND), 3);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 3);

    /* Another writer has replaced the file, and the last close wins. */
    st_put(w->store, "log", 2, 7000, &attr, version);
    assert_int_equal(st_write(f, 1, 6000, 500), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_ops(w->store, ZC_OP_APPEND), 4);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 4);
    assert_true(st_has(w->store, "log", 1, 0, 6500) && st_size(w->store, "log") == 6500);

    /* After a failed commit the next one can still append. */
    st_fail(w->store, ZC_OP_APPEND, 1, -EACCES, false);
    assert_int_equal(st_write(f, 1, 6500, 100), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), -EACCES);
    assert_int_equal(st_write(f, 1, 6600, 100), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 4);
    assert_true(st_has(w->store, "log", 1, 0, 6700));

    /* After a truncation during an append, the next commit uploads the whole file. */
    struct st_answer a = ST_ANSWER;
    assert_int_equal(st_write(f, 1, 6700, 1000), 0);
    st_hold(w->store, true);
    zc_staged_commit(f, ZC_COMMIT_CLOSE, st_answered, &a);
    st_await_held(w->store);
    st_hold(w->store, false);
    assert_int_equal(zc_staged_resize(f, 7000), 0);
    assert_int_equal(st_wait(&a), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 5);
    assert_true(st_has(w->store, "log", 1, 0, 7000) && st_size(w->store, "log") == 7000);
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    assert_true(is_cached(w, "log", 1, 7000));
}

/* After a crash the store has another version than the base. Its size and time decide nothing. */
static void test_recovery_replaces_a_changed_version_only_if_it_wrote_it(void **state)
{
    static const struct {
        const char *what;
        unsigned pattern; /* of the store's file; the staged file has 1000 bytes of pattern 1 */
        size_t size;
        bool appended, fingerprint; /* what the store reports for that file */
        bool ours;
    } cases[] = {
        {"same bytes", 1, 1000, .ours = true},
        {"same size", 2, 1000},
        {"shorter", 2, 500},
        {"empty", 2, 0},
        {"a prefix in another inode", 1, 500},
        {"longer, with the same start", 1, 1500},
        {"an append that was cut off", 1, 500, .appended = true, .ours = true},
        {"another writer's append", 2, 500, .appended = true},
        {"our append and another writer's", 1, 1500, .appended = true},
        {"an earlier save", 2, 700, .fingerprint = true, .ours = true},
    };
    struct st_world *old = *state, w;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_attr attr;
        struct zc_stage_stats stats;
        char dir[300], staged[320], version[40], record[300];
        uint8_t bytes[1000];
        print_message("%s\n", cases[i].what);
        snprintf(dir, sizeof(dir), "%s/reconcile%u", old->dir, i);
        snprintf(staged, sizeof(staged), "%s/staged", dir);
        assert_int_equal(mkdir(dir, 0700) | mkdir(staged, 0700), 0);
        snprintf(record, sizeof(record),
                 "zcache-staged 1\nsource script:\npath x\nsafe 1\nsynced 1\nbase old\n"
                 "since_ns 1\nfingerprint %s\nend\n",
                 cases[i].fingerprint ? "1:2:3" : "4:5:6");
        put_text(dir, "a38c2a435c5d.rec", record);
        strcat(staged, "/a38c2a435c5d.data");
        ct_fill(1, 0, bytes, sizeof(bytes));
        zc_autoclose int fd = open(staged, O_WRONLY | O_CREAT, 0600);
        assert_int_equal(write(fd, bytes, sizeof(bytes)), sizeof(bytes));

        st_open(&w, dir, 0, true);
        w.store->strict = true;
        w.store->appended = cases[i].appended;
        w.store->fingerprint = "1:2:3";
        st_put(w.store, "x", cases[i].pattern, cases[i].size, &attr, version);
        assert_int_equal(st_recover(&w), 1);
        zc_stage_drain(w.stage);
        zc_stage_get_stats(w.stage, &stats);
        assert_int_equal(stats.unsent, !cases[i].ours);
        size_t size = cases[i].ours ? sizeof(bytes) : cases[i].size;
        assert_int_equal(st_size(w.store, "x"), size);
        assert_true(st_has(w.store, "x", cases[i].ours ? 1 : cases[i].pattern, 0, size));
        if (!cases[i].ours) {
            assert_false(zc_cache_has(w.cache, zc_fetch_objid(w.fetch_src, "x", version, size)));
            assert_int_equal(access(staged, F_OK), 0);
        }
        st_close(&w);
    }
}

/* For a file that is modified in place, an own append with a lost response is no conflict, but
 * another writer's change is. */
static void test_an_append_with_a_lost_response_is_not_a_conflict(void **state)
{
    struct st_world *w = *state;
    struct zc_attr attr;
    struct zc_object *o;
    char version[40];
    w->store->be.traits.appends = w->store->strict = true;
    for (unsigned others = 0; others < 2; others++) {
        const char *path = others ? "theirs" : "ours";
        size_t size = others ? 1200 : 1500;
        struct st_answer a = ST_ANSWER;
        st_put(w->store, path, 1, 1000, &attr, version);
        assert_int_equal(zc_object_open(w->fetch, w->fetch_src, path, version, 1000, &o), 0);
        struct zc_staged *f = st_new(w, path);
        zc_staged_fill(f, o, &attr, st_answered, &a);
        assert_int_equal(st_wait(&a), 0);
        zc_object_close(o);
        assert_int_equal(st_write(f, 1, 1000, 500), 0);
        if (others)
            st_put(w->store, path, 2, 1200, &attr, version);
        else
            st_fail(w->store, ZC_OP_APPEND, 1, -ESTALE, true);
        assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), others ? -ESTALE : 0);
        assert_int_equal(st_size(w->store, path), size);
        assert_true(st_has(w->store, path, 1 + others, 0, size));
        zc_staged_discard(f);
        st_leave(f);
    }
}

/* With write-back, a new file must not be quarantined because of its own append with a lost
 * response. */
static void test_a_write_back_append_with_a_lost_response_is_not_quarantined(void **state)
{
    struct st_world *old = *state, w;
    char dir[300];
    snprintf(dir, sizeof(dir), "%s/back", old->dir);
    st_open(&w, dir, 0, true);
    w.store->be.traits.appends = w.store->strict = true;
    struct zc_staged *f = st_new(&w, "log");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_int_equal(st_write(f, 1, 1000, 500), 0);
    st_fail(w.store, ZC_OP_APPEND, 1, -ESTALE, true);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    st_leave(f);
    zc_stage_drain(w.stage);
    assert_true(st_has(w.store, "log", 1, 0, 1500));
    st_close(&w);
}

/* If the store refuses a multipart upload for a file, the file is sent in a single PUT. */
static void test_a_refused_multipart_upload_falls_back_to_one_put(void **state)
{
    struct st_world *w = *state;
    st_fail(w->store, ZC_OP_BEGIN, 1, -ENOTSUP, false);
    struct zc_staged *f = st_new(w, "x");
    assert_int_equal(st_write(f, 1, 0, ST_PUT + 1), 0);
    assert_int_equal(st_commit(f, ZC_COMMIT_CLOSE), 0);
    assert_int_equal(st_ops(w->store, ZC_OP_PUT), 1);
    assert_true(st_has(w->store, "x", 1, 0, ST_PUT + 1));
    st_leave(f);
    ST_UNTIL(w->settled == 1);
    ST_UNTIL(st_uploads(w->store) == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ST_TEST(test_a_small_file_is_uploaded_once_and_then_cached),
        ST_TEST(test_only_sequential_writes_send_a_checksum),
        ST_TEST(test_the_last_close_uploads_an_empty_file),
        ST_TEST(test_full_parts_are_uploaded_before_the_commit),
        ST_TEST(test_too_many_parts_restart_the_upload_with_larger_parts),
        ST_TEST(test_a_truncation_waits_for_a_running_commit),

        ST_TEST(test_an_append_during_a_commit_is_uploaded_by_the_next),
        ST_TEST(test_an_overwrite_waits_for_a_running_commit),
        ST_TEST(test_a_temporary_file_is_uploaded_under_its_final_name),
        ST_TEST(test_a_failed_commit_fails_all_waiters_and_the_next_retries),

        ST_TEST(test_closes_of_a_reopened_event_log_do_not_wait_for_the_store),
        ST_TEST(test_a_large_file_without_a_final_name_is_uploaded_at_close),
        ST_TEST(test_an_expired_multipart_upload_is_restarted),
        ST_TEST(test_only_the_first_commit_of_an_exclusive_create_can_give_eexist),
        ST_TEST(test_a_refused_rename_keeps_the_precondition_of_the_old_name),
        ST_TEST(test_pauses_and_commits_wait_for_each_other),
        ST_TEST(test_a_discarded_file_stays_writable_and_is_never_stored),
        ST_TEST(test_a_filled_file_is_uploaded_only_after_a_modification),
        ST_TEST(test_a_write_to_a_full_cache_evicts_waits_or_fails),
        ST_TEST(test_releasing_surplus_space_during_promotion_keeps_the_accounting),
        cmocka_unit_test(test_a_recovery_record_matches_its_golden_text),
        ST_TEST(test_recovery_quarantines_unconfirmed_files_until_a_retry),
        ST_TEST(test_a_refused_file_is_uploaded_when_its_source_is_added_again),
        ST_TEST(test_a_file_can_be_dropped_only_after_its_close),
        ST_TEST(test_a_lost_response_leaves_the_upload_in_doubt_until_a_retry),
        ST_TEST(test_an_overwrite_after_a_lost_response_is_uploaded),
        ST_TEST(test_close_with_write_back_does_not_wait_for_the_store),
        ST_TEST(test_random_concurrent_writes_reach_the_store_despite_faults),
        ST_TEST(test_recovery_recognizes_its_own_upload_by_the_bytes),
        ST_TEST(test_recovery_replaces_a_changed_version_only_if_it_wrote_it),
        ST_TEST(test_recovery_reads_the_oldest_record_format),
        ST_TEST(test_recovery_reads_the_legacy_slots_file),
        ST_TEST(test_legacy_records_survive_a_failed_migration),
        ST_TEST(test_close_uploads_if_the_record_cannot_be_written),
        ST_TEST(test_recovery_prefers_a_confirmed_save_to_an_unconfirmed_one),
        ST_TEST(test_recovery_uploads_only_the_newer_of_two_saves),
        ST_TEST(test_recovery_uploads_a_file_whose_upload_had_not_started),
        ST_TEST(test_shutdown_syncs_the_record_of_a_refused_file),
        ST_TEST(test_recovery_after_a_reboot_uploads_only_synced_files),
        ST_TEST(test_a_recovered_file_follows_a_resumed_directory_rename),
        ST_TEST(test_recovery_does_not_replace_a_newer_remote_file),
        ST_TEST(test_a_commit_keeps_the_mtime),
        ST_TEST(test_an_append_uploads_only_new_bytes_unless_earlier_ones_changed),
        ST_TEST(test_an_append_with_a_lost_response_is_not_a_conflict),
        ST_TEST(test_a_write_back_append_with_a_lost_response_is_not_quarantined),
        ST_TEST(test_a_refused_multipart_upload_falls_back_to_one_put),
    };
    zc_log_set_level(ZC_LOG_ERR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
