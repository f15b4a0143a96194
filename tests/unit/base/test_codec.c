/* SPDX-License-Identifier: Apache-2.0 */
/* The decoders of base64, hexadecimal digits, percent escapes and varints. */
#include "base/codec.h"
#include "base/hex.h"
#include "base/varint.h"

#include <errno.h>
#include <string.h>

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

/* `want` is NULL for text that must be rejected. */
static void expect_base64(const char *text, enum zc_base64_form form, const char *want)
{
    char out[8] = "";
    ssize_t n = zc_base64_decode(text, strlen(text), form, 6, out);
    if (want ? n != (ssize_t)strlen(want) || strcmp(out, want) != 0 : n != -EINVAL)
        fail_msg("'%s' in form %d gives %zd", text, form, n);
}

static void test_each_form_of_base64_has_its_strictness(void **state)
{
    static const struct {
        const char *text, *standard, *any;
    } rows[] = {
        {"", "", ""},
        {"Zg==", "f", "f"},
        {"Zm8=", "fo", "fo"},
        {"Zm9vYmFy", "foobar", "foobar"},
        {"+/8=", "\xfb\xff", "\xfb\xff"},
        {"-_8=", NULL, "\xfb\xff"},
        {"Zg", NULL, "f"},
        {"Zg=", NULL, "f"},
        {"Zm9v====", NULL, "foo"},
        {"Zh==", "f", NULL}, /* unused bits are set */
        {"Zm9vA"},
        {"Zm9vA==="},
        {"Zg==Zg=="},
        {" Zg="},
        {"Zm8\n"},
        {"Zm\xc3\xa4"},
        {"Zm9vYmFyZg=="}, /* more than the limit */
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        expect_base64(rows[i].text, ZC_BASE64_STANDARD, rows[i].standard);
        expect_base64(rows[i].text, ZC_BASE64_ANY, rows[i].any);
    }
}

static void test_upper_case_hex_must_be_allowed(void **state)
{
    char out[3] = "";
    assert_false(zc_hex_decode("4a4B", 2, ZC_HEX_LOWER_CASE, out));
    assert_true(zc_hex_decode("4a4B", 2, ZC_HEX_ANY_CASE, out));
    assert_string_equal(out, "JK");
    assert_false(zc_hex_decode("4g", 1, ZC_HEX_ANY_CASE, out));
    assert_false(zc_hex_decode("4", 2, ZC_HEX_ANY_CASE, out));
}

static void test_invalid_percent_escapes_are_kept_or_rejected(void **state)
{
    static const struct {
        const char *text, *decoded;
        bool valid;
    } rows[] = {
        {"", "", true},          {"a+%2f%2F", "a+//", true}, {"%2541", "%41", true},
        {"%", "%", false},       {"a%4", "a%4", false},      {"%4g%41", "%4gA", false},
        {"%%41", "%A", false},   {"a%00", "a", false},       {"a%00%", "a", false},
        {"%a%00b", "%a", false},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        zc_autofree char *lenient = strdup(rows[i].text), *strict = strdup(rows[i].text);
        lenient[zc_percent_decode(lenient, strlen(lenient))] = '\0';
        assert_string_equal(lenient, rows[i].decoded);
        assert_int_equal(zc_percent_decode_strict(strict), rows[i].valid);
    }
}

static void test_varints_hold_exactly_64_bits(void **state)
{
    uint8_t bytes[ZC_VARINT_MAX + 1] = {0};
    uint64_t value = 0;
    assert_int_equal(zc_varint_encode(300, bytes), 2);
    assert_memory_equal(bytes, "\xac\x02", 2);
    assert_int_equal(zc_varint_encode(UINT64_MAX, bytes), ZC_VARINT_MAX);
    assert_int_equal(zc_varint_decode(bytes, sizeof(bytes), &value), ZC_VARINT_MAX);
    assert_true(value == UINT64_MAX);
    assert_int_equal(zc_varint_decode(bytes, ZC_VARINT_MAX - 1, &value), 0);
    bytes[ZC_VARINT_MAX - 1] = 2;
    assert_int_equal(zc_varint_decode(bytes, sizeof(bytes), &value), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_form_of_base64_has_its_strictness),
        cmocka_unit_test(test_upper_case_hex_must_be_allowed),
        cmocka_unit_test(test_invalid_percent_escapes_are_kept_or_rejected),
        cmocka_unit_test(test_varints_hold_exactly_64_bits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
