/* SPDX-License-Identifier: Apache-2.0 */
/* Text for terminals and shells. */
#include "base/text.h"

#include "base/buf.h"

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

static void test_all_forms_agree_on_control_characters(void **state)
{
    static const struct {
        const char *text, *escaped, *one_line, *word;
    } rows[] = {
        {"", "", "", "''"},
        {"s3://b/a=1,x", "s3://b/a=1,x", "s3://b/a=1,x", "s3://b/a=1,x"},
        {"/a[1]", "/a[1]", "/a[1]", "'/a[1]'"},
        {"it's \\", "it's \\", "it's \\", "'it'\\''s \\'"},
        {"a\n'\\", "a\\x0a'\\", "a '\\", "$'a\\x0a\\'\\\\'"},
        {"\033[2J\x7f", "\\x1b[2J\\x7f", " [2J ", "$'\\x1b[2J\\x7f'"},
        {"\xc2\x9bK", "\\xc2\\x9bK", "  K", "$'\\xc2\\x9bK'"},
        {"£Û\xc2", "£Û\xc2", "£Û\xc2", "'£Û\xc2'"}, /* Û ends with the byte 0x9b */
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        zc_autobuf struct zc_buf escaped = {0}, word = {0};
        zc_autofree char *line = strdup(rows[i].text);
        zc_text_add_escaped(&escaped, rows[i].text);
        zc_text_add_shell_word(&word, rows[i].text);
        zc_text_one_line(line);
        assert_string_equal(escaped.p ? escaped.p : "", rows[i].escaped);
        assert_string_equal(line, rows[i].one_line);
        assert_string_equal(word.p, rows[i].word);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_all_forms_agree_on_control_characters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
