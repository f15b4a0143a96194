/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the meter for a link's rate, and of the reports that carry its result to other nodes. */
#include "cluster/peer/peer_priv.h"

#include "unit.h"
#include <errno.h>
#include <string.h>

#define STEP_NS (10 * ZC_NS_PER_MS)
#define FAST ((uint64_t)10000000)
#define SLOW ((uint64_t)1000000)

static struct zc_peer peer;
static int64_t now;

static int setup(void **state)
{
    peer_meter_init(&peer.intake);
    peer_meter_init(&peer.from_store);
    now = 100 * ZC_NS_PER_S;
    return 0;
}

static int teardown(void **state)
{
    peer_meter_free(&peer.intake);
    peer_meter_free(&peer.from_store);
    return 0;
}

/* One response delivers `rate` bytes per second for `ms`. */
static void receive(struct peer_meter *m, uint64_t rate, unsigned ms)
{
    bool active = false;
    peer_meter_note(m, 0, true, &active, now);
    for (int64_t end = now + ms * ZC_NS_PER_MS; now < end;) {
        now += STEP_NS;
        peer_meter_note(m, rate / (ZC_NS_PER_S / STEP_NS), now < end, &active, now);
    }
}

static void the_waits_between_frames_do_not_count(void **state)
{
    for (unsigned i = 0; i < 50; i++) {
        assert_int_equal(peer_intake(&peer, now), 0);
        now += 100 * ZC_NS_PER_MS;
        receive(&peer.intake, FAST, 20);
    }
    assert_int_equal(peer_intake(&peer, now), FAST);
}

static void one_fast_sample_does_not_count(void **state)
{
    receive(&peer.intake, SLOW, 1000);
    receive(&peer.intake, FAST, 100);
    receive(&peer.intake, SLOW, 1000);
    assert_int_equal(peer_intake(&peer, now), SLOW);
}

static void a_link_is_slow_only_after_ten_seconds_without_a_fast_sample(void **state)
{
    receive(&peer.intake, FAST, 1000);
    receive(&peer.intake, SLOW, 10000);
    assert_int_equal(peer_intake(&peer, now), FAST);
    receive(&peer.intake, SLOW, 100);
    assert_int_equal(peer_intake(&peer, now), SLOW);
    assert_int_equal(peer.intake.peak, FAST);
    assert_int_equal(peer_intake(&peer, now + 60 * ZC_NS_PER_S), 0);
    now += 60 * ZC_NS_PER_S;
    receive(&peer.intake, SLOW, 900);
    assert_int_equal(peer_intake(&peer, now), 0);
}

static void the_store_can_only_show_that_a_link_is_fast(void **state)
{
    receive(&peer.from_store, FAST, 1000);
    assert_int_equal(peer_intake(&peer, now), 0);
    receive(&peer.intake, SLOW, 1000);
    assert_int_equal(peer_intake(&peer, now), FAST);
}

static void a_tick_updates_the_report_in_the_headers(void **state)
{
    static const char line[] = "Zcache-Intake: 1234", bad[] = "Zcache-Intake: -1";
    struct peer_answer answer = {.state = PEER_STATE_FILLING, .len = 1};
    struct peer_body body;
    uint8_t tick[PEER_FRAME_HEAD];
    assert_int_equal(peer_answer_line(&answer, bad, strlen(bad)), -EBADMSG);
    assert_int_equal(peer_answer_line(&answer, line, strlen(line)), 0);
    peer_body_init(&body, &answer, 0, NULL, NULL);
    assert_int_equal(body.intake, 1234);
    peer_frame_store(tick, &(struct peer_frame){.kind = PEER_FRAME_TICK, .sum.lo = 5678});
    assert_int_equal(peer_body_data(&body, tick, sizeof(tick)), 0);
    assert_int_equal(body.intake, 5678);
    peer_body_free(&body);
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(the_waits_between_frames_do_not_count),
        T(one_fast_sample_does_not_count),
        T(a_link_is_slow_only_after_ten_seconds_without_a_fast_sample),
        T(the_store_can_only_show_that_a_link_is_fast),
        T(a_tick_updates_the_report_in_the_headers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
