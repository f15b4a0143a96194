/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the table of modification times that the nodes of a cluster share. */
#include "backend/shared_mtimes.h"
#include "base/digest.h"
#include "unit.h"

static const struct zc_attr upload = {.version = "v1", .mtime_ns = 1000 * ZC_NS_PER_S};

/* Returns the table's time for a stored file, or -1. */
static int64_t shown(struct zc_shared_mtimes *table, uint64_t key, const char *version,
                     int64_t listed_s)
{
    const struct zc_attr listed = {.version = version, .mtime_ns = listed_s * ZC_NS_PER_S};
    int64_t mtime_ns = -1;
    zc_shared_mtimes_find(table, key, &listed, &mtime_ns);
    return mtime_ns;
}

static void a_time_applies_only_to_its_upload(void **state)
{
    char text[ZC_MTIME_RECORD_CHARS + 1];
    struct zc_shared_mtimes *table = zc_shared_mtimes_new();
    uint64_t key = zc_shared_mtimes_key("s", "a", "b");
    zc_shared_mtimes_add(table, zc_shared_mtimes_key("s", "", "a/b"), &upload, 7, text);
    assert_int_equal(shown(table, key, "v1", 1000), 7);
    assert_int_equal(shown(table, key, "v1", 100), 7); /* dated by the start of the upload */
    assert_int_equal(shown(table, key, "v1", 1010), -1);
    assert_int_equal(shown(table, key, "v2", 1000), -1);
    assert_int_equal(shown(table, zc_shared_mtimes_key("t", "a", "b"), "v1", 1000), -1);
    assert_int_equal(shown(table, zc_shared_mtimes_key("s", "", "ab"), "v1", 1000), -1);
    zc_shared_mtimes_free(table);
}

static void a_late_record_does_not_replace_a_newer_one(void **state)
{
    char older[ZC_MTIME_RECORD_CHARS + 1], newer[ZC_MTIME_RECORD_CHARS + 1];
    struct zc_shared_mtimes *writer = zc_shared_mtimes_new(), *other = zc_shared_mtimes_new();
    zc_shared_mtimes_add(writer, 1, &upload, 8, older);
    zc_shared_mtimes_add(writer, 1, &upload, 7, newer);
    assert_int_equal(zc_shared_mtimes_merge(other, newer, ZC_MTIME_RECORD_CHARS), 0);
    assert_int_equal(zc_shared_mtimes_merge(other, older, ZC_MTIME_RECORD_CHARS), 0);
    assert_int_equal(shown(other, 1, "v1", 1000), 7);
    zc_shared_mtimes_free(writer);
    zc_shared_mtimes_free(other);
}

static void a_full_table_and_its_copy_keep_the_newest_files(void **state)
{
    const int64_t files = 200000, newest = 25000;
    char text[ZC_MTIME_RECORD_CHARS + 1];
    zc_autobuf struct zc_buf all = {0};
    struct zc_shared_mtimes *table = zc_shared_mtimes_new(), *copy = zc_shared_mtimes_new();
    for (int64_t i = 0; i < files; i++)
        zc_shared_mtimes_add(table, zc_hash64(0, &i, sizeof(i)), &upload, i, text);
    zc_shared_mtimes_encode(table, &all);
    assert_in_range(all.len / ZC_MTIME_RECORD_CHARS, newest, 131072);
    assert_int_equal(zc_shared_mtimes_merge(copy, all.p, all.len), 0);
    for (int64_t i = files - newest; i < files; i++)
        assert_int_equal(shown(copy, zc_hash64(0, &i, sizeof(i)), "v1", 1000), i);
    zc_shared_mtimes_free(table);
    zc_shared_mtimes_free(copy);
}

static void a_directory_has_the_time_of_its_latest_event(void **state)
{
    char text[ZC_MTIME_RECORD_CHARS + 1];
    struct zc_shared_mtimes *table = zc_shared_mtimes_new();
    uint64_t key = zc_shared_mtimes_dir_key("s", "a", "b");
    assert_int_equal(key, zc_shared_mtimes_parent_key("s", "a/b/c"));
    assert_int_equal(zc_shared_mtimes_dir_key("s", "", ""), zc_shared_mtimes_parent_key("s", "a"));
    assert_int_not_equal(key, zc_shared_mtimes_key("s", "a", "b"));
    zc_shared_mtimes_edit_dir(table, key, 20, text);
    zc_shared_mtimes_edit_dir(table, key, 10, text);
    zc_shared_mtimes_edit_dir(table, key, 0, text);
    assert_int_equal(zc_shared_mtimes_find_dir(table, key), 20);
    zc_shared_mtimes_set_dir(table, key, 5, text);
    zc_shared_mtimes_edit_dir(table, key, 30, text); /* a late upload from before that call */
    assert_int_equal(zc_shared_mtimes_find_dir(table, key), 5);
    assert_int_equal(zc_shared_mtimes_find_dir(table, key + 1), 0);
    zc_shared_mtimes_free(table);
}

static void a_directory_record_has_its_golden_text(void **state)
{
    char text[ZC_MTIME_RECORD_CHARS + 1];
    struct zc_dir_record record;
    struct zc_shared_mtimes *table = zc_shared_mtimes_new();
    zc_shared_mtimes_edit_dir(table, 0xab, 0x20, text);
    assert_string_equal(text, "00000000000000ab000000000000000100000000000000200000000000000000"
                              "0000000000000020");
    assert_true(zc_shared_mtimes_parse_dir(text, &record));
    assert_true(record.key == 0xab && record.mtime_ns == 0x20 && !record.sets);
    zc_shared_mtimes_add(table, 1, &upload, 7, text);
    assert_false(zc_shared_mtimes_parse_dir(text, &record));
    assert_false(zc_shared_mtimes_parse_dir("", &record));
    zc_shared_mtimes_free(table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_time_applies_only_to_its_upload),
        cmocka_unit_test(a_late_record_does_not_replace_a_newer_one),
        cmocka_unit_test(a_full_table_and_its_copy_keep_the_newest_files),
        cmocka_unit_test(a_directory_has_the_time_of_its_latest_event),
        cmocka_unit_test(a_directory_record_has_its_golden_text),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
