/* SPDX-License-Identifier: Apache-2.0 */
#include "base/log.h"

#include "unit.h"
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

static char log_path[] = "/tmp/zcache-test-log-XXXXXX";

static int setup(void **state)
{
    int fd = mkstemp(log_path);
    if (fd < 0)
        return -1;
    close(fd);
    return zc_log_open(log_path);
}

static int teardown(void **state)
{
    zc_log_set_level(ZC_LOG_WARN);
    return unlink(log_path);
}

/* What was written since the last call. */
static char *fresh(void)
{
    static off_t at;
    static char text[1 << 20];
    zc_autoclose int fd = open(log_path, O_RDONLY | O_CLOEXEC);
    ssize_t n = pread(fd, text, sizeof(text) - 1, at);
    assert_true(n >= 0);
    at += n;
    text[n] = '\0';
    return text;
}

static void test_levels(void **state)
{
    zc_err("one");
    zc_warn("two");
    zc_info("three");
    char *t = fresh();
    assert_non_null(strstr(t, " error one\n"));
    assert_non_null(strstr(t, " warn  two\n"));
    assert_null(strstr(t, "three"));
    zc_log_set_level(ZC_LOG_DEBUG);
    zc_debug("four %d", 4);
    assert_non_null(strstr(fresh(), " debug four 4\n"));
    zc_log_set_level(ZC_LOG_ERR);
    zc_warn("five");
    assert_string_equal(fresh(), "");
    zc_log_set_level(ZC_LOG_WARN);
}

static void test_a_name_cannot_forge_a_line(void **state)
{
    zc_err("key %s", "a\n2026-01-01T00:00:00.000Z error forged\r\x1b[2J");
    char *t = fresh();
    assert_ptr_equal(strchr(t, '\n'), t + strlen(t) - 1);
    assert_null(strchr(t, '\x1b'));
    assert_null(strchr(t, '\r'));
}

static void test_long_lines_are_cut(void **state)
{
    char big[10000];
    memset(big, 'x', sizeof(big) - 1);
    big[sizeof(big) - 1] = '\0';
    zc_err("%s", big);
    char *t = fresh();
    size_t n = strlen(t);
    assert_in_range(n, 1000, 2048);
    assert_int_equal(t[n - 1], '\n');
}

static void *writer(void *arg)
{
    for (int i = 0; i < 500; i++)
        zc_info("thread %d line %d end", *(int *)arg, i);
    return NULL;
}

static void test_lines_of_threads_stay_whole(void **state)
{
    pthread_t threads[4];
    int ids[4];
    zc_log_set_level(ZC_LOG_INFO);
    for (int i = 0; i < 4; i++) {
        ids[i] = i;
        assert_int_equal(pthread_create(&threads[i], NULL, writer, &ids[i]), 0);
    }
    for (int i = 0; i < 4; i++)
        pthread_join(threads[i], NULL);
    int lines = 0;
    for (char *save, *l = strtok_r(fresh(), "\n", &save); l; l = strtok_r(NULL, "\n", &save)) {
        int id, line, used = 0;
        char *words = strstr(l, " info  ");
        assert_non_null(words);
        assert_int_equal(sscanf(words, " info  thread %d line %d end%n", &id, &line, &used), 2);
        assert_int_equal(used, (int)strlen(words));
        lines++;
    }
    assert_int_equal(lines, 2000);
    zc_log_set_level(ZC_LOG_WARN);
}

static unsigned count(const char *text, const char *word)
{
    unsigned n = 0;
    for (const char *s = text; (s = strstr(s, word)); s += strlen(word))
        n++;
    return n;
}

/* An outage makes every reader fail in the same way. */
static void test_many_floods_lose_no_count(void **state)
{
    static char formats[100][32];
    for (int kind = 0; kind < 100; kind++) {
        snprintf(formats[kind], sizeof(formats[kind]), "kind %d, line %%d", kind);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
        for (int line = 1; line <= 11; line++)
            zc_warn(formats[kind], line);
#pragma GCC diagnostic pop
    }
    zc_log_flush_suppressed(true);
    assert_int_equal(count(fresh(), "line 11\n"), 100);
}

static void test_a_flood_is_one_line(void **state)
{
    for (int i = 0; i < 5000; i++)
        zc_warn("file %d cannot be read", i);
    zc_err("another matter");
    char *t = fresh();
    assert_int_equal(count(t, "cannot be read\n"), 10);
    assert_non_null(strstr(t, "another matter"));
    zc_log_flush_suppressed(false); /* its minute is not over */
    assert_string_equal(fresh(), "");
    zc_log_flush_suppressed(true);
    t = fresh();
    assert_non_null(strstr(t, " warn  4990 more messages like this one in "));
    assert_non_null(strstr(t, ": file 4999 cannot be read\n"));
    assert_int_equal(count(t, "\n"), 1);
    zc_log_flush_suppressed(true);
    assert_string_equal(fresh(), "");
}

/* In a process of its own, as the log goes to stderr until it is sent elsewhere, and not back. */
static void test_the_journal_gets_priorities(void **state)
{
    static const struct {
        const char *stream; /* NULL: the right one */
        const char *begin;
    } cases[] = {{NULL, "<4>careful\n"}, {"1:2", "2"}, {"", "2"}, {"x", "2"}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        int p[2];
        char text[200] = "", own[64];
        struct stat st;
        assert_int_equal(pipe(p), 0);
        assert_int_equal(fstat(p[1], &st), 0);
        snprintf(own, sizeof(own), "%llu:%llu", (unsigned long long)st.st_dev,
                 (unsigned long long)st.st_ino);
        pid_t pid = fork();
        if (pid == 0) {
            setenv("JOURNAL_STREAM", cases[i].stream ? cases[i].stream : own, 1);
            dup2(p[1], STDERR_FILENO);
            execl("/proc/self/exe", "log", "warn", NULL);
            _exit(1);
        }
        close(p[1]);
        assert_true(read(p[0], text, sizeof(text) - 1) > 0);
        close(p[0]);
        assert_int_equal(waitpid(pid, NULL, 0), pid);
        assert_memory_equal(text, cases[i].begin, strlen(cases[i].begin));
    }
}

static void test_open_failures(void **state)
{
    assert_int_equal(zc_log_open("/nonexistent/dir/log"), -ENOENT);
    zc_err("still here");
    assert_non_null(strstr(fresh(), "still here"));
}

int main(int argc, char **argv)
{
    if (argc > 1) {
        zc_warn("careful");
        return 0;
    }
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_levels),
        cmocka_unit_test(test_a_name_cannot_forge_a_line),
        cmocka_unit_test(test_long_lines_are_cut),
        cmocka_unit_test(test_lines_of_threads_stay_whole),
        cmocka_unit_test(test_open_failures),
        cmocka_unit_test(test_a_flood_is_one_line),
        cmocka_unit_test(test_many_floods_lose_no_count),
        cmocka_unit_test(test_the_journal_gets_priorities),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
