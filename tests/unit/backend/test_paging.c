/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the detection of listings that do not advance. */
#include "unit.h"

#include "backend/paging.h"

#include <errno.h>
#include <stdio.h>

static int advance(struct zc_paging *p, unsigned token, size_t entries, unsigned name)
{
    char token_text[16], name_text[16];
    snprintf(token_text, sizeof(token_text), "%u", token);
    snprintf(name_text, sizeof(name_text), "%u", name);
    return zc_paging_advance(p, token_text, entries, entries ? name_text : "", NULL);
}

static void a_loop_is_found_within_three_times_its_distinct_pages(void **state)
{
    for (unsigned start = 0; start < 40; start++) {
        for (unsigned length = 1; length < 40; length++) {
            struct zc_paging p = {0};
            unsigned page = 0, count = 0;
            while (count < 1000 && advance(&p, page, 2, page) == 0) {
                page = page + 1 < start + length ? page + 1 : start;
                count++;
            }
            assert_in_range(count, start + length, 3 * (start + length));
        }
    }
}

static void pages_without_a_new_name_are_allowed_up_to_a_limit(void **state)
{
    for (size_t entries = 0; entries <= 1; entries++) {
        struct zc_paging p = {0};
        unsigned token = 0;
        while (token < ZC_PAGING_IDLE_MAX)
            assert_int_equal(advance(&p, token++, entries, 0), 0);
        struct zc_paging continued = p;
        assert_int_equal(advance(&continued, token++, 1, 1), 0);
        assert_int_equal(advance(&continued, token++, 0, 0), 0);
        advance(&p, token++, entries, 0);
        assert_int_equal(advance(&p, token, entries, 0), -EIO);
    }
}

static void tokens_that_recur_in_other_key_ranges_are_no_loop(void **state)
{
    struct zc_paging p = {0};
    for (unsigned name = 0; name < 100; name++)
        assert_int_equal(advance(&p, name % 3, 2, name), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_loop_is_found_within_three_times_its_distinct_pages),
        cmocka_unit_test(pages_without_a_new_name_are_allowed_up_to_a_limit),
        cmocka_unit_test(tokens_that_recur_in_other_key_ranges_are_no_loop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
