/* SPDX-License-Identifier: Apache-2.0 */
/* Whom a node leaves alone, and for how long. */
#include "cluster/peer/client/health.h"
#include "unit.h"

/* Answers that were under way when one sent wrong bytes still come, and say nothing about that. */
static void test_liar(void **state)
{
    struct peer_health h;
    int64_t now = 1000 * ZC_NS_PER_S;
    peer_health_init(&h);
    peer_health_corrupt(&h, 1, now);
    peer_health_responded(&h, 1, ZC_NS_PER_MS);
    assert_false(peer_health_allows(&h, 1, now));
    assert_true(peer_health_is_excluded(&h, 1, now));
    assert_int_equal(peer_health_count_excluded(&h, now), 1);
    assert_false(peer_health_allows(&h, 1, now + PEER_CORRUPT_NS - 1));
    assert_true(peer_health_allows(&h, 1, now + PEER_CORRUPT_NS));
    assert_int_equal(peer_health_count_excluded(&h, now + PEER_CORRUPT_NS), 0);
    assert_true(peer_health_allows(&h, 0, now));
    peer_health_free(&h);
}

/* A busy machine stands still for half a second, and all that was asked meanwhile is late at once:
   it is left alone for a second, and with the next word it is as before. */
static void test_standstill(void **state)
{
    struct peer_health h;
    int64_t now = 1000 * ZC_NS_PER_S;
    peer_health_init(&h);
    for (int i = 0; i < 20; i++)
        peer_health_late(&h, 1, now + i * ZC_NS_PER_MS);
    assert_true(peer_health_is_excluded(&h, 1, now + 100 * ZC_NS_PER_MS));
    now += 1100 * ZC_NS_PER_MS;
    assert_true(peer_health_allows(&h, 1, now));
    assert_false(peer_health_allows(&h, 1, now)); /* one question is the trial */
    peer_health_responded(&h, 1, ZC_NS_PER_MS);
    assert_true(peer_health_allows(&h, 1, now));
    peer_health_late(&h, 1, now);
    assert_true(peer_health_allows(&h, 1, now));
    peer_health_free(&h);
}

/* Background requests wait for a late node only until its first trial has ended or timed out. */
static void test_recovery_is_awaited_once(void **state)
{
    enum { RESPONDS, LATE, SILENT, TRIALS };
    for (int trial = 0; trial < TRIALS; trial++) {
        struct peer_health h;
        int64_t now = 1000 * ZC_NS_PER_S;
        peer_health_init(&h);
        peer_health_failed(&h, 2, now);
        assert_false(peer_health_may_recover(&h, 2, now));
        for (int i = 0; i < 20; i++)
            peer_health_late(&h, 1, now);
        now += PEER_LATE_NS;
        assert_true(peer_health_allows(&h, 1, now));
        assert_true(peer_health_may_recover(&h, 1, now));
        if (trial == RESPONDS)
            peer_health_responded(&h, 1, ZC_NS_PER_MS);
        else if (trial == LATE)
            peer_health_late(&h, 1, now);
        else
            now += ZC_NS_PER_S;
        assert_false(peer_health_may_recover(&h, 1, now));
        peer_health_free(&h);
    }
}

/* One that stays silent is left alone for longer and longer. */
static void test_silent(void **state)
{
    struct peer_health h;
    int64_t now = 1000 * ZC_NS_PER_S, most = 0;
    peer_health_init(&h);
    for (int i = 0; i < 3; i++)
        peer_health_late(&h, 1, now);
    for (int trial = 0; trial < 6; trial++) {
        int64_t from = now;
        while (!peer_health_allows(&h, 1, now))
            now += 10 * ZC_NS_PER_MS;
        assert_true(now - from >= most);
        most = now - from;
        now += 250 * ZC_NS_PER_MS;
        peer_health_late(&h, 1, now);
    }
    assert_int_equal(most, PEER_EXCLUDE_NS);
    peer_health_free(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_liar),
        cmocka_unit_test(test_standstill),
        cmocka_unit_test(test_recovery_is_awaited_once),
        cmocka_unit_test(test_silent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
