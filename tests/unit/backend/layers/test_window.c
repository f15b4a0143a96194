/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the window against a simulated store that queues requests, in virtual time. */
#include "backend/layers/window.h"
#include "unit.h"

#include <stdlib.h>

#define CONNECTIONS 48U
#define FIRST_WINDOW 8U
#define TIMEOUT_NS (15 * ZC_NS_PER_S)

/* A store that serves `workers` requests at a time, in the order of arrival. */
struct store {
    struct window window;
    unsigned workers;
    int64_t cost_ns, spread_ns; /* a request takes cost_ns, and a random part of spread_ns */
    int64_t now, longest_ns;
    unsigned seed, sent;
    int64_t free_ns[CONNECTIONS]; /* when each worker is idle again */
    struct request {
        struct window_ticket ticket;
        int64_t done_ns; /* 0: the connection is idle */
    } requests[CONNECTIONS];
};

static void fill_window(struct store *s, unsigned last)
{
    for (struct request *r = s->requests; r < s->requests + CONNECTIONS; r++) {
        if (r->done_ns || window_next_start_ns(&s->window, FIRST_WINDOW, s->now) || s->sent == last)
            continue;
        int64_t *free_ns = s->free_ns;
        for (unsigned i = 1; i < s->workers; i++)
            free_ns = s->free_ns[i] < *free_ns ? &s->free_ns[i] : free_ns;
        int64_t cost_ns = s->cost_ns + s->spread_ns / 1000 * (rand_r(&s->seed) % 1000);
        r->done_ns = *free_ns = ZC_MAX(*free_ns, s->now) + cost_ns;
        window_started(&s->window, &r->ticket, false, s->now);
        s->sent++;
    }
}

static struct request *next_answer(struct store *s)
{
    struct request *next = NULL;
    for (struct request *r = s->requests; r < s->requests + CONNECTIONS; r++) {
        if (r->done_ns && (!next || r->done_ns < next->done_ns ||
                           (r->done_ns == next->done_ns && r->ticket.number < next->ticket.number)))
            next = r;
    }
    return next;
}

/* Runs a job of so many requests. Returns the time that it took. */
static int64_t run(struct store *s, unsigned requests)
{
    int64_t began_ns = s->now;
    unsigned last = s->sent + requests;
    s->longest_ns = 0;
    for (unsigned i = 0; i < requests; i++) {
        fill_window(s, last);
        struct request *r = next_answer(s);
        s->now = r->done_ns;
        r->done_ns = 0;
        struct zc_silence silence = {s->now - r->ticket.sent_ns, TIMEOUT_NS};
        s->longest_ns = ZC_MAX(s->longest_ns, silence.ns);
        window_ended(&s->window, &r->ticket, &silence, false, s->now);
    }
    return s->now - began_ns;
}

static void answer(struct window *w, struct window_ticket *t, int64_t wait_ns)
{
    window_ended(w, t, &(struct zc_silence){wait_ns, TIMEOUT_NS}, false, t->sent_ns + wait_ns);
}

static void time_out(struct window *w, struct window_ticket *t)
{
    window_ended(w, t, &(struct zc_silence){.timed_out = true}, true, t->sent_ns + TIMEOUT_NS);
}

static void every_store_is_used_fully_with_a_short_queue(void **state)
{
    static const unsigned workers[] = {1, 2, 4, 16, CONNECTIONS};
    static const int64_t cost_ms[] = {1, 30, 125, 500, 2500, 5000, 9000};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(workers) * ZC_ARRAY_SIZE(cost_ms) * 2; i++) {
        struct store s = {.workers = workers[i / 2 % ZC_ARRAY_SIZE(workers)], .cost_ns = 1000};
        window_init(&s.window);
        if (i % 2) /* the store was fast before */
            run(&s, 500);
        s.cost_ns = cost_ms[i / 2 / ZC_ARRAY_SIZE(workers)] * ZC_NS_PER_MS;
        run(&s, 500);
        int64_t took_ns = run(&s, 2000), least_ns = 2000 * s.cost_ns / s.workers;
        if (took_ns > least_ns / 10 * 13 || s.longest_ns > ZC_MAX(TIMEOUT_NS, 3 * s.cost_ns))
            fail_msg("%u workers, %.3f s each, case %zu: %.2f of the least time, waits of %.1f s",
                     s.workers, (double)s.cost_ns / 1e9, i, (double)took_ns / (double)least_ns,
                     (double)s.longest_ns / 1e9);
    }
}

static void a_parallel_store_with_uneven_latency_gets_all_connections(void **state)
{
    static const int64_t range_ms[][2] = {{1000, 8000}, {4000, 8000}, {2000, 6000},
                                          {1000, 3000}, {50, 10000},  {5000, 6000}};
    const unsigned seeds = 40, rounds = 10;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(range_ms) * seeds; i++) {
        struct store s = {
            .workers = CONNECTIONS, .cost_ns = 30 * ZC_NS_PER_MS, .seed = (unsigned)i};
        window_init(&s.window);
        if (i % 2) /* the store was fast before */
            run(&s, 50);
        s.cost_ns = range_ms[i / seeds][0] * ZC_NS_PER_MS;
        s.spread_ns = range_ms[i / seeds][1] * ZC_NS_PER_MS - s.cost_ns;
        double took =
            (double)run(&s, rounds * CONNECTIONS) / ((double)s.cost_ns + (double)s.spread_ns / 2);
        /* The last requests end up to a round late, and the first window needs three to open. */
        if (took > rounds + (i % 2 ? 2 : 5.5))
            fail_msg("case %zu: %.2f rounds", i, took);
    }
}

