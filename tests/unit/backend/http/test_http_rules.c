/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that all HTTP stores share: redirects, ranges, and directories from flat listings. */
#include "unit.h"

#include "backend/http/listing.h"
#include "backend/http/range.h"
#include "backend/http/redirect.h"
#include "net/client/url.h"

#include <errno.h>
#include <string.h>

#define FROM "https://store.test/b/key?secret=1"

static void urls_yield_the_host_that_is_contacted(void **state)
{
    static const struct {
        const char *text, *host, *authority; /* host NULL: refused */
        unsigned port;
    } cases[] = {
        {"HTTPS://Store.test:443/b?q", "Store.test", "Store.test", 443},
        {"http://store_1:443", "store_1", "store_1:443", 443},
        {"http://[::1]/", "::1", "[::1]", 80},
        {"http://[::1]:80/", "::1", "[::1]", 80},
        {"http://[fe80::1%25eth0]:9000", "fe80::1%eth0", "[fe80::1%25eth0]:9000", 9000},
        {"http://127.1/", "127.0.0.1", "127.1", 80},
        {"http:///store.test"},
        {"http://store.test:/"},
        {"http://store.test:0/"},
        {"http://store.test:65536/"},
        {"http://[::1/"},
        {"http://user@store.test/"},
        {"ftp://store.test/"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_url url;
        assert_int_equal(zc_url_parse(cases[i].text, &url), cases[i].host ? 0 : -EINVAL);
        if (!cases[i].host)
            continue;
        assert_string_equal(url.host, cases[i].host);
        assert_string_equal(url.authority, cases[i].authority);
        assert_int_equal(url.port, cases[i].port);
    }
}

static void locations_resolve_against_the_request(void **state)
{
    static const char *const cases[][2] = {
        {"https://cdn.test/x?a=b#c", "https://cdn.test/x?a=b"},
        {"//cdn.test:8443/x", "https://cdn.test:8443/x"},
        {"/x/../y?u=http://z", "https://store.test/x/../y?u=http://z"},
        {"https://cdn.test/a/../%2f%C3+?s=%2B%3d+", "https://cdn.test/a/../%2f%C3+?s=%2B%3d+"},
        {"other", "https://store.test/b/other"},
        {"?a=b", "https://store.test/b/key?a=b"},
        {"@cdn.test", "https://store.test/b/@cdn.test"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct http_redirects r = {.store = FROM};
        zc_autofree char *url = NULL;
        assert_int_equal(http_redirect_follow(&r, FROM, cases[i][0], &url, NULL), 0);
        assert_string_equal(url, cases[i][1]);
    }
}

static void only_allowed_targets_are_followed(void **state)
{
    static const struct {
        const char *location, *endpoints;
        int result;
    } cases[] = {
        {"http://store.test/?secret", NULL, -EACCES},
        {"http://cdn.test/", "http://cdn.test", -EACCES},
        {"file:///secret", NULL, -EIO},
        {"https://store.test@cdn.test/", NULL, -EIO},
        {"/a secret", NULL, -EIO},
        {"", NULL, -EIO},
        {"/x", "", 0},
        {"https://STORE.test:443/x", "", 0},
        {"https://store.test:444/?secret", "", -EACCES},
        {"https://cdn.test/x", "https://a.test,https://cdn.test/", 0},
        {"https://cdn.test.other.test/", "https://cdn.test", -EACCES},
        {"https://a.b.cdn.test/", "https://*.cdn.test", 0},
        {"https://othercdn.test/", "https://*.cdn.test", -EACCES},
        {"https://cdn.test/", "https://*.cdn.test", -EACCES},
        {"https://other.test%00.cdn.test/", "https://*.cdn.test", -EIO},
        {"https://[::1%25a.cdn.test]/", "https://*.cdn.test", -EACCES},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct http_redirects r = {.store = FROM, .endpoints = cases[i].endpoints};
        struct zc_error err = {0};
        zc_autofree char *url = NULL;
        assert_int_equal(http_redirect_follow(&r, FROM, cases[i].location, &url, &err),
                         cases[i].result);
        assert_null(strstr(err.text, "secret"));
    }
}

static void a_redirect_loop_ends(void **state)
{
    struct http_redirects r = {.store = FROM};
    for (int i = 0; i <= HTTP_REDIRECTS_MAX; i++) {
        zc_autofree char *url = NULL;
        assert_int_equal(http_redirect_follow(&r, FROM, FROM, &url, NULL),
                         i < HTTP_REDIRECTS_MAX ? 0 : -EIO);
    }
}

static void only_the_requested_range_is_accepted(void **state)
{
    static const struct {
        uint64_t off;
        int status, length;
        const char *range;
        bool accepted;
        uint64_t total;
    } cases[] = {
        {5, 206, 10, "bytes 5-14/99", true, 99},
        {5, 206, -1, "bytes 5-14/*", true, UINT64_MAX},
        {5, 206, 10, "bytes 0-9/99", false, 99},
        {5, 206, 9, "bytes 5-13/14", false, 14},
        {0, 206, 10, "", false, UINT64_MAX},
        {5, 200, 10, "bytes 5-14/99", true, 99},
        {5, 200, 99, "bytes 5-14/99", false, 99},
        {0, 200, 99, "", true, 99},
        {5, 200, 99, "", false, 99},
        {0, 200, 9, "", false, 9},
        {0, 204, -1, "", false, UINT64_MAX},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_http response = {.status = cases[i].status, .content_length = cases[i].length};
        struct zc_req req = {.off = cases[i].off, .len = 10};
        assert_int_equal(!http_range_mismatch(&response, cases[i].range, &req), cases[i].accepted);
        assert_int_equal(http_range_total(&response, cases[i].range), cases[i].total);
    }
}

static void keys_become_directory_entries(void **state)
{
    /* The first letter of a key says whether it is an object, a marker or a prefix. */
    static const struct {
        const char *from, *keys[6], *entries;
        unsigned skipped;
    } cases[] = {
        {NULL, {"od/", "od/z", "od/a", "pd/y/", "pd/b/"}, "b/ y/ z a ", 0},
        {NULL, {"od/a", "pd/a/"}, "a/ ", 1},
        {NULL, {"md/a", "pd/a/", "md/b"}, "a/ b/ ", 0},
        {NULL, {"pd//", "pd/../", "od/.", "od/\xff", "oe/a"}, "", 5},
        {"a", {"od/a/", "od/a/x", "od/b//x", "od/c"}, "a/ a/x b/ c ", 1},
        {"a", {"od/a/y", "od/a/x"}, NULL},
        {"a", {"od/a.txt", "od/a/x"}, NULL},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct http_listing l = {.prefix = "d/", .from = cases[i].from};
        struct zc_result page = {0};
        zc_autobuf struct zc_buf names = {0};
        for (const char *const *key = cases[i].keys; *key; key++) {
            struct zc_attr attr = http_attr(**key == 'o' ? "v" : NULL, 0, 0, false);
            if (**key == 'p')
                http_listing_add_prefix(&l, *key + 1, strlen(*key + 1));
            else
                http_listing_add_object(&l, *key + 1, strlen(*key + 1), &attr);
        }
        assert_int_equal(http_listing_finish(&l, &page), cases[i].entries ? 0 : -ENOTSUP);
        zc_buf_adds(&names, "");
        for (size_t k = 0; k < page.n; k++)
            zc_buf_addf(&names, "%s%s ", page.entries[k].name,
                        page.entries[k].attr.kind == ZC_KIND_DIR ? "/" : "");
        assert_string_equal(names.p, cases[i].entries ? cases[i].entries : "");
        assert_int_equal(page.skipped, cases[i].skipped);
        http_listing_free(&l);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(urls_yield_the_host_that_is_contacted),
        cmocka_unit_test(locations_resolve_against_the_request),
        cmocka_unit_test(only_allowed_targets_are_followed),
        cmocka_unit_test(a_redirect_loop_ends),
        cmocka_unit_test(only_the_requested_range_is_accepted),
        cmocka_unit_test(keys_become_directory_entries),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
