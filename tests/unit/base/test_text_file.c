/* SPDX-License-Identifier: Apache-2.0 */
/* The loader for text files. */
#include "base/text_file.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

static int load(const char *bytes, size_t n, size_t max, struct zc_buf *out, struct zc_error *err)
{
    zc_autoclose int fd = memfd_create("text", MFD_CLOEXEC);
    assert_int_equal(pwrite(fd, bytes, n, 0), n);
    return zc_text_read_fd(fd, "saved", max, out, err);
}

static void test_saved_files_become_text_or_are_refused(void **state)
{
#define BYTES(s) s, sizeof(s) - 1
    static const struct {
        const char *bytes;
        size_t n;
        const char *text; /* NULL: refused */
    } rows[] = {
        {BYTES(""), ""},
        {BYTES("\xef\xbb\xbf"), ""},
        {BYTES("\xef\xbb\xbfk = v\r\n"), "k = v\r\n"},
        {BYTES("# B\xfcro\n"), "# B\xfcro\n"}, /* Windows-1252 */
        {BYTES("\xff\xfek\0\n\0")},            /* UTF-16, as PowerShell 5 writes it */
        {BYTES("\xfe\xff\0k\0\n")},
        {BYTES("\xff\xfe")},
        {BYTES("k\0\n\0")},
        {BYTES("k = v\n##\0")},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        zc_autosecret struct zc_buf text = {0};
        struct zc_error err = {0};
        int r = load(rows[i].bytes, rows[i].n, ZC_KIB, &text, &err);
        assert_int_equal(r, rows[i].text ? 0 : -EINVAL);
        if (rows[i].text) {
            assert_string_equal(text.p, rows[i].text);
            assert_int_equal(text.len, strlen(rows[i].text));
        } else {
            assert_string_equal(err.text, "cannot read 'saved': it is binary or saved as UTF-16: "
                                          "save it as UTF-8");
        }
    }
}

static void test_a_large_file_is_read_whole_up_to_the_limit(void **state)
{
    static char bytes[100 * ZC_KIB + 1];
    zc_autosecret struct zc_buf text = {0}, too_large = {0};
    struct zc_error err;
    size_t max = sizeof(bytes) - 1;
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (char)('a' + i % 23);
    assert_int_equal(load(bytes, max, max, &text, &err), 0);
    assert_int_equal(text.len, max);
    assert_memory_equal(text.p, bytes, max);
    assert_int_equal(load(bytes, max + 1, max, &too_large, &err), -EFBIG);
    assert_string_equal(zc_error_reason(&err), "it is larger than 100.0 KiB");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_saved_files_become_text_or_are_refused),
        cmocka_unit_test(test_a_large_file_is_read_whole_up_to_the_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
