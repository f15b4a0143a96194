/* SPDX-License-Identifier: Apache-2.0 */
/* Unit tests of the error message in recovery records and handover states, which is also the stored
 * form of a fragment's state. Every release must read the same state from the same text. */
#include "stagetest.h"
#include "unit.h"

#include "base/buf.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define ID "a38c2a435c5d"
#define MARK "00112233445566778899aabbccddeeff-0000000000000001"
#define KILLED "incomplete: its writer was killed or has failed"
#define SEEN "; the store has its directory"
#define RENAMED "; its directory was renamed"
#define FILE_BYTES (5 * ZC_MIB) /* two such files exceed the cache */

static const struct message {
    const char *text; /* "": the record has none */
    bool fragment, superseded;
} messages[] = {
    {"", true, false},
    {KILLED, true, false},
    {KILLED SEEN, true, false},
    {KILLED RENAMED, true, false},
    {KILLED SEEN RENAMED, true, false},
    {"incomplete: a cause that only a later release knows", true, false},
    {"incomplete: ", true, false},
    {"incomplete: superseded by a later save", true, true},
    {"incomplete: superseded by the removal of its directory", true, true},
    {"another client has changed the file", false, false},
    {"s3://bucket/incomplete: superseded by x" RENAMED, false, false},
    {"incomplete", false, false},
};

static void format_record(const struct message *m, char *out, size_t size)
{
    struct zc_buf line = {0};
    zc_buf_adds(&line, m->text[0] ? "error " : "");
    for (const char *c = m->text; *c; c++) {
        if (*c == ' ')
            zc_buf_adds(&line, "%20");
        else
            zc_buf_addc(&line, *c);
    }
    zc_buf_adds(&line, m->text[0] ? "\nend\n" : "end\n");
    snprintf(out, size,
             "zcache-staged 1\nsource script:\npath d/x\nmark " MARK "\nsince_ns 1\n%.*s",
             (int)line.len, line.p);
    zc_buf_free(&line);
}

/* Returns a new directory for st_open, in which an earlier mount has left a file. */
static char *leave(const struct message *m)
{
    char *dir = ct_mkdir(), text[512];
    zc_autoclose int at = open(dir, O_RDONLY | O_DIRECTORY);
    assert_int_equal(mkdirat(at, "staged", 0700), 0);
    zc_autoclose int data = openat(at, "staged/" ID ".data", O_WRONLY | O_CREAT, 0600);
    zc_autoclose int record = openat(at, "staged/" ID ".rec", O_WRONLY | O_CREAT, 0600);
    format_record(m, text, sizeof(text));
    assert_int_equal(write(record, text, strlen(text)), strlen(text));
    assert_int_equal(ftruncate(data, FILE_BYTES), 0);
    return dir;
}

static int expect_message(void *user, const struct zc_staged_info *info)
{
    const struct message *m = user;
    assert_string_equal(info->error, m->text);
    assert_int_equal(info->superseded, m->superseded);
    return 1;
}

static int expect_inspected(void *user, const struct zc_staged_info *info)
{
    const struct message *m = user;
    assert_int_equal(info->fragment, m->fragment);
    return expect_message(user, info);
}

/* Replaces the world's stage with one that has got its state by a handover. */
static void hand_over(struct st_world *w, const char *staged)
{
    struct zc_stage_source *sources[] = {&w->src};
    struct zc_state state;
    uint32_t count;
    assert_int_equal(zc_stage_quiesce(w->stage, INT64_MAX), 0);
    assert_int_equal(zc_state_save(&state), 0);
    zc_stage_state(w->stage, &state, sources, 1);
    int *fds = zc_state_fds(&state, &count);
    assert_int_equal(count, 0); /* an inherited file is opened only for its upload */
    free(fds);
    zc_autoclose int saved = zc_state_saved(&state);
    zc_stage_stop(w->stage);
    zc_stage_free(w->stage);

    const struct zc_stage_config config = {
        .dir = staged, .cache = w->cache, .fetch = w->fetch, .inherits = true};
    assert_int_equal(zc_stage_new(&config, &w->stage), 0);
    assert_int_equal(zc_state_load(&state, saved), 0);
    zc_stage_state(w->stage, &state, sources, 1);
    zc_stage_loaded(w->stage);
    assert_int_equal(state.err, 0);
    zc_state_end(&state);
    zc_stage_unquiesce(w->stage);
}

static void a_message_keeps_its_bytes_and_its_meaning(void **state)
{
    for (const struct message *m = messages; m < messages + ZC_ARRAY_SIZE(messages); m++) {
        struct st_world w;
        struct zc_stage_stats stats;
        char *dir = leave(m), path[PATH_MAX], expected[512], found[512] = "";
        snprintf(path, sizeof(path), "%s/staged", dir);
        assert_int_equal(zc_stage_inspect(path, expect_inspected, (void *)m), 1);
        st_open(&w, dir, 0, false);
        assert_int_equal(st_recover(&w), 1);
        hand_over(&w, path);
        assert_int_equal(zc_stage_each(w.stage, expect_message, (void *)m), 1);
        zc_stage_get_stats(w.stage, &stats);
        assert_int_equal(stats.superseded, m->superseded);
        assert_int_equal(stats.unsent, !m->superseded);

        snprintf(path, sizeof(path), "%s/staged/" ID ".rec", dir);
        assert_int_equal(unlink(path), 0); /* stopping writes it again */
        assert_int_equal(zc_stage_stop(w.stage), !m->superseded);
        zc_autoclose int record = open(path, O_RDONLY);
        assert_true(read(record, found, sizeof(found) - 1) > 0);
        format_record(m, expected, sizeof(expected));
        assert_string_equal(found, expected);
        st_close(&w);
        ct_rmdir(dir);
    }
}

static void only_the_message_of_a_fragment_lets_a_write_take_its_space(void **state)
{
    for (const struct message *m = messages; m < messages + ZC_ARRAY_SIZE(messages); m++) {
        struct st_world w;
        char *dir = leave(m);
        st_open(&w, dir, 8 * ZC_MIB, false);
        assert_int_equal(st_recover(&w), 1);
        struct zc_staged *f = st_new(&w, "next");
        assert_int_equal(zc_staged_reserve(f, FILE_BYTES) == 0, m->fragment);
        st_leave(f);
        st_close(&w);
        ct_rmdir(dir);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_message_keeps_its_bytes_and_its_meaning),
        cmocka_unit_test(only_the_message_of_a_fragment_lets_a_write_take_its_space),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
