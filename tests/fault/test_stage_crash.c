/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash tests of the staging module. A process that writes files is killed before a disk operation,
 * a different one in each round. The next mount must find all confirmed bytes, in the store or in
 * the staging directory, and must not replace a stored version by an older one.
 *
 * Then each of these operations fails once instead. A commit may report the error, but must never
 * succeed unless the store has the bytes.
 *
 * The linker redirects the system calls to this file (--wrap).
 */
#include "../unit/support/stagetest.h"
#include "../unit/support/unit.h"
#include "base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/wait.h>

static _Atomic long countdown = -1; /* operations left until the fault; negative: no fault */
static _Atomic bool only_fail;      /* the operation fails instead of killing the process */

static bool step_fails(void)
{
    if (atomic_load(&countdown) < 0 || atomic_fetch_sub(&countdown, 1) != 0)
        return false;
    if (!only_fail) {
        kill(getpid(), SIGKILL);
        pause();
    }
    errno = EIO;
    return true;
}

#define WRAP(ret, name, params, args)                                                              \
    ret __real_##name params;                                                                      \
    ret __wrap_##name params;                                                                      \
    ret __wrap_##name params                                                                       \
    {                                                                                              \
        return step_fails() ? -1 : __real_##name args;                                             \
    }
WRAP(int, openat64, (int d, const char *p, int f, mode_t m), (d, p, f, m))
WRAP(int, unlinkat, (int d, const char *p, int f), (d, p, f))
WRAP(int, renameat, (int d, const char *p, int e, const char *q), (d, p, e, q))
WRAP(int, rename, (const char *p, const char *q), (p, q))
WRAP(ssize_t, write, (int fd, const void *p, size_t n), (fd, p, n))
WRAP(ssize_t, pwrite64, (int fd, const void *p, size_t n, off_t o), (fd, p, n, o))
WRAP(int, ftruncate64, (int fd, off_t n), (fd, n))
WRAP(int, fsync, (int fd), (fd))

/* ------------------------------------------------------------------ the writing process */

/* The successive sizes of the file "a". The file "b" has one size, and starts with a temporary
 * name. */
static const size_t a_sizes[] = {0, 1000, 3 * ST_PART, 500};
#define B_SIZE (4 * ST_PART + 1)

struct names {
    char a[20], b[20], b_tmp[20], gone[20];
};

static struct names names_of(unsigned round)
{
    struct names n;
    snprintf(n.a, sizeof(n.a), "%u/a", round);
    snprintf(n.b, sizeof(n.b), "%u/b", round);
    snprintf(n.b_tmp, sizeof(n.b_tmp), "%u/b.tmp", round);
    snprintf(n.gone, sizeof(n.gone), "%u/gone", round);
    return n;
}

/* Tells the parent process that this state of a file has been confirmed. */
static void confirm(int to, char file, unsigned state)
{
    const char message[2] = {file, (char)state};
    if (syscall(SYS_write, to, message, 2) != 2)
        _exit(2);
}

static void must(bool good)
{
    if (!good)
        _exit(3);
}

static void child(const char *dir, unsigned round, long steps, bool write_back, int to)
{
    struct st_world w;
    struct names n = names_of(round);
    struct st_answer paused = ST_ANSWER;
    st_open(&w, dir, 0, write_back);
    countdown = steps;
    struct zc_staged *a = st_new(&w, n.a), *b = st_new(&w, n.b_tmp), *gone = st_new(&w, n.gone);
    for (unsigned i = 1; i < ZC_ARRAY_SIZE(a_sizes); i++) {
        if (i == 3)
            must(zc_staged_resize(a, a_sizes[i]) == 0);
        else
            must(st_write(a, 1, a_sizes[i - 1], a_sizes[i] - a_sizes[i - 1]) == 0);
        must(st_commit(a, i % 2 ? ZC_COMMIT_CLOSE : ZC_COMMIT_SYNC) == 0);
        confirm(to, 'a', i);
    }
    st_leave(a);
    must(st_write(gone, 1, 0, 10) == 0);
    for (size_t at = 0; at < B_SIZE; at += ST_PART)
        must(st_write(b, 2, at, ZC_MIN(ST_PART, B_SIZE - at)) == 0);
    must(st_commit(b, ZC_COMMIT_CLOSE) == 0);
    confirm(to, 'b', 1);
    zc_staged_pause(b, zc_now_ns(), st_answered, &paused);
    must(st_wait(&paused) == 0);
    must(zc_staged_resume(b, n.b, NULL) == 0);
    must(st_commit(b, ZC_COMMIT_CLOSE) == 0);
    confirm(to, 'b', 2);
    st_leave(b);
    zc_staged_discard(gone);
    confirm(to, 'g', 1);
    st_leave(gone);
    zc_stage_drain(w.stage);
    st_close(&w);
    _exit(0);
}

