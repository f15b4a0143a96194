/* SPDX-License-Identifier: Apache-2.0 */
/* The table of tallies: changes, expiry and overflow. */
#include "base/digest.h"
#include "base/tally.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static uint64_t change(struct zc_tallies *t, uint32_t number, uint64_t set, uint64_t clear,
                       int64_t now_s)
{
    struct zc_tally_change c = {zc_hash64(0, &number, sizeof(number)), set, clear};
    return zc_tallies_change(t, c, now_s * ZC_NS_PER_S);
}

static void changes_accumulate_under_their_key(void **state)
{
    struct zc_tallies t;
    zc_tallies_init(&t);
    assert_int_equal(change(&t, 1, 1, 0, 0), 1);
    assert_int_equal(change(&t, 2, 4, 0, 0), 4);
    assert_int_equal(change(&t, 1, 1ULL << 63, 0, 0), 1ULL << 63 | 1);
    assert_int_equal(change(&t, 1, 2, UINT64_MAX << 2, 0), 3);
    assert_int_equal(change(&t, 1, 0, UINT64_MAX, 0), 0);
    assert_int_equal(change(&t, 2, 0, 0, 0), 4);
    zc_tallies_free(&t);
}

static void a_tally_expires_an_hour_after_its_last_change(void **state)
{
    struct zc_tallies t;
    zc_tallies_init(&t);
    change(&t, 1, 1, 0, 0);
    assert_int_equal(change(&t, 1, 2, 0, 3600), 3);
    assert_int_equal(change(&t, 1, 4, 0, 7200), 7);
    assert_int_equal(change(&t, 1, 8, 0, 10801), 8);
    zc_tallies_free(&t);
}

static void a_full_table_forgets_its_oldest_tallies(void **state)
{
    const uint32_t old = 1000000, recent = 10000;
    struct zc_tallies t;
    zc_tallies_init(&t);
    for (uint32_t i = 0; i < old + recent; i++)
        assert_int_equal(change(&t, i, i + 1, 0, i >= old), i + 1);
    for (uint32_t i = old; i < old + recent; i++)
        assert_int_equal(change(&t, i, 0, 0, 2), i + 1);
    zc_tallies_free(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_accumulate_under_their_key),
        cmocka_unit_test(a_tally_expires_an_hour_after_its_last_change),
        cmocka_unit_test(a_full_table_forgets_its_oldest_tallies),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
