/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers of a process's stat and children files. */
#include "base/proc.h"

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>

static bool parse(const char *text, struct zc_proc_stat *out)
{
    zc_autoclose int fd = memfd_create("stat", MFD_CLOEXEC);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    return zc_proc_stat_pread(fd, out);
}

static void test_fields_have_the_numbers_of_the_manual(void **state)
{
    struct zc_proc_stat stat;
    assert_true(parse("1 (a) R (b) S 4 5 6 7 -1 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 "
                      "26 27 28 29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 "
                      "51 52 53\n",
                      &stat));
    assert_string_equal(stat.name, "a) R (b");
    assert_int_equal(stat.state, 'S');
    assert_int_equal(stat.flags, 9);
    assert_int_equal(stat.child_faults, 11);
    assert_int_equal(stat.cpu_ticks, 14 + 15);
    assert_int_equal(stat.start_ticks, 22);
    assert_int_equal(stat.exit_status, 52);
    assert_true(parse("1 () T 4 5 6 7 8 9\n", &stat));
    assert_true(stat.state == 'T' && stat.flags == 9 && stat.exit_status == 0);
}

static void test_a_malformed_file_has_no_fields(void **state)
{
    static const char *const texts[] = {"", "1", "1 (a", "1 (a)", "1 (a) ", "1 ) S (a"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(texts); i++) {
        struct zc_proc_stat stat = {.state = 'R'};
        assert_false(parse(texts[i], &stat));
        assert_int_equal(stat.state, 0);
    }
}

/* Returns a child that has exited, and is not reaped yet. */
static pid_t make_zombie(const char *name, int status)
{
    siginfo_t info;
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_NAME, name);
        _exit(status);
    }
    assert_int_equal(waitid(P_PID, (id_t)child, &info, WEXITED | WNOWAIT), 0);
    return child;
}

static void test_the_kernel_describes_children(void **state)
{
    static const char name[] = "a\n) R 1 (";
    struct zc_proc_stat stat;
    assert_null(zc_proc_children(0));
    pid_t first = make_zombie(name, 3), second = make_zombie("b", 0);
    zc_autofree pid_t *of_thread = zc_proc_children(0), *of_process = zc_proc_children(getpid());
    const pid_t expected[] = {first, second, 0};
    assert_memory_equal(of_thread, expected, sizeof(expected));
    assert_memory_equal(of_process, expected, sizeof(expected));
    assert_true(zc_proc_stat_read(&stat, "/proc/%d/stat", (int)first));
    assert_string_equal(stat.name, name);
    assert_int_equal(stat.state, 'Z');
    assert_true(waitpid(first, NULL, 0) == first && waitpid(second, NULL, 0) == second);
    assert_false(zc_proc_stat_read(&stat, "/proc/%d/stat", (int)first));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fields_have_the_numbers_of_the_manual),
        cmocka_unit_test(test_a_malformed_file_has_no_fields),
        cmocka_unit_test(test_the_kernel_describes_children),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
