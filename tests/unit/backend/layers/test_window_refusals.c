/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the window against a simulated store that refuses requests, in virtual time. */
#include "backend/layers/window.h"
#include "unit.h"

#define CONNECTIONS 256U
#define TIMEOUT_NS (15 * ZC_NS_PER_S)
#define ROUND_TRIP_NS (20 * ZC_NS_PER_MS)

struct store {
    struct window window;
    int64_t now;
    unsigned rate, tokens; /* requests per round trip, with bursts of a dozen round trips */
    unsigned error_every;  /* one in this many requests fails at any rate; 0: none */
    unsigned sent, refused;
};

static int64_t next_start_ns(struct store *s, int64_t now_ns)
{
    return window_next_start_ns(&s->window, WINDOW_UNLIMITED, now_ns);
}

/* Keeps the store as busy as the window allows. Counts only the requests of this call. */
static void run(struct store *s, unsigned round_trips)
{
    s->sent = s->refused = 0;
    for (unsigned i = 0; i < round_trips; i++) {
        struct window_ticket tickets[CONNECTIONS];
        unsigned n = 0, answered = 0;
        for (; n < CONNECTIONS && !next_start_ns(s, s->now); n++)
            window_started(&s->window, &tickets[n], false, s->now);
        s->now += ROUND_TRIP_NS;
        s->tokens = ZC_MIN(s->tokens + s->rate, 12 * s->rate);
        for (unsigned k = 0; k < n; k++) {
            s->sent++;
            bool refused = !s->tokens || (s->error_every && s->sent % s->error_every == 0);
            s->tokens -= !refused;
            s->refused += refused;
            answered += !refused;
            window_count_response(&s->window, tickets[k].sent_ns, refused, s->now);
        }
        for (unsigned k = 0; k < n; k++)
            window_ended(&s->window, &tickets[k], &(struct zc_silence){ROUND_TRIP_NS, TIMEOUT_NS},
                         k >= answered, s->now);
    }
}

static void the_window_follows_the_rate_limit_and_recovers(void **state)
{
    static const unsigned rates[] = {1, 2, 5, 20, 70, 110};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rates); i++) {
        struct store s = {.rate = rates[i]};
        window_init(&s.window);
        run(&s, 50);
        run(&s, 1000);
        assert_in_range(s.refused, 1, s.sent / 10);
        assert_in_range(s.sent - s.refused, 800 * s.rate, 1012 * s.rate);
        s.rate = CONNECTIONS;
        run(&s, 150);
        run(&s, 1);
        assert_int_equal(s.sent, CONNECTIONS);
    }
}

static void sporadic_errors_cost_no_concurrency(void **state)
{
    struct store s = {.rate = CONNECTIONS, .error_every = 50};
    window_init(&s.window);
    run(&s, 100);
    assert_int_equal(s.sent, 100 * CONNECTIONS);
}

static void a_long_transfer_does_not_block_a_full_window(void **state)
{
    struct store s = {0};
    struct window_ticket transfer;
    window_init(&s.window);
    run(&s, 50);
    window_started(&s.window, &transfer, false, s.now);
    int64_t next = next_start_ns(&s, s.now);
    assert_in_range(next - s.now, 1, ZC_NS_PER_S);
    assert_int_equal(next_start_ns(&s, next), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_window_follows_the_rate_limit_and_recovers),
        cmocka_unit_test(sporadic_errors_cost_no_concurrency),
        cmocka_unit_test(a_long_transfer_does_not_block_a_full_window),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
