/* SPDX-License-Identifier: Apache-2.0 */
/* Unit tests of the journal of lost changes: its format, and its life across mounts. */
#include "data/staging/losses/format.h"
#include "stagetest.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* Every later release must read these bytes. */
#define GOLDEN                                                                                     \
    "83fb36dc +write script: a%20b%0A%25   17  \n"                                                 \
    "8eb9ca1f +mapping script: b profile=ml  18  \n"                                               \
    "d4b062d0 +deletion script: c  v1 19  \n"                                                      \
    "a7e1d7b8 +empty script: d   20  \n"                                                           \
    "311b2fce +fragment script: e default v2 21 01-23 bisr\n"                                      \
    "c930689e +deferred script: f  v3 22  \n"                                                      \
    "f037ce73 +unrecorded script: g   23  b\n"
#define ENDS_B "9258de16 -write script: b\n"
#define LATER_FIELD "62fe26d4 +write script: h   24  xb more\n"

static bool syncs_fail;

int fsync(int fd)
{
    errno = ENOSPC;
    return syncs_fail ? -1 : 0;
}

static void put_journal(const char *dir, const char *id, const char *bytes, size_t n)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/staged", dir);
    mkdir(path, 0700);
    snprintf(path, sizeof(path), "%s/staged/%s.lost", dir, id);
    zc_autoclose int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_int_equal(write(fd, bytes, n), n);
}

static void add_name(void *names, const char *id, const char *identity, const char *path,
                     enum zc_loss_kind kind)
{
    zc_buf_addf(names, "%c%c", path[0], "WMDEF??"[kind]);
}

/* Checks what a crash would leave: the first letter of each path, and a letter for its kind. */
static void assert_left(const char *dir, const char *expected)
{
    char path[PATH_MAX];
    zc_autobuf struct zc_buf names = {0};
    snprintf(path, sizeof(path), "%s/staged", dir);
    assert_int_equal(zc_stage_inspect_losses(path, add_name, &names), 0);
    assert_string_equal(names.len ? names.p : "", expected);
}

/* Returns the total size of the journals. */
static off_t journal_bytes(const char *dir)
{
    char pattern[PATH_MAX];
    glob_t found = {0};
    struct stat st;
    off_t bytes = 0;
    snprintf(pattern, sizeof(pattern), "%s/staged/*.lost", dir);
    glob(pattern, 0, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++)
        bytes += stat(found.gl_pathv[i], &st) == 0 ? st.st_size : 0;
    globfree(&found);
    return bytes;
}

static void the_golden_lines_are_read_and_written(void **state)
{
    autotable t = {0};
    zc_autobuf struct zc_buf text = {0};
    for (const char *line = GOLDEN; *line; line = strchr(line, '\n') + 1)
        assert_int_equal(loss_format_apply_line(&t, line, strcspn(line, "\n")), 0);
    const struct loss *fragment = loss_table_get(&t, "script:", "e", ZC_LOSS_FRAGMENT);
    assert_string_equal(t.at[0]->path, "a b\n%");
    assert_string_equal(fragment->credentials, "default");
    assert_string_equal(fragment->version, "v2");
    assert_string_equal(fragment->facts.mark, "01-23");
    assert_int_equal(fragment->facts.written_ns, 21);
    assert_true(t.at[6]->facts.base_known && !t.at[6]->facts.inherited);
    for (size_t i = 0; i < t.n; i++)
        loss_format_add_line(&text, t.at[i], false);
    loss_format_add_line(
        &text, &(struct loss){.identity = t.at[1]->identity, .path = t.at[1]->path}, true);
    assert_string_equal(text.p, GOLDEN ENDS_B);
}

/* A full disk or a power failure can cut the journal anywhere, and a later line may follow. */
static void damage_costs_only_its_own_line(void **state)
{
    static const char all[] = "aWbMcDdEeFfDgF";
    char *dir = ct_mkdir(), bytes[sizeof(GOLDEN "\n" LATER_FIELD)], expected[sizeof(all) + 2];
    for (size_t cut = 0, lines = 0; cut < strlen(GOLDEN); cut++) {
        lines += GOLDEN[cut] == '\n';
        int n = snprintf(bytes, sizeof(bytes), "%.*s\n" LATER_FIELD, (int)cut, GOLDEN);
        put_journal(dir, "000000000001", bytes, (size_t)n);
        snprintf(expected, sizeof(expected), "%.*shW", (int)(2 * lines), all);
        assert_left(dir, expected);
    }
    ct_rmdir(dir);
}

static void a_journal_ends_only_its_own_entries(void **state)
{
    for (int order = 0; order < 2; order++) {
        char *dir = ct_mkdir();
        put_journal(dir, order ? "000000000001" : "000000000002", ENDS_B, strlen(ENDS_B));
        put_journal(dir, order ? "000000000002" : "000000000001", GOLDEN, strlen(GOLDEN));
        assert_left(dir, "aWbMcDdEeFfDgF");
        ct_rmdir(dir);
    }
}

