/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deterministic tests of races in the staging module. The linker redirects calls that a thread makes
 * without a file's lock to this file (--wrap), where another thread's work comes first.
 */
#include "../unit/support/stagetest.h"
#include "../unit/support/unit.h"

#include <errno.h>
#include <fcntl.h>

/* Once an asynchronous call has queued its waiter, another thread may run the callback, which may
 * drop the last reference. The call must keep the file allocated. */
static _Thread_local bool overtake_next_step;
/* The mount whose held upload fails just before this thread requests the next one. */
static _Thread_local struct st_world *conflicting;

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker's names */
void __real_commit_step(struct zc_staged *f);
void __wrap_commit_step(struct zc_staged *f);
void __wrap_commit_step(struct zc_staged *f)
{
    if (overtake_next_step) {
        overtake_next_step = false;
        int fd = zc_staged_fd(f);
        zc_staged_discard(f); /* completes all waiters */
        /* Freeing a staged file closes its descriptor. */
        assert_true(fcntl(fd, F_GETFD) >= 0);
    }
    __real_commit_step(f);
}

int __real_zc_staged_open_data(struct zc_staged *f);
int __wrap_zc_staged_open_data(struct zc_staged *f);
int __wrap_zc_staged_open_data(struct zc_staged *f)
{
    struct st_world *w = zc_steal_ptr(&conflicting);
    if (w) {
        st_hold(w->store, false);
        ST_UNTIL(w->dropped == 1);
    }
    return __real_zc_staged_open_data(f);
}
/* NOLINTEND(bugprone-reserved-identifier) */

static void drop_reference(void *file, int err)
{
    zc_staged_unref(file);
}

static void a_file_discarded_during_a_pause_stays_allocated(void **state)
{
    struct zc_staged *f = st_new(*state, "x");
    overtake_next_step = true;
    zc_staged_pause(f, zc_now_ns(), drop_reference, f);
    assert_false(overtake_next_step);
}

static void a_file_discarded_during_a_commit_stays_allocated(void **state)
{
    struct zc_staged *f = st_new(*state, "x");
    overtake_next_step = true;
    zc_staged_commit(f, ZC_COMMIT_NOW, drop_reference, f);
    assert_false(overtake_next_step);
}

static void a_file_discarded_during_a_send_stays_allocated(void **state)
{
    struct zc_staged *f = st_new(*state, "x");
    struct st_answer paused = ST_ANSWER;
    zc_staged_pause(f, zc_now_ns(), st_answered, &paused);
    assert_int_equal(st_wait(&paused), 0);
    overtake_next_step = true;
    zc_staged_send(f, NULL, NULL, drop_reference, f);
    assert_false(overtake_next_step);
}

/* An unmount must not wait for a quarantined file, which is never uploaded. */
static void a_drain_ends_if_a_conflict_quarantines_its_file(void **state)
{
    struct st_world *w = *state;
    struct zc_staged *f = st_new(w, "x");
    struct zc_stage_stats stats;
    assert_int_equal(st_write(f, 1, 0, 10), 0);
    st_fail(w->store, ZC_OP_PUT, 1, -EEXIST, false);
    st_hold(w->store, true);
    st_leave(f);
    st_await_held(w->store);
    conflicting = w;
    zc_stage_drain(w->stage);
    assert_null(conflicting);
    zc_stage_get_stats(w->stage, &stats);
    assert_int_equal(stats.quarantined, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ST_TEST(a_file_discarded_during_a_pause_stays_allocated),
        ST_TEST(a_file_discarded_during_a_commit_stays_allocated),
        ST_TEST(a_file_discarded_during_a_send_stays_allocated),
        ST_TEST(a_drain_ends_if_a_conflict_quarantines_its_file),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