/* ------------------------------------------------------------------ checking the recovery */

/* A file that recovery has quarantined. */
struct left {
    char id[20], path[40];
    int64_t size;
    uint8_t bytes[3 * ST_PART]; /* the start of the file */
};

static int take_left(void *user, const struct zc_staged_info *i)
{
    struct left *l = user;
    zc_autoclose int fd = open(i->file, O_RDONLY);
    snprintf(l->id, sizeof(l->id), "%s", i->id);
    snprintf(l->path, sizeof(l->path), "%s", i->path);
    l->size = (int64_t)i->size;
    return pread(fd, l->bytes, sizeof(l->bytes), 0) < 0 ? -errno : 1;
}

/* The killed process had just uploaded an earlier state of "a", and the mock store gives recovery
 * no mark or fingerprint to tell that from another machine's file. Returns true if the confirmed
 * state is in the quarantined file `l`. */
static bool kept_beside_former(const struct left *l, int64_t in_store, unsigned a)
{
    static uint8_t want[3 * ST_PART];
    bool former = false, confirmed = false;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(a_sizes); i++) {
        former = former || (i < a && in_store == (int64_t)a_sizes[i]);
        confirmed = confirmed || (i >= a && l->size == (int64_t)a_sizes[i]);
    }
    ct_fill(1, 0, want, sizeof(want));
    return former && confirmed && memcmp(l->bytes, want, (size_t)l->size) == 0;
}

static void examine(const char *dir, unsigned round, unsigned a, unsigned b, bool gone)
{
    struct st_world w;
    struct names n = names_of(round);
    st_open(&w, dir, 0, true);
    st_recover(&w);
    zc_stage_drain(w.stage);
    /* Recovery also quarantines files that were not confirmed before the kill. */
    static struct left l;
    int64_t size = st_size(w.store, n.a);
    bool kept = false;
    while (zc_stage_each(w.stage, take_left, &l) == 1) {
        kept = kept || (a > 0 && strcmp(l.path, n.a) == 0 && kept_beside_former(&l, size, a));
        assert_int_equal(zc_stage_drop(w.stage, l.id), 0);
    }

    bool known = kept || (a == 0 && size < 0);
    for (unsigned i = a; i < ZC_ARRAY_SIZE(a_sizes); i++)
        known = known || size == (int64_t)a_sizes[i];
    /* The store may also have bytes that were written after the last confirmed state. */
    if (!known && a < 2)
        known = size > (int64_t)a_sizes[a] && size <= (int64_t)a_sizes[2];
    if (!known)
        fail_msg("round %u: the store has %lld bytes after state %u", round, (long long)size, a);
    assert_true(size <= 0 || st_has(w.store, n.a, 1, 0, (size_t)size));

    if (b == 2)
        assert_int_equal(st_size(w.store, n.b), B_SIZE);
    if (b > 0) {
        const char *name = st_size(w.store, n.b) >= 0 ? n.b : n.b_tmp;
        assert_int_equal(st_size(w.store, name), B_SIZE);
        assert_true(st_has(w.store, name, 2, 0, B_SIZE));
    }
    if (gone)
        assert_int_equal(st_size(w.store, n.gone), -1);
    st_close(&w);
    char staged[300];
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    assert_int_equal(access(staged, F_OK), -1); /* the empty staging directory was removed */
}

