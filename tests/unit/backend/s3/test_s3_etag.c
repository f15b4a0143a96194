/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of which ETags become versions, and which objects are versioned by time and size
 * instead. */
#include "backend/s3/etag.h"

#include "unit.h"

#include <stdio.h>
#include <string.h>

#define REAL "\"9e107d9d372bb6826bd81d3542a419d6\""
#define OTHER "\"e4d909c290d0fb1ca068ffaddf22cbd0-7\""

static int setup(void **state)
{
    *state = s3_etags_new();
    return *state ? 0 : -1;
}

static int teardown(void **state)
{
    s3_etags_free(*state);
    return 0;
}

static void note(struct s3_etags *e, const char *etag, int64_t s, uint64_t size, bool listed)
{
    s3_etags_record(e, etag, strlen(etag), s * ZC_NS_PER_S, size, listed);
}

static void expect(struct s3_etags *e, const char *etag, int64_t s, uint64_t size, const char *want)
{
    char version[ZC_VERSION_MAX + 1];
    s3_etags_version(e, etag, strlen(etag), s * ZC_NS_PER_S, size, version);
    assert_string_equal(version, want);
}

static void texts_that_are_no_digest(void **state)
{
    expect(*state, "", 7, 5, "t7:5");
    expect(*state, "\"\"", 7, 5, "t7:5");
    expect(*state, "W/\"\"", 7, 5, "t7:5");
    expect(*state, "\"00000000000000000000000000000000-1\"", 7, 5, "t7:5");
    expect(*state, "\"d41d8cd98f00b204e9800998ecf8427e\"", 7, 5, "t7:5");
    expect(*state, "\"d41d8cd98f00b204e9800998ecf8427e\"", 7, 0,
           "e\"d41d8cd98f00b204e9800998ecf8427e\"");
    /* Without a modification time, even an unreliable ETag is used. */
    expect(*state, "\"00000000000000000000000000000000-1\"", 0, 5,
           "e\"00000000000000000000000000000000-1\"");
}

static void copies_are_proved(void **state)
{
    note(*state, REAL, 7, 5, true);
    note(*state, REAL, 8, 5, true);
    note(*state, OTHER, 9, 6, true);
    expect(*state, REAL, 7, 5, "e" REAL);
    expect(*state, REAL, 8, 5, "e" REAL);
    expect(*state, OTHER, 9, 6, "e" OTHER);
    expect(*state, "W/" REAL, 7, 5, "e" REAL); /* a proxy that compresses makes the ETag weak */
}

static void two_sizes_are_two_contents(void **state)
{
    note(*state, OTHER, 7, 9, true);
    note(*state, REAL, 7, 5, true);
    expect(*state, REAL, 7, 5, "e" REAL);
    note(*state, REAL, 7, 6, false);
    expect(*state, REAL, 7, 5, "t7:5");
    expect(*state, REAL, 7, 6, "t7:6");
    expect(*state, OTHER, 7, 9, "e" OTHER);
    /* Other ETags never evict the record of an unreliable one. */
    for (int i = 0; i < 100000; i++) {
        char etag[40];
        snprintf(etag, sizeof(etag), "\"%032d\"", i);
        note(*state, etag, 7, 5, true);
    }
    expect(*state, REAL, 7, 5, "t7:5");
}

static void the_only_etag_at_two_times(void **state)
{
    note(*state, REAL, 7, 5, true);
    /* a listing and a HEAD may report different times for one object */
    note(*state, REAL, 8, 5, false);
    expect(*state, REAL, 7, 5, "e" REAL);
    note(*state, REAL, 9, 5, true);
    expect(*state, REAL, 9, 5, "t9:5");
    note(*state, OTHER, 9, 5, true);
    expect(*state, REAL, 9, 5, "t9:5"); /* the ETag stays unreliable, so the version is stable */
    expect(*state, OTHER, 9, 5, "e" OTHER);
}

static void an_answer_can_disprove(void **state)
{
    note(*state, REAL, 7, 5, true);
    s3_etags_mark_unreliable(*state, REAL, strlen(REAL));
    expect(*state, REAL, 7, 5, "t7:5");
}

static void a_shared_listing_counts_like_an_own_one(void **state)
{
    struct s3_etags *tracker = s3_etags_new();
    const struct zc_entry page[] = {
        {"dir", {.kind = ZC_KIND_DIR, .version = ""}},
        {"a", {.size = 1, .mtime_ns = ZC_NS_PER_S, .version = "e\"a1\""}},
        {"copy", {.size = 1, .mtime_ns = 2 * ZC_NS_PER_S, .version = "e\"a1\""}},
        {"b", {.size = 1, .mtime_ns = ZC_NS_PER_S, .version = "e\"b2\""}},
    };
    const struct zc_entry other_size = {"c", {.size = 2, .version = "e\"b2\""}};
    const struct zc_entry by_time = {"d", {.size = 1, .version = "t1:1"}};
    assert_true(s3_etags_accept(tracker, page, ZC_ARRAY_SIZE(page)));
    assert_true(s3_etags_differ(tracker));
    assert_false(s3_etags_accept(tracker, &other_size, 1));
    assert_false(s3_etags_accept(tracker, &by_time, 1));
    s3_etags_free(tracker);
}

static void a_full_table_trusts_no_disproved_etag(void **state)
{
    for (int i = 1; i < 10000; i++) {
        char etag[40], version[48];
        snprintf(etag, sizeof(etag), "\"%032d\"", i);
        snprintf(version, sizeof(version), "e%s", etag);
        note(*state, etag, 7, 5, true);
        if (i < 1000) /* a mere collision casts no doubt on an ETag */
            expect(*state, etag, 7, 5, version);
        note(*state, etag, 7, 6, true);
        expect(*state, etag, 7, 6, "t7:6");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_shared_listing_counts_like_an_own_one),
        cmocka_unit_test_setup_teardown(texts_that_are_no_digest, setup, teardown),
        cmocka_unit_test_setup_teardown(copies_are_proved, setup, teardown),
        cmocka_unit_test_setup_teardown(two_sizes_are_two_contents, setup, teardown),
        cmocka_unit_test_setup_teardown(the_only_etag_at_two_times, setup, teardown),
        cmocka_unit_test_setup_teardown(an_answer_can_disprove, setup, teardown),
        cmocka_unit_test_setup_teardown(a_full_table_trusts_no_disproved_etag, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