static void only_a_report_removes_the_journal(void **state)
{
    struct st_world w;
    struct zc_error err = {0};
    char *dir = ct_mkdir();
    put_journal(dir, "000000000001", GOLDEN ENDS_B, strlen(GOLDEN ENDS_B));
    st_open(&w, dir, 0, false);
    st_close(&w);
    assert_left(dir, "aWcDdEeFfDgF");
    st_open(&w, dir, 0, false);
    assert_int_equal(zc_stage_report_inherited_fragments(w.stage, &err), -EIO);
    assert_non_null(strstr(err.text, "namely 'e', 'g'"));
    assert_int_equal(zc_stage_report_losses(w.stage, NULL, &err), -EIO);
    assert_non_null(strstr(err.text, "namely 'c', 'f'"));
    st_close(&w);
    assert_int_equal(journal_bytes(dir), 0);
    ct_rmdir(dir);
}

/* The mount cannot complete a journal of its own, and the last line of the earlier one is partial. */
static void a_mount_on_a_full_disk_continues_the_earlier_journal(void **state)
{
    struct st_world w;
    char *dir = ct_mkdir();
    put_journal(dir, "000000000001", GOLDEN, strlen(GOLDEN) - 5);
    syncs_fail = true;
    st_open(&w, dir, 0, false);
    zc_stage_end_loss(w.stage, &w.src, "b", ZC_LOSS_WRITE);
    zc_stage_note_loss(w.stage, &w.src, "z", ZC_LOSS_WRITE);
    assert_left(dir, "aWcDdEeFfDzW");
    st_close(&w);
    syncs_fail = false;
    ct_rmdir(dir);
}

static void a_source_reports_only_the_losses_of_its_credentials(void **state)
{
    struct st_world w;
    struct zc_error err = {0};
    char *dir = ct_mkdir();
    put_journal(dir, "000000000001", GOLDEN, strlen(GOLDEN));
    st_open(&w, dir, 0, false);
    w.src.credentials = "default";
    assert_int_equal(zc_stage_report_losses(w.stage, &w.src, &err), -EIO);
    assert_left(dir, "bM");
    st_close(&w);
    ct_rmdir(dir);
}

static void a_timer_finds_the_save_that_supersedes_a_deleted_fragment(void **state)
{
    struct st_world *w = *state;
    struct zc_attr attr;
    char dir[PATH_MAX], version[40];
    zc_stage_stop(w->stage);
    zc_stage_free(w->stage);
    put_journal(w->dir, "000000000001", GOLDEN, strlen(GOLDEN));
    snprintf(dir, sizeof(dir), "%s/staged", w->dir);
    const struct zc_stage_config config = {
        .dir = dir, .cache = w->cache, .fetch = w->fetch, .fragment_check_ns = ZC_NS_PER_MS};
    assert_int_equal(zc_stage_new(&config, &w->stage), 0);
    st_recover(w);
    /* The store lacks the files of the deletions, whose comparison follows that of the fragments. */
    ST_UNTIL(zc_stage_count_losses(w->stage, ZC_LOSS_DELETION) == 0);
    assert_int_equal(zc_stage_count_losses(w->stage, ZC_LOSS_FRAGMENT), 2);
    st_put(w->store, "g", 1, 10, &attr, version);
    ST_UNTIL(zc_stage_count_losses(w->stage, ZC_LOSS_FRAGMENT) == 1);
}

static int finish_move(void *world, const char *from, const char *to, const char *mark)
{
    struct st_world *w = world;
    zc_stage_note_undone(w->stage, &w->src, "old/stays", &(struct zc_attr){.version = ""});
    return 0;
}

static void inherited_losses_follow_a_resumed_rename(void **state)
{
    struct st_world w;
    char *dir = ct_mkdir();
    st_open(&w, dir, 0, false);
    zc_stage_note_loss(w.stage, &w.src, "old/x", ZC_LOSS_WRITE);
    zc_stage_move_end(w.stage, zc_stage_move_begin(w.stage, &w.src, "old", "new"), false);
    st_close(&w);
    st_open(&w, dir, 0, false);
    zc_stage_resume_moves(w.stage, &w.src, finish_move, &w);
    assert_left(dir, "nWoD");
    st_close(&w);
    ct_rmdir(dir);
}

static void the_journal_does_not_grow_with_ended_or_repeated_losses(void **state)
{
    struct st_world *w = *state;
    for (int i = 0; i < 1000; i++)
        zc_stage_note_loss(w->stage, &w->src, "a", ZC_LOSS_WRITE);
    assert_true(journal_bytes(w->dir) < 200);
    for (int i = 0; i < 3000; i++) {
        zc_stage_note_deferred(w->stage, &w->src, "b", &(struct zc_attr){.version = "v1"});
        zc_stage_end_loss(w->stage, &w->src, "b", ZC_LOSS_DEFERRED);
    }
    ST_UNTIL(journal_bytes(w->dir) < (off_t)(64 * ZC_KIB));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_golden_lines_are_read_and_written),
        cmocka_unit_test(damage_costs_only_its_own_line),
        cmocka_unit_test(a_journal_ends_only_its_own_entries),
        cmocka_unit_test(only_a_report_removes_the_journal),
        cmocka_unit_test(a_mount_on_a_full_disk_continues_the_earlier_journal),
        cmocka_unit_test(a_source_reports_only_the_losses_of_its_credentials),
        ST_TEST(a_timer_finds_the_save_that_supersedes_a_deleted_fragment),
        cmocka_unit_test(inherited_losses_follow_a_resumed_rename),
        ST_TEST(the_journal_does_not_grow_with_ended_or_repeated_losses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