/* Runs jobs of several nodes on a store with one worker. Returns the longest wait after the start,
 * when each node has sent its first window. */
static int64_t run_together(struct store *nodes, unsigned n, unsigned requests)
{
    int64_t free_ns = 0, now = 0, longest_ns = 0;
    for (unsigned answers = 0; answers < n * requests; answers++) {
        struct store *s = NULL;
        for (struct store *node = nodes; node < nodes + n; node++) {
            node->now = now;
            node->free_ns[0] = free_ns;
            fill_window(node, requests);
            free_ns = node->free_ns[0];
            if (next_answer(node) && (!s || next_answer(node)->done_ns < next_answer(s)->done_ns))
                s = node;
        }
        struct request *r = next_answer(s);
        now = r->done_ns;
        r->done_ns = 0;
        if (r->ticket.number > 3 * (uint64_t)FIRST_WINDOW)
            longest_ns = ZC_MAX(longest_ns, now - r->ticket.sent_ns);
        answer(&s->window, &r->ticket, now - r->ticket.sent_ns);
    }
    return longest_ns;
}

/* A node sees the other nodes' requests only as gaps between its own answers. */
static void nodes_that_share_a_queue_keep_it_short(void **state)
{
    static struct store nodes[4];
    for (unsigned n = 2; n <= ZC_ARRAY_SIZE(nodes); n++) {
        for (int64_t cost_ms = 100; cost_ms <= 1500; cost_ms += 100) {
            for (unsigned i = 0; i < n; i++) {
                nodes[i] = (struct store){.workers = 1, .cost_ns = cost_ms * ZC_NS_PER_MS};
                window_init(&nodes[i].window);
            }
            int64_t longest_ns = run_together(nodes, n, 300);
            /* Each node rounds its window up. */
            if (longest_ns > TIMEOUT_NS + n * cost_ms * ZC_NS_PER_MS)
                fail_msg("%u nodes, %d ms each: waits of %.1f s", n, (int)cost_ms,
                         (double)longest_ns / 1e9);
        }
    }
}

static void slow_answers_without_a_queue_keep_the_window(void **state)
{
    for (unsigned batch = 1; batch <= CONNECTIONS; batch++) {
        struct store s = {.workers = CONNECTIONS, .cost_ns = ZC_NS_PER_MS};
        window_init(&s.window);
        run(&s, 1);
        s.cost_ns = 5 * ZC_NS_PER_S;
        s.spread_ns = ZC_NS_PER_S;
        run(&s, batch);
        assert_true(s.window.size > 1024);
    }
}

static void only_a_timeout_that_was_not_overtaken_cuts_the_window(void **state)
{
    struct window w;
    struct window_ticket stuck, t;
    window_init(&w);
    window_started(&w, &stuck, false, 0);
    window_started(&w, &t, false, 0);
    answer(&w, &t, ZC_NS_PER_MS);
    time_out(&w, &stuck);
    assert_true(w.size > 1024);
    window_started(&w, &stuck, false, TIMEOUT_NS);
    window_started(&w, &t, false, TIMEOUT_NS);
    time_out(&w, &stuck);
    time_out(&w, &t);
    assert_int_equal(w.size, 2);
    window_started(&w, &t, false, 2 * TIMEOUT_NS);
    answer(&w, &t, ZC_NS_PER_MS);
    assert_true(w.size > 1024);
}

static void hung_requests_leave_the_window_as_it_was(void **state)
{
    struct store s = {.workers = CONNECTIONS, .cost_ns = 2 * ZC_NS_PER_S};
    struct window_ticket hung[4], probe;
    window_init(&s.window);
    run(&s, 500);
    unsigned window = s.window.size;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hung); i++)
        window_started(&s.window, &hung[i], false, s.now);
    time_out(&s.window, &hung[0]);
    assert_int_equal(s.window.size, 2);
    window_started(&s.window, &probe, false, s.now + TIMEOUT_NS);
    answer(&s.window, &probe, s.cost_ns);
    assert_int_equal(s.window.size, window);
    assert_int_equal(s.window.running, 0);
}

static void the_order_of_arrival_does_not_change_the_first_window(void **state)
{
    const int64_t wait_ns = ZC_NS_PER_S / 2;
    for (unsigned first = 0; first < FIRST_WINDOW; first++) {
        struct window w;
        struct window_ticket tickets[FIRST_WINDOW];
        window_init(&w);
        for (unsigned i = 0; i < FIRST_WINDOW; i++)
            window_started(&w, &tickets[i], false, i * ZC_NS_PER_MS);
        answer(&w, &tickets[first], wait_ns);
        assert_int_equal(w.size, TIMEOUT_NS / 4 / wait_ns);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_store_is_used_fully_with_a_short_queue),
        cmocka_unit_test(a_parallel_store_with_uneven_latency_gets_all_connections),
        cmocka_unit_test(nodes_that_share_a_queue_keep_it_short),
        cmocka_unit_test(slow_answers_without_a_queue_keep_the_window),
        cmocka_unit_test(only_a_timeout_that_was_not_overtaken_cuts_the_window),
        cmocka_unit_test(hung_requests_leave_the_window_as_it_was),
        cmocka_unit_test(the_order_of_arrival_does_not_change_the_first_window),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