static bool run(const char *dir, unsigned round, long steps, bool write_back)
{
    int ends[2], status;
    char message[2];
    unsigned a = 0, b = 0;
    bool gone = false;
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    if (pid == 0)
        child(dir, round, steps, write_back, ends[1]);
    close(ends[1]);
    while (read(ends[0], message, 2) == 2) {
        a = message[0] == 'a' ? (unsigned)message[1] : a;
        b = message[0] == 'b' ? (unsigned)message[1] : b;
        gone = gone || message[0] == 'g';
    }
    close(ends[0]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    bool ended = WIFEXITED(status);
    assert_int_equal(ended ? WEXITSTATUS(status) : 0, 0);
    examine(dir, round, a, b, gone);
    return ended;
}

static void rounds(const char *dir, bool write_back)
{
    unsigned round = 0;
    long stride = unit_count(23, 1), steps = 0;
    while (!run(dir, round++, steps, write_back))
        steps += stride;
    print_message("killed before every %ldth of %ld steps\n", stride, steps);
    assert_true(round > 3);
}

static void test_close_is_the_store(void **state)
{
    rounds(*state, false);
}

static void test_write_back(void **state)
{
    rounds(*state, true);
}

/* ------------------------------------------------------------------ steps that fail */

/* Like st_write, but tolerates a failure of the disk. */
static void try_write(struct zc_staged *f, uint64_t off, size_t len)
{
    static uint8_t buf[ST_PART];
    ct_fill(3, off, buf, len);
    if (zc_staged_write_begin(f, off, len) < 0)
        return;
    ssize_t n = pwrite(zc_staged_fd(f), buf, len, (off_t)off);
    zc_staged_write_end(f, off, n > 0 ? (uint64_t)n : 0);
}

/* Writes a file, and checks after each successful commit that the store has all of it. */
static void try_all(struct st_world *w, const char *path)
{
    struct zc_staged_config cfg = {.source = &w->src, .path = path};
    struct zc_staged *f;
    uint64_t size;
    int64_t mtime;
    if (zc_staged_new(w->stage, &cfg, &f) < 0)
        return;
    for (unsigned i = 0; i < 4; i++) {
        if (i == 3)
            (void)zc_staged_resize(f, 1000); /* it may meet the injected failure */
        else
            try_write(f, i * ST_PART, ST_PART);
        bool good = st_commit(f, i % 2 ? ZC_COMMIT_NOW : ZC_COMMIT_SYNC) == 0;
        if (!good) /* the fault strikes once, so a retry must succeed */
            assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
        zc_staged_attr(f, &size, &mtime);
        if (!w->src.write_back)
            assert_int_equal(st_size(w->store, path), size);
    }
    assert_int_equal(st_commit(f, ZC_COMMIT_NOW), 0);
    assert_int_equal(st_size(w->store, path), size);
    char *is = malloc(size + 1), *want = malloc(size + 1), file[400];
    snprintf(file, sizeof(file), "%s/file-%s", w->store->dir, path);
    zc_autoclose int fd = open(file, O_RDONLY);
    assert_int_equal(pread(fd, is, size, 0), size);
    assert_int_equal(pread(zc_staged_fd(f), want, size, 0), size);
    assert_memory_equal(is, want, size);
    free(is);
    free(want);
    st_leave(f);
}

static void test_steps_fail(void **state)
{
    for (unsigned back = 0; back < 2; back++) {
        struct st_world w;
        char dir[300], path[30];
        snprintf(dir, sizeof(dir), "%s/%u", (char *)*state, back);
        st_open(&w, dir, 0, back);
        only_fail = true;
        long step = 0;
        for (bool failed = true; failed; step++) {
            countdown = step;
            snprintf(path, sizeof(path), "f%ld", step);
            try_all(&w, path);
            zc_stage_drain(w.stage);
            failed = atomic_exchange(&countdown, -1) < 0;
        }
        assert_true(step > 20);
        struct zc_stage_stats st;
        zc_stage_get_stats(w.stage, &st);
        assert_int_equal(st.unsent, 0);
        st_close(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {CT_TEST(test_close_is_the_store), CT_TEST(test_write_back),
                                       CT_TEST(test_steps_fail)};
    zc_log_set_level(ZC_LOG_ERR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
