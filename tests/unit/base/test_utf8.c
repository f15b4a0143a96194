/* SPDX-License-Identifier: Apache-2.0 */
/* UTF-8 in names, which may be any bytes. */
#include "base/json.h"
#include "base/utf8.h"

#include <string.h>

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

static void test_json_replaces_only_the_invalid_bytes(void **state)
{
    static const char *const rows[][2] = {
        {"ü日😀", "ü日😀"},
        {"ü\xfc日", "ü\ufffd日"},
        {"\xe6\x97", "\ufffd\ufffd"},                     /* truncated */
        {"\xc0\xaf", "\ufffd\ufffd"},                     /* overlong */
        {"\xed\xa0\x80", "\ufffd\ufffd\ufffd"},           /* a surrogate */
        {"\xf4\x90\x80\x80", "\ufffd\ufffd\ufffd\ufffd"}, /* above U+10FFFF */
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        json_auto_t *v = zc_json_string(rows[i][0]);
        assert_string_equal(json_string_value(v), rows[i][1]);
        assert_int_equal(zc_utf8_is_valid(rows[i][0], strlen(rows[i][0])), i == 0);
    }
}

static void test_characters_have_their_width_on_a_terminal(void **state)
{
    static const struct {
        const char *text;
        size_t length, width;
    } rows[] = {
        {"ab", 1, 1},     {"ü", 2, 1},      {"日", 3, 2}, {"😀", 4, 2},   {"\u0301", 2, 0},
        {"\uff76", 3, 1}, {"\u2705", 3, 2}, {"\t", 1, 1}, {"\xfc", 0, 1}, {"\xed\xa0\x80", 0, 1},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        assert_int_equal(zc_utf8_length(rows[i].text), rows[i].length);
        assert_int_equal(zc_utf8_width(rows[i].text), rows[i].width);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_json_replaces_only_the_invalid_bytes),
        cmocka_unit_test(test_characters_have_their_width_on_a_terminal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
