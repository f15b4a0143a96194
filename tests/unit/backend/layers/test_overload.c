/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the overload window against a simulated store, in virtual time. */
#include "backend/layers/overload.h"
#include "unit.h"

#define CONNECTIONS 48U
#define FIRST_WINDOW 8U
#define TIMEOUT_NS (15 * ZC_NS_PER_S)

/* A store that serves `workers` requests at a time, in the order of arrival. */
struct store {
    struct overload overload;
    unsigned workers;
    int64_t cost_ns, now, longest_ns;
    int64_t free_ns[CONNECTIONS]; /* when each worker is idle again */
    struct {
        struct overload_ticket ticket;
        int64_t sent_ns, done_ns;
    } queue[CONNECTIONS];
    unsigned sent, answered;
};

static void fill_window(struct store *s)
{
    unsigned window = s->overload.window ? s->overload.window : FIRST_WINDOW;
    for (; s->overload.running < ZC_MIN(window, CONNECTIONS); s->sent++) {
        int64_t *free_ns = &s->free_ns[s->sent % s->workers];
        *free_ns = ZC_MAX(*free_ns, s->now) + s->cost_ns;
        s->queue[s->sent % CONNECTIONS].ticket = overload_started(&s->overload, false);
        s->queue[s->sent % CONNECTIONS].sent_ns = s->now;
        s->queue[s->sent % CONNECTIONS].done_ns = *free_ns;
    }
}

/* Runs until so many more requests are answered. Returns the time that this took. */
static int64_t run(struct store *s, unsigned requests)
{
    int64_t began_ns = s->now;
    s->longest_ns = 0;
    for (unsigned i = 0; i < requests; i++) {
        fill_window(s);
        unsigned first = s->answered++ % CONNECTIONS;
        s->now = s->queue[first].done_ns;
        struct zc_silence silence = {s->now - s->queue[first].sent_ns, TIMEOUT_NS};
        s->longest_ns = ZC_MAX(s->longest_ns, silence.ns);
        overload_ended(&s->overload, s->queue[first].ticket, &silence, false);
    }
    return s->now - began_ns;
}

static void every_store_is_used_fully_with_a_short_queue(void **state)
{
    static const unsigned workers[] = {1, 2, 4, 16, CONNECTIONS};
    static const int64_t cost_ms[] = {1, 30, 125, 500, 2500, 5000, 9000};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(workers) * ZC_ARRAY_SIZE(cost_ms) * 2; i++) {
        struct store s = {.workers = workers[i / 2 % ZC_ARRAY_SIZE(workers)], .cost_ns = 1000};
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

static void only_a_timeout_that_was_not_overtaken_cuts_the_window(void **state)
{
    const struct zc_silence quick = {ZC_NS_PER_MS, TIMEOUT_NS}, none = {.timed_out = true};
    struct overload o = {0};
    struct overload_ticket stuck = overload_started(&o, false);
    overload_ended(&o, overload_started(&o, false), &quick, false);
    overload_ended(&o, stuck, &none, true);
    assert_true(o.window > 1024);
    overload_ended(&o, overload_started(&o, false), &none, true);
    assert_int_equal(o.window, 2);
    overload_ended(&o, overload_started(&o, false), &quick, false);
    assert_true(o.window > 1024);
}

static void the_order_of_arrival_does_not_change_the_first_window(void **state)
{
    const struct zc_silence one_request = {ZC_NS_PER_S / 2, TIMEOUT_NS};
    for (unsigned first = 0; first < FIRST_WINDOW; first++) {
        struct overload o = {0};
        struct overload_ticket tickets[FIRST_WINDOW];
        for (unsigned i = 0; i < FIRST_WINDOW; i++)
            tickets[i] = overload_started(&o, false);
        overload_ended(&o, tickets[first], &one_request, false);
        assert_int_equal(o.window, TIMEOUT_NS / 4 / one_request.ns);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_store_is_used_fully_with_a_short_queue),
        cmocka_unit_test(only_a_timeout_that_was_not_overtaken_cuts_the_window),
        cmocka_unit_test(the_order_of_arrival_does_not_change_the_first_window),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
