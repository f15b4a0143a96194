/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the tables of attribute records, and of their stored format. */
#include "backend/attrs/internal.h"
#include "base/hex.h"
#include "unit.h"

#include <errno.h>

#define PROGRAM (ZC_ATTRS_TIME | ZC_ATTRS_EXECUTABLE)
#define DATED (ZC_ATTRS_TIME | ZC_ATTRS_TIME_SET)

static const struct zc_attr upload = {.version = "v1"};
static struct zc_attrs *ours, *theirs; /* one source in two daemons */

static int setup(void **state)
{
    const struct zc_attrs_hooks none = {0};
    ours = zc_attrs_open(zc_attrs_registry_new(&none), "s3://bucket");
    theirs = zc_attrs_open(zc_attrs_registry_new(&none), "s3://bucket");
    return 0;
}

static int teardown(void **state)
{
    zc_attrs_registry_free(ours->registry);
    zc_attrs_registry_free(theirs->registry);
    return 0;
}

static void set(uint64_t first, uint64_t end, unsigned flags)
{
    char text[ZC_ATTRS_TEXT];
    for (uint64_t key = first; key < end; key++)
        zc_attrs_set(ours, key, &upload, (struct zc_attrs_value){flags, 7}, text);
}

static void a_record_applies_only_to_its_upload(void **state)
{
    const struct zc_attr again = {.version = "v1", .mtime_ns = zc_wall_ns() + 3600 * ZC_NS_PER_S};
    set(1, 2, PROGRAM);
    assert_int_equal(zc_attrs_find(ours, 1, &upload).flags, PROGRAM);
    assert_int_equal(zc_attrs_find(ours, 2, &upload).flags, 0);
    assert_int_equal(zc_attrs_find(ours, 1, &(struct zc_attr){.version = "v2"}).flags, 0);
    assert_int_equal(zc_attrs_find(ours, 1, &again).flags, 0);
}

static void a_late_record_does_not_undo_a_deletion(void **state)
{
    char older[ZC_ATTRS_TEXT], newer[ZC_ATTRS_TEXT];
    assert_false(zc_attrs_set(ours, 1, &upload, (struct zc_attrs_value){0}, newer));
    assert_true(zc_attrs_set(ours, 1, &upload, (struct zc_attrs_value){PROGRAM, 7}, older));
    assert_true(zc_attrs_set(ours, 1, &upload, (struct zc_attrs_value){0}, newer));
    assert_int_equal(zc_attrs_merge_text(theirs->registry, older), 0);
    assert_int_equal(zc_attrs_find(theirs, 1, &upload).flags, PROGRAM);
    assert_int_equal(zc_attrs_merge_text(theirs->registry, newer), 0);
    assert_int_equal(zc_attrs_merge_text(theirs->registry, older), 0);
    assert_int_equal(zc_attrs_find(theirs, 1, &upload).flags, 0);
}

static void a_change_during_a_save_stays_pending(void **state)
{
    zc_autobuf struct zc_buf bytes = {0};
    set(1, 2, PROGRAM);
    set(2, 3, ZC_ATTRS_TIME);
    attrs_encode(ours, &bytes);
    set(2, 3, ZC_ATTRS_TIME);
    assert_int_equal(attrs_pending(ours), ATTRS_UNSAVED | ATTRS_URGENT | ATTRS_PROGRAM);
    assert_int_equal(attrs_decode(ours, bytes.p, bytes.len, true), 0);
    assert_int_equal(attrs_pending(ours), ATTRS_UNSAVED);
}

static void a_replaced_object_leaves_only_its_missing_records_pending(void **state)
{
    zc_autobuf struct zc_buf older = {0}, newer = {0};
    set(1, 2, PROGRAM);
    attrs_encode(ours, &older);
    set(2, 3, DATED);
    attrs_encode(ours, &newer);
    assert_int_equal(attrs_decode(ours, newer.p, newer.len, true), 0);
    attrs_mark_unsaved(ours, ZC_ATTRS_EXECUTABLE); /* its writer may have evicted the time */
    assert_int_equal(attrs_decode(ours, older.p, older.len, true), 0);
    assert_int_equal(attrs_pending(ours), 0);
    attrs_mark_unsaved(ours, ATTRS_FLAGS | ATTRS_OWN);
    assert_int_equal(attrs_decode(ours, older.p, older.len, true), 0);
    assert_int_equal(attrs_pending(ours), ATTRS_UNSAVED | ATTRS_URGENT);
}

