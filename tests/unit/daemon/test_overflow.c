/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of full queues and tables (docs/design/bounds.md) that no ordinary workload fills. */
#include "unit.h"

#include "backend/change_times.h"
#include "cluster/peer/client/writers.h"
#include "cluster/peer/listing/listing_cache.h"
#include "fs/file/internal.h"
#include "gateway/internal.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>

static const char *numbered(unsigned i)
{
    static char path[32];
    snprintf(path, sizeof(path), "directory%u/name", i);
    return path;
}

static void colliding_change_times_only_grow(void **state)
{
    zc_autofree struct zc_change_times *times = zc_change_times_new();
    const unsigned n = 70000;
    zc_autofree int64_t *before = calloc(n, sizeof(*before));
    assert_non_null(before);
    for (unsigned i = 0; i < n; i++) {
        before[i] = zc_now_ns();
        zc_change_times_note(times, "s", numbered(i), ZC_CHANGED_DIRECTORY);
    }
    for (unsigned i = 0; i < n; i++)
        assert_true(zc_change_times_last(times, "s", numbered(i)) >= before[i]);
}

static void writers_are_forgotten_but_not_confused(void **state)
{
    struct peer_writers writers = {0};
    const unsigned n = 20000;
    unsigned known = 0;
    uint8_t node[ZC_NODE_ID] = {0};
    peer_writers_init(&writers);
    for (unsigned i = 0; i < n; i++) {
        memcpy(node, &i, sizeof(i));
        peer_writers_note(
            &writers,
            &(struct zc_peer_change){.source = "s", .path = numbered(i), .what = ZC_CHANGED_NAME},
            node);
    }
    for (unsigned i = 0; i < n; i++) {
        if (!peer_writers_find(&writers, "s", numbered(i), node))
            continue;
        assert_memory_equal(node, &i, sizeof(i));
        known++;
    }
    assert_in_range(known, 1000, n - 1);
    peer_writers_free(&writers);
}

static void the_oldest_listing_pages_are_evicted(void **state)
{
    static struct listing_cache cache;
    struct zc_entry entry = {.name = "file"};
    const struct zc_result result = {.entries = &entry, .n = 1};
    struct listing_query query = {
        .max_age_ns = 1, .kind = LISTING_FIRST, .source = "s", .start = ""};
    size_t offset;
    peer_listing_cache_init(&cache, 8 * ZC_KIB);
    for (unsigned i = 0; i < 100; i++) {
        query.path = numbered(i);
        struct listing_page *page = peer_listing_cache_add(&cache, &query, 0);
        assert_true(peer_listing_cache_complete(&cache, page, &result));
        peer_listing_cache_trim(&cache, cache.limit);
    }
    assert_non_null(peer_listing_cache_find(&cache, &query, 0, &offset));
    query.path = numbered(0);
    assert_null(peer_listing_cache_find(&cache, &query, 0, &offset));
    peer_listing_cache_trim(&cache, 0);
}

static void a_marker_that_does_not_fit_is_refused(void **state)
{
    const uint32_t limit = 1U << 20U;
    struct zc_gateway g = {.lock = PTHREAD_MUTEX_INITIALIZER,
                           .markers = {calloc(limit, sizeof(uint64_t)), limit - 1}};
    struct gateway_req r = {.g = &g, .bucket = "bucket"};
    assert_int_equal(gateway_marker_set(&r, "a", true), 0);
    assert_int_equal(gateway_marker_set(&r, "a", true), 0);
    assert_int_equal(gateway_marker_set(&r, "b", true), -ENOMEM);
    assert_int_equal(gateway_marker_set(&r, "a", false), 0);
    assert_int_equal(gateway_marker_set(&r, "b", true), 0);
    assert_true(gateway_marker_exists(&r, "b", 1));
    free(g.markers.marked);
}

static sem_t may_finish, finished;
static atomic_uint cancelled_jobs;

static void blocking_job(struct zc_job *job, bool cancelled)
{
    if (cancelled)
        cancelled_jobs++;
    else
        sem_wait(&may_finish);
    sem_post(&finished);
}

static void deferred_writes_wait_for_a_thread(void **state)
{
    static struct deferred pool;
    static struct zc_job jobs[260];
    sem_init(&may_finish, 0, 0);
    sem_init(&finished, 0, 0);
    deferred_init(&pool);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(jobs); i++) {
        jobs[i].run = blocking_job;
        deferred_post(&pool, &jobs[i]);
    }
    assert_true(pool.threads < ZC_ARRAY_SIZE(jobs));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(jobs); i++) {
        sem_post(&may_finish);
        sem_wait(&finished);
    }
    deferred_stop(&pool);
    assert_int_equal(cancelled_jobs, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(colliding_change_times_only_grow),
        cmocka_unit_test(writers_are_forgotten_but_not_confused),
        cmocka_unit_test(the_oldest_listing_pages_are_evicted),
        cmocka_unit_test(a_marker_that_does_not_fit_is_refused),
        cmocka_unit_test(deferred_writes_wait_for_a_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
