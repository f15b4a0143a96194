/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of recovery records that the disk refuses for a while. The linker redirects their writes to
 * this file (--wrap). */
#include "../unit/support/stagetest.h"
#include "../unit/support/unit.h"
#include "data/staging/recovery/record.h"

#include <errno.h>
#include <stdio.h>

static _Atomic bool disk_is_full;
static _Atomic unsigned refusals;

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker's names */
typeof(stagedir_write_record) __real_stagedir_write_record, __wrap_stagedir_write_record;
int __wrap_stagedir_write_record(int dir, const char *id, const struct stage_record *r, bool sync)
{
    if (!disk_is_full)
        return __real_stagedir_write_record(dir, id, r, sync);
    refusals++;
    return -ENOSPC;
}
/* NOLINTEND(bugprone-reserved-identifier) */

static int has_path(void *path, const struct zc_staged_info *info)
{
    return strcmp(info->path, path) == 0;
}

static bool is_recorded(const struct st_world *w, const char *path)
{
    char dir[400];
    snprintf(dir, sizeof(dir), "%s/staged", w->dir);
    return zc_stage_inspect(dir, has_path, (char *)path) == 1;
}

static void a_missing_record_is_written_once_the_disk_has_space(void **state)
{
    struct st_world *w = *state;
    refusals = 0;
    disk_is_full = true;
    struct zc_staged *f = st_new(w, "x");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    ST_UNTIL(refusals > 1);
    assert_false(is_recorded(w, "x"));
    disk_is_full = false;
    ST_UNTIL(is_recorded(w, "x"));
    zc_staged_discard(f);
    st_leave(f);
}

static void an_outdated_record_is_replaced_once_the_disk_has_space(void **state)
{
    struct st_world *w = *state;
    struct st_answer paused = ST_ANSWER;
    struct zc_staged *f = st_new(w, "old");
    assert_int_equal(st_write(f, 1, 0, 1000), 0);
    ST_UNTIL(is_recorded(w, "old"));
    zc_staged_pause(f, zc_now_ns(), st_answered, &paused);
    assert_int_equal(st_wait(&paused), 0);
    disk_is_full = true;
    assert_int_equal(zc_staged_resume(f, "new", NULL), 0);
    assert_true(is_recorded(w, "old"));
    disk_is_full = false;
    ST_UNTIL(is_recorded(w, "new"));
    zc_staged_discard(f);
    st_leave(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ST_TEST(a_missing_record_is_written_once_the_disk_has_space),
        ST_TEST(an_outdated_record_is_replaced_once_the_disk_has_space),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
