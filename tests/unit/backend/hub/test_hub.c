/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the Hub's URLs, headers and table of files. */
#include "unit.h"

#include "backend/hub/headers.h"
#include "backend/hub/pages.h"
#include "config/source/source.h"

#include <errno.h>
#include <string.h>

#define HELLO_BLOB "ce013625030ba8dba906f756967f9e9ca394464a" /* from git hash-object */
#define HELLO_SHA256 "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03"

static void urls_yield_repository_revision_and_directory(void **state)
{
    static const char *const cases[][4] = {
        {"hf://o/n/", "o/n", "main", ""},
        {"HF://models/o/n@v1.0/a/b", "o/n", "v1.0", "a/b"},
        {"hf://datasets/o/n@refs/convert/parquet/x", "datasets/o/n", "refs/convert/parquet", "x"},
        {"hf://spaces/o/n/tree/a@b%20", "spaces/o/n", "main", "tree/a@b%20"},
        {"https://huggingface.co/o/n?library=x#top", "o/n", "main", ""},
        {"https://hf.co/o/n.git", "o/n", "main", ""},
        {"hf://huggingface.co/o/n", "o/n", "main", ""},
        {"https://huggingface.co/o/n/commit/abc123", "o/n", "abc123", ""},
        {"http://www.huggingface.co/o/n/tree/refs%2Fpr%2F1/a%20b/", "o/n", "refs/pr/1", "a b"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        assert_int_equal(zc_source_parse(cases[i][0], &s, NULL), 0);
        assert_string_equal(s.bucket, cases[i][1]);
        assert_string_equal(s.revision, cases[i][2]);
        assert_string_equal(s.prefix, cases[i][3]);
        zc_source_free(&s);
    }
}

static void invalid_urls_are_refused_with_a_remedy(void **state)
{
    static const char *const cases[][2] = {
        {"hf://", "with its owner"},
        {"hf://gpt2", "with its owner"},
        {"hf://datasets/squad", "with its owner"},
        {"hf://o/..", "with its owner"},
        {"hf://o/n?x", "with its owner"},
        {"hf://o/n:v1", "@REVISION"},
        {"hf://buckets/o/n", "only the Hub's models"},
        {"hf://o/n@", "empty revision"},
        {"hf://o/n@%2F", "empty revision"},
        {"hf://o/n@a%00b", "control character"},
        {"hf://o/n@%2e%2e", "'..'"},
        {"hf://o/n/a/../b", "'..'"},
        {"hf:/o/n", "write hf://o/n"},
        {"huggingface.co/o/n", "write https://huggingface.co/o/n"},
        {"https://huggingface.co/o/n/blob/v1/config.json", "write hf://o/n@v1"},
        {"https://huggingface.co/datasets/o/n/viewer/x", "write hf://datasets/o/n@main"},
        {"https://huggingface.co.example.org/o/n", "not a source"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        struct zc_error err = {0};
        if (zc_source_parse(cases[i][0], &s, &err) != -EINVAL || !strstr(err.text, cases[i][1]))
            fail_msg("%s: %s", cases[i][0], err.text);
    }
}

static void a_pause_lasts_until_all_exhausted_limits_are_reset(void **state)
{
    assert_int_equal(hub_rate_limit_s("\"resolvers\";r=0;t=172"), 172);
    assert_int_equal(hub_rate_limit_s("a; t=9; r=0, b;r=5;t=300, c;r=0;t=3"), 9);
    assert_int_equal(hub_rate_limit_s("a;r=0;t=99999999999999999999"), HUB_PAUSE_MAX_S);
    assert_int_equal(hub_rate_limit_s("a;r=0;t=-5"), -1);
    assert_int_equal(hub_rate_limit_s(""), -1);
}

static void an_unusable_next_link_is_an_error_and_not_the_end(void **state)
{
    zc_autofree char *url = NULL;
    assert_int_equal(hub_next_page("", &url), 0);
    assert_int_equal(hub_next_page("</a?b>; rel=\"prev\"", &url), 0);
    assert_int_equal(hub_next_page("</a>; rel=\"next\"", &url), -EBADMSG);
    assert_int_equal(hub_next_page("</a?b; rel=\"next\"", &url), -EBADMSG);
    assert_int_equal(hub_next_page("</a?b>; rel=prev, </a?c=1,2>; x=y; REL=next", &url), 1);
    assert_string_equal(url, "/a?c=1,2");
}

static int add_file(struct hub_tree *tree, const char *path, const char *oid, json_int_t size,
                    const char *lfs)
{
    json_auto_t *page =
        json_pack("[{s:s s:s s:s s:I s:o*}]", "type", "file", "path", path, "oid", oid, "size",
                  size, "lfs", lfs ? json_pack("{s:s s:I}", "oid", lfs, "size", size) : NULL);
    return hub_tree_add(tree, "p", page, NULL);
}

static void entries_need_a_hash_that_identifies_their_bytes(void **state)
{
    struct hub_tree tree = {0};
    assert_int_equal(add_file(&tree, "p/a", "abc", 6, NULL), -EBADMSG);
    assert_int_equal(add_file(&tree, "p/a", HELLO_BLOB, 6, "****"), -EBADMSG);
    assert_int_equal(add_file(&tree, "p/a", HELLO_BLOB, -1, NULL), -EBADMSG);
    assert_int_equal(add_file(&tree, "pq/a", HELLO_BLOB, 6, NULL), -EBADMSG);
    assert_int_equal(add_file(&tree, "p/git", HELLO_BLOB, 6, NULL), 0);
    assert_int_equal(add_file(&tree, "p/lfs", HELLO_BLOB, 6, HELLO_SHA256), 0);
    assert_string_equal(tree.files[0]->version, "git:" HELLO_BLOB);
    assert_string_equal(tree.files[1]->version, "lfs:" HELLO_SHA256);
    for (size_t i = 0; i < tree.n; i++) {
        assert_true(hub_file_matches(tree.files[i], "hello\n", 6));
        assert_false(hub_file_matches(tree.files[i], "hallo\n", 6));
    }
    hub_tree_free(&tree);
}

/* Lists in pages of one entry, and compares the names. */
static void expect_names(const struct hub_tree *tree, struct zc_req req, const char *expected)
{
    zc_autobuf struct zc_buf names = {0};
    char token[HUB_TOKEN_BYTES];
    req.max = 1;
    zc_buf_adds(&names, "");
    do {
        struct http_listing listing = {0};
        assert_int_equal(hub_tree_list(tree, &req, &listing, token), 0);
        for (size_t i = 0; i < req.result.n; i++)
            zc_buf_addf(&names, "%s ", req.result.entries[i].name);
        http_listing_free(&listing);
        req.token = req.result.next_token;
    } while (req.token);
    assert_string_equal(names.p, expected);
}

static void unordered_and_repeated_entries_are_listed_once_in_order(void **state)
{
    static const char *const paths[] = {"p/a0", "p/a/y/z", "p/a.b", "p/../up", "p/a/x", "p/a0"};
    struct hub_tree tree = {0};
    struct zc_attr attr;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(paths); i++)
        assert_int_equal(add_file(&tree, paths[i], HELLO_BLOB, 6, NULL), 0);
    hub_tree_finish(&tree);
    expect_names(&tree, (struct zc_req){.path = ""}, "a.b a a0 ");
    expect_names(&tree, (struct zc_req){.path = "a"}, "x y ");
    expect_names(&tree, (struct zc_req){.path = "a0"}, "");
    expect_names(&tree, (struct zc_req){.path = "", .after = "a.b"}, "a a0 ");
    expect_names(&tree, (struct zc_req){.path = "", .from = "a"}, "a/x a/y/z a0 ");
    assert_int_equal(hub_tree_stat(&tree, "a/y", &attr), 0);
    assert_int_equal(attr.kind, ZC_KIND_DIR);
    assert_int_equal(hub_tree_stat(&tree, "a.", &attr), -ENOENT);
    hub_tree_free(&tree);
}

/* Caches and other releases have pages in this format. */
static void stored_pages_are_accepted_only_whole_and_in_order(void **state)
{
    static const char first[] = "recursive=true\0cursor=x\0b\0git:" HELLO_BLOB "\0"
                                "6";
    static const char last[] = "cursor=x\0\0a\0lfs:" HELLO_SHA256 "\0"
                               "7\0b\0git:" HELLO_BLOB "\0"
                               "6";
    zc_autobuf struct zc_buf encoded = {0};
    struct hub_pages all = {0};
    struct zc_manifest *m = &all.manifest;
    hub_pages_init(&all);
    assert_int_equal(m->append(m, last, sizeof(last)), -ESTALE);
    assert_int_equal(m->append(m, first, sizeof(first)), 0);
    assert_int_equal(m->append(m, first, sizeof(first)), -ESTALE);
    assert_int_equal(m->append(m, last, sizeof(last) - 1), -EBADMSG);
    assert_int_equal(m->append(m, last, sizeof(last) - 2), -EBADMSG);
    assert_false(m->complete);
    assert_int_equal(m->append(m, last, sizeof(last)), 0);
    assert_true(m->complete);
    expect_names(&all.tree, (struct zc_req){.path = ""}, "a b ");
    m->encode(m, 1, &encoded);
    m->encode(m, 2, &encoded);
    assert_int_equal(encoded.len, sizeof(last));
    assert_memory_equal(encoded.p, last, sizeof(last));
    hub_pages_free(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(urls_yield_repository_revision_and_directory),
        cmocka_unit_test(invalid_urls_are_refused_with_a_remedy),
        cmocka_unit_test(a_pause_lasts_until_all_exhausted_limits_are_reset),
        cmocka_unit_test(an_unusable_next_link_is_an_error_and_not_the_end),
        cmocka_unit_test(entries_need_a_hash_that_identifies_their_bytes),
        cmocka_unit_test(unordered_and_repeated_entries_are_listed_once_in_order),
        cmocka_unit_test(stored_pages_are_accepted_only_whole_and_in_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