static void a_relayed_record_has_its_mode_and_is_pending_until_it_is_stored(void **state)
{
    zc_autobuf struct zc_buf bytes = {0};
    char text[ZC_ATTRS_TEXT];
    assert_true(zc_attrs_set(ours, 1, &upload, (struct zc_attrs_value){DATED, 7, 0100664}, text));
    assert_int_equal(zc_attrs_merge_text(theirs->registry, text), 0);
    assert_int_equal(zc_attrs_find(theirs, 1, &upload).flags, DATED);
    assert_int_equal(zc_attrs_find(theirs, 1, &upload).mode, 0100664);
    assert_int_equal(attrs_pending(theirs), ATTRS_RELAYED);
    attrs_encode(ours, &bytes);
    assert_int_equal(attrs_decode(theirs, bytes.p, bytes.len, true), 0);
    assert_int_equal(attrs_pending(theirs), 0);
}

static void an_overflow_drops_the_least_valuable_records(void **state)
{
    zc_autobuf struct zc_buf bytes = {0};
    uint64_t after = 0;
    set(0, 1000, PROGRAM);
    set(1000, 100000, DATED);
    assert_int_equal(ours->dropped, 0);
    set(100000, 135000, ZC_ATTRS_TIME);
    assert_int_equal(ours->dropped, ZC_ATTRS_TIME);
    zc_attrs_export(ours->registry, after, &bytes);
    assert_int_equal(zc_attrs_import(theirs->registry, bytes.p, bytes.len, &after), 0);
    for (uint64_t key = 0; key < 100000; key++)
        assert_int_equal(zc_attrs_find(theirs, key, &upload).flags, key < 1000 ? PROGRAM : DATED);
    set(135000, 170000, DATED);
    assert_int_equal(ours->dropped, DATED);
    assert_int_equal(zc_attrs_find(ours, 0, &upload).flags, PROGRAM);
    assert_int_equal(zc_attrs_find(ours, 1000, &upload).flags, 0);
}

static void too_many_unmounted_sources_lose_their_oldest_table(void **state)
{
    const struct attrs_record record = {.key = 1, .sequence = 1, .flags = PROGRAM};
    zc_autobuf struct zc_buf first = {0};
    char text[ZC_ATTRS_TEXT];
    set(1, 2, PROGRAM);
    for (uint64_t id = 1; id <= 1025; id++) {
        attrs_format(id, &record, text);
        assert_int_equal(zc_attrs_merge_text(ours->registry, text), 0);
    }
    zc_attrs_export(ours->registry, 0, &first);
    assert_int_equal(attrs_get_number(first.p), 2);
    assert_int_equal(zc_attrs_find(ours, 1, &upload).flags, PROGRAM);
}

static void a_damaged_object_adds_no_record(void **state)
{
    zc_autobuf struct zc_buf bytes = {0};
    set(1, 3, PROGRAM);
    attrs_encode(ours, &bytes);
    for (size_t i = 0; i < bytes.len; i++) {
        assert_int_equal(attrs_decode(theirs, bytes.p, i, true), -EBADMSG);
        bytes.p[i] ^= 1;
        assert_int_equal(attrs_decode(theirs, bytes.p, bytes.len, true),
                         i < 16 ? -EPROTONOSUPPORT : -EBADMSG);
        bytes.p[i] ^= 1;
    }
    assert_true(zc_attrs_is_empty(theirs));
}

static void the_stored_format_is_stable(void **state)
{
    zc_autobuf struct zc_buf bytes = {0};
    char hex[2 * (ATTRS_FRAME_BYTES + ATTRS_RECORD_BYTES) + 1];
    uint64_t key = zc_attrs_key("bin", "tool");
    set(key, key + 1, PROGRAM);
    ours->records[0].sequence = 1;
    ours->records[0].stored_ns = 2;
    attrs_encode(ours, &bytes);
    zc_hex(hex, bytes.p, bytes.len);
    assert_string_equal(hex, "7a63616368652d61747472732076310a820b2d23fad8621f"
                             "0d39cd65a9969a6901000000000000000200000000000000"
                             "0700000000000000050000000000000052e9d1ec8b985a7a");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_record_applies_only_to_its_upload),
        TEST(a_late_record_does_not_undo_a_deletion),
        TEST(a_change_during_a_save_stays_pending),
        TEST(a_replaced_object_leaves_only_its_missing_records_pending),
        TEST(a_relayed_record_has_its_mode_and_is_pending_until_it_is_stored),
        TEST(an_overflow_drops_the_least_valuable_records),
        TEST(too_many_unmounted_sources_lose_their_oldest_table),
        TEST(a_damaged_object_adds_no_record),
        TEST(the_stored_format_is_stable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
