/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the parts of shared listings: the wire format, the page cache and the change times. */
#include "backend/change_times.h"
#include "cluster/peer/listing/listing_cache.h"
#include "unit.h"

#include <errno.h>
#include <string.h>

static struct listing_cache cache;

static struct listing_query query_of(enum listing_kind kind, const char *start)
{
    return (struct listing_query){
        .group = 1, .max_age_ns = 10, .kind = kind, .source = "s", .path = "d", .start = start};
}

/* Caches a page of files, listed at time 0. `names` is separated by spaces. */
static void add_page(enum listing_kind kind, const char *start, const char *names,
                     const char *token)
{
    const struct listing_query query = query_of(kind, start);
    struct zc_entry entries[8] = {0};
    struct zc_result result = {.entries = entries, .next_token = token};
    zc_autofree char *copy = strdup(names);
    for (char *rest = copy; rest;)
        entries[result.n++].name = strsep(&rest, " ");
    struct listing_page *page = peer_listing_cache_add(&cache, &query, 0);
    assert_true(peer_listing_cache_complete(&cache, page, &result));
}

static const char *first_name(struct listing_query query, int64_t now_ns)
{
    size_t offset;
    const struct listing_page *page = peer_listing_cache_find(&cache, &query, now_ns, &offset);
    return page ? page->entries.p + offset : "miss";
}

static void pages_answer_the_queries_that_they_cover(void **state)
{
    static const struct {
        enum listing_kind kind;
        const char *start, *first;
    } cases[] = {
        {LISTING_FIRST, "", "a"},
        {LISTING_AFTER, "a0", "b"},
        {LISTING_AFTER, "d", "e"},
        {LISTING_AFTER, "e", "miss"},
        {LISTING_TOKEN, "overlaps", "d"},
        {LISTING_TOKEN, "gap", "miss"},
        {LISTING_TOKEN, "differs", "miss"},
        {LISTING_TOKEN, "unknown", "miss"},
        {LISTING_TREE, "a", "miss"},
        {LISTING_TREE, "b-", "miss"}, /* "b-/" precedes "b/" */
        {LISTING_TREE, "c", "c/1"},
        {LISTING_TREE, "d", "miss"}, /* it may continue on the next page */
        {LISTING_TREE, "z", "z/1"},
    };
    peer_listing_cache_init(&cache, ZC_MIB);
    add_page(LISTING_FIRST, "", "c a b", "overlaps");
    add_page(LISTING_AFTER, "a", "b c d e", "gap");
    add_page(LISTING_AFTER, "f", "g h j", "differs");
    add_page(LISTING_AFTER, "g", "h i k", NULL);
    add_page(LISTING_TREE, "b", "b/1 c-/1 c/1 c/2 d/1", "more");
    add_page(LISTING_TREE, "y", "y/1 z/1", NULL);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        const struct listing_query query = query_of(cases[i].kind, cases[i].start);
        struct listing_query others[] = {query, query, query};
        others[0].group = 2;
        others[1].source = "[scope] s";
        others[2].path = "e";
        assert_string_equal(first_name(query, 10), cases[i].first);
        assert_string_equal(first_name(query, 11), "miss");
        for (size_t j = 0; j < ZC_ARRAY_SIZE(others); j++)
            assert_string_equal(first_name(others[j], 0), "miss");
    }
    uint64_t bytes = cache.bytes;
    add_page(LISTING_TREE, "y", "y/2 z/2", NULL);
    assert_int_equal(cache.bytes, bytes);
    peer_listing_cache_trim(&cache, bytes - 1);
    assert_string_equal(first_name(query_of(LISTING_FIRST, ""), 0), "miss");
    assert_string_equal(first_name(query_of(LISTING_TREE, "z"), 0), "z/2");
    peer_listing_cache_trim(&cache, 0);
}

static void the_wire_format_is_stable(void **state)
{
    static const char request[] = "\1\0\0\0\0\0\0\0\n\0\0\0\0\0\0\0\3s\0d\0x";
    static const char response[] = "\0\1\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0\3\0\0\0t\0"
                                   "n\0v\0\2\4\0\0\0\0\0\0\0\5\0\0\0\0\0\0\0\6\0\0\0\7\0\0\0\1\0\0";
    const struct listing_query query = query_of(LISTING_TREE, "x");
    zc_autobuf struct zc_buf b = {0};
    struct zc_result page;
    int64_t age_ns;
    peer_listing_encode_query(&query, &b);
    assert_int_equal(b.len, sizeof(request));
    assert_memory_equal(b.p, request, b.len);
    assert_int_equal(
        peer_listing_decode_response(response, sizeof(response), LISTING_FIRST, &page, &age_ns),
        LISTING_READY);
    const struct zc_attr *attr = &page.entries[0].attr;
    assert_true(age_ns == 1 && page.attr.mtime_ns == 2 && page.skipped == 3 && attr->archived);
    assert_true(attr->size == 4 && attr->mtime_ns == 5 && attr->mode == 6 && attr->uid == 7);
    zc_buf_reset(&b);
    peer_listing_encode_head(&page, age_ns, &b);
    peer_listing_encode_entry(page.entries, &b);
    assert_int_equal(b.len, sizeof(response));
    assert_memory_equal(b.p, response, b.len);
    free((struct zc_entry *)page.entries);
}

static void invalid_paths_are_rejected(void **state)
{
    char too_long[257] = "";
    memset(too_long, 'x', sizeof(too_long) - 1);
    const char *paths[] = {".", "..", "/a", "a/", "a//b", "a/../b", too_long};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(paths); i++) {
        zc_autobuf struct zc_buf b = {0};
        struct listing_query query = query_of(LISTING_FIRST, "");
        struct zc_result page = {0};
        int64_t age_ns;
        query.path = paths[i];
        peer_listing_encode_query(&query, &b);
        assert_int_equal(peer_listing_decode_query(b.p, b.len, &query), -EBADMSG);
        zc_buf_reset(&b);
        peer_listing_encode_head(&page, 0, &b);
        peer_listing_encode_entry(&(struct zc_entry){.name = paths[i]}, &b);
        assert_int_equal(peer_listing_decode_response(b.p, b.len, LISTING_TREE, &page, &age_ns),
                         -EBADMSG);
    }
}

static void a_change_outdates_the_listings_that_can_show_it(void **state)
{
    for (int what = 0; what < ZC_CHANGED_N; what++) {
        zc_autofree struct zc_change_times *times = zc_change_times_new();
        zc_change_times_note(times, "s", "a/b", (enum zc_changed)what);
        assert_true(zc_change_times_last(times, "s", "") > 0);
        assert_true(zc_change_times_last(times, "s", "a") > 0);
        assert_true(zc_change_times_last(times, "s", "a/b") > 0);
        assert_int_equal(zc_change_times_last(times, "s", "a/b/c/d") > 0, what == ZC_CHANGED_TREE);
        assert_int_equal(zc_change_times_last(times, "s", "a/bc"), 0);
        assert_int_equal(zc_change_times_last(times, "t", "a"), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pages_answer_the_queries_that_they_cover),
        cmocka_unit_test(the_wire_format_is_stable),
        cmocka_unit_test(invalid_paths_are_rejected),
        cmocka_unit_test(a_change_outdates_the_listings_that_can_show_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
