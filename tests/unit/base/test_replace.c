/* SPDX-License-Identifier: Apache-2.0 */
/* Atomic replacement of a file. */
#include "base/replace.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

static int fill_disk(void *user, int fd)
{
    assert_int_equal(write(fd, "half", 4), 4);
    return -ENOSPC;
}

static void expect_contents(int dir, const char *name, const char *want)
{
    char text[16] = "";
    struct stat st;
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    assert_true(fd >= 0 && read(fd, text, sizeof(text) - 1) >= 0);
    assert_string_equal(text, want);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
}

static void test_a_failure_keeps_the_file_and_leaves_nothing_else(void **state)
{
    static const struct {
        struct zc_replacement file;
        const char *leftover; /* of a crash; as a link it would redirect a careless write */
    } rows[] = {
        {{.path = "file"}, "file.new"},
        {{.path = "file", .temporary = "new", .sync = true}, "new"},
        {{.path = "file", .shared = true}},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        char path[] = "/tmp/zcache-replace-XXXXXX";
        assert_non_null(mkdtemp(path));
        zc_autoclose int dir = open(path, O_DIRECTORY | O_CLOEXEC);
        struct zc_replacement file = rows[i].file;
        file.dir = dir;
        assert_int_equal(zc_replace(&file, "first", 5), 0);
        if (rows[i].leftover)
            assert_int_equal(symlinkat("file", dir, rows[i].leftover), 0);
        assert_int_equal(zc_replace_with(&file, fill_disk, NULL), -ENOSPC);
        expect_contents(dir, "file", "first");
        assert_int_equal(zc_replace(&file, "2nd", 3), 0);
        expect_contents(dir, "file", "2nd");
        assert_int_equal(zc_replace_with(&file, fill_disk, NULL), -ENOSPC);
        assert_int_equal(unlinkat(dir, "file", 0), 0);
        assert_int_equal(rmdir(path), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_failure_keeps_the_file_and_leaves_nothing_else),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
