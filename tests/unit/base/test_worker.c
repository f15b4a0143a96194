/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the worker thread: job order and timing, pausing, and shutdown. */
#include "base/worker.h"

#include "unit.h"

#include <string.h>

#define SOON (20 * ZC_NS_PER_MS)
#define LATE (1000 * ZC_NS_PER_S) /* longer than any test runs */

struct noted {
    struct zc_job job;
    struct zc_worker *w;
    char name, *log;
    int64_t ran_ns, again_ns; /* again_ns: the job reposts itself with this delay */
    bool ending, refused;
};

static void note(struct zc_job *job, bool ending)
{
    struct noted *n = zc_container_of(job, struct noted, job);
    n->log[strlen(n->log)] = n->name;
    n->ran_ns = zc_now_ns();
    n->ending = ending;
    int64_t again = n->again_ns;
    n->again_ns = 0;
    n->refused = again && !zc_worker_post(n->w, job, n->ran_ns + again);
}

#define NOTED(w, name, log) {{.run = note}, w, name, log, 0, 0, false, false}

static void test_order_and_times(void **state)
{
    struct zc_worker w;
    char log[8] = "";
    struct noted a = NOTED(&w, 'a', log), b = NOTED(&w, 'b', log), c = NOTED(&w, 'c', log);
    int64_t now = zc_now_ns();
    zc_worker_init(&w, "zc-test");
    zc_worker_pause(&w, true);
    /* All due times are explicit, so their order does not depend on how long a post takes. */
    assert_true(zc_worker_post(&w, &a.job, now + 2 * SOON));
    assert_true(zc_worker_post(&w, &b.job, now));
    assert_true(zc_worker_post(&w, &c.job, now));
    assert_true(zc_worker_post(&w, &b.job, now + LATE)); /* the earlier time applies */
    assert_false(zc_worker_flush(&w, now + SOON));       /* the worker is paused */
    assert_string_equal(log, "");
    zc_worker_pause(&w, false);
    assert_true(zc_worker_flush(&w, now + LATE));
    while (zc_now_ns() < now + 2 * SOON)
        usleep(1000);
    assert_true(zc_worker_flush(&w, now + LATE));
    assert_string_equal(log, "bca");
    assert_true(a.ran_ns >= now + 2 * SOON);
    zc_worker_end(&w);
    zc_worker_free(&w);
}

static void test_an_earlier_time_counts(void **state)
{
    struct zc_worker w;
    char log[8] = "";
    struct noted a = NOTED(&w, 'a', log);
    int64_t now = zc_now_ns();
    zc_worker_init(&w, "zc-test");
    assert_true(zc_worker_post(&w, &a.job, now + LATE));
    assert_true(zc_worker_post(&w, &a.job, 0));
    assert_true(zc_worker_flush(&w, now + LATE));
    assert_string_equal(log, "a");
    zc_worker_end(&w);
    assert_string_equal(log, "a");
    zc_worker_free(&w);
}

/* The shutdown runs each queued job once, and no job is accepted afterwards. */
static void test_the_end(void **state)
{
    struct zc_worker w;
    char log[8] = "";
    struct noted a = NOTED(&w, 'a', log), b = NOTED(&w, 'b', log);
    zc_worker_init(&w, "zc-test");
    a.again_ns = LATE;
    assert_true(zc_worker_post(&w, &a.job, zc_now_ns() + LATE));
    zc_worker_pause(&w, true);
    zc_worker_end(&w);
    assert_string_equal(log, "a");
    assert_true(a.ending && a.refused);
    assert_false(zc_worker_post(&w, &b.job, 0));
    assert_true(zc_worker_flush(&w, zc_now_ns() + LATE));
    zc_worker_end(&w);
    assert_string_equal(log, "a");
    zc_worker_free(&w);
}

static void test_one_that_never_worked(void **state)
{
    struct zc_worker w;
    zc_worker_init(&w, "zc-test");
    assert_true(zc_worker_flush(&w, zc_now_ns() + LATE));
    zc_worker_end(&w);
    zc_worker_end(&w);
    zc_worker_free(&w);
}

static void *end_it(void *w)
{
    zc_worker_end(w);
    return NULL;
}

/* Several threads shut the worker down while jobs repost themselves. Each thread returns only after
 * the last job. */
static void test_several_end_it(void **state)
{
    for (unsigned round = 0; round < unit_count(50, 5000); round++) {
        struct zc_worker w;
        char log[512] = "";
        struct noted a = NOTED(&w, 'a', log);
        pthread_t threads[3];
        zc_worker_init(&w, "zc-test");
        a.again_ns = 1;
        assert_true(zc_worker_post(&w, &a.job, 0));
        for (size_t i = 0; i < ZC_ARRAY_SIZE(threads); i++)
            assert_int_equal(pthread_create(&threads[i], NULL, end_it, &w), 0);
        for (size_t i = 0; i < ZC_ARRAY_SIZE(threads); i++)
            pthread_join(threads[i], NULL);
        assert_true(strcmp(log, "a") == 0 || strcmp(log, "aa") == 0);
        zc_worker_free(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_order_and_times), cmocka_unit_test(test_an_earlier_time_counts),
        cmocka_unit_test(test_the_end),         cmocka_unit_test(test_one_that_never_worked),
        cmocka_unit_test(test_several_end_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
