/* SPDX-License-Identifier: Apache-2.0 */
/* Each operation of the S3 backend against each foreign response, with and without request IDs. */
#include "backend/layers/layers.h"
#include "s3test.h"
#include "unit.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#define PAGE "<!DOCTYPE html>\n<html><body>Sign in</body></html>"
#define HTML "Content-Type: text/html\r\n"
#define REQUEST_ID "x-amz-request-id: 1\r\n"
#define VERSION "e\"0123456789abcdef0123456789abcdef\""

static const struct response {
    int status;
    const char *headers, *body;
    bool needs_ids; /* a store without request IDs sends the same to some request */
    size_t missing; /* bytes that are cut off the body */
} responses[] = {
    {200, HTML, PAGE},
    {200, HTML, PAGE, .missing = 10},
    {200, "", "<?xml version=\"1.0\"?><html><body>Result</body></html>"},
    {200, "X-Request-Id: 1\r\n", "{\"status\": \"ok\"}"},
    {200, "", ""},
    {200, HTML "ETag: \"65a1b2c3-31\"\r\n", PAGE, true},
    {200, "ETag: W/\"0-abc\"\r\n", "", true},
    {200, HTML "ETag: \"fedcba9876543210fedcba9876543210\"\r\n", PAGE, true},
    {202, HTML, PAGE},
    {204, "", "", true},
    {301, HTML, PAGE},
    {302, "Location: /login\r\n", ""},
    {400, HTML, PAGE},
    {401, HTML, PAGE},
    {403, HTML, PAGE},
    {403, "", "access denied", true},
    {404, HTML, PAGE},
    {404, "", "", true},
    {405, HTML, PAGE},
    {412, HTML, PAGE},
    {413, HTML, PAGE},
    {416, HTML, PAGE},
    {501, HTML, PAGE},
    {502, HTML, PAGE},
};

static int reject_data(struct zc_req *req, const void *p, size_t n)
{
    return -EILSEQ;
}

/* RENAME, APPEND and SET send no request. */
static const struct zc_req requests[] = {
    {.op = ZC_OP_LIST},
    {.op = ZC_OP_LIST, .from = "a"},
    {.op = ZC_OP_KEYS},
    {.op = ZC_OP_STAT},
    {.op = ZC_OP_STAT, .version = VERSION},
    {.op = ZC_OP_GET, .version = VERSION, .len = 4, .data = reject_data},
    {.op = ZC_OP_LOOK},
    {.op = ZC_OP_UPLOADS, .upload = "u"},
    {.op = ZC_OP_CHECKSUM, .version = VERSION},
    {.op = ZC_OP_PUT, .version = "", .len = 4},
    {.op = ZC_OP_PUT, .version = VERSION, .len = 4, .keep = ZC_KEEP_ATTRS},
    {.op = ZC_OP_BEGIN},
    {.op = ZC_OP_PART, .upload = "u", .len = 4},
    {.op = ZC_OP_PART, .upload = "u", .source = "b", .version = VERSION},
    {.op = ZC_OP_FINISH, .upload = "u", .parts = "\"1\"\n"},
    {.op = ZC_OP_FINISH, .upload = "u", .parts = "\"1\"\n", .version = ""},
    {.op = ZC_OP_ABORT, .upload = "u"},
    {.op = ZC_OP_REMOVE, .version = VERSION},
    {.op = ZC_OP_REMOVE, .kind = ZC_KIND_DIR},
    {.op = ZC_OP_REMOVE, .kind = ZC_KIND_DIR, .keep = ZC_KEEP_BYTES},
    {.op = ZC_OP_MKDIR},
    {.op = ZC_OP_COPY, .source = "b", .version = VERSION},
};

static bool script_foreign(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    const struct response *r = &responses[f->step];
    size_t n = strlen(r->body);
    bool sent = ht_reply(fd, r->status, r->headers, NULL, n + r->missing);
    return sent && (strcmp(req->method, "HEAD") == 0 || (ht_write(fd, r->body, n) && !r->missing));
}

static bool script_listing(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char body[] = "\xef\xbb\xbf<?xml version=\"1.0\"?>\n<!-- a --><ListBucketResult/>";
    return ht_reply(fd, 200, f->step ? REQUEST_ID : NULL, body, strlen(body));
}

static void check_table(struct s3t_fixture *f, bool ids)
{
    struct s3t_list_call listing;
    zc_autoclose int fd = memfd_create("body", MFD_CLOEXEC);
    assert_int_equal(write(fd, "data", 4), 4);
    f->script = script_listing;
    f->step = ids;
    assert_int_equal(s3t_list(f, "", NULL, &listing), 0);
    f->script = script_foreign;
    for (f->step = 0; f->step < (int)ZC_ARRAY_SIZE(responses); f->step++) {
        const struct response *r = &responses[f->step];
        for (size_t i = 0; i < ZC_ARRAY_SIZE(requests) && (ids || !r->needs_ids); i++) {
            struct zc_req req = requests[i];
            req.path = "a";
            req.fd = fd;
            int err = zc_backend_wait(f->be, &req, NULL);
            bool diagnosed = r->missing || strstr(req.err.text, "probably a proxy");
            if (!zc_error_is_retryable(err) || err == -EBADMSG || !diagnosed)
                fail_msg("response %d to request %zu: %d, %s", f->step, i, err, req.err.text);
        }
    }
    struct zc_s3_capability row;
    for (size_t i = 0; zc_s3_capability(f->be, i, &row); i++)
        assert_int_equal(row.support, ZC_S3_UNKNOWN);
}

static void a_store_with_request_ids(void **state)
{
    check_table(*state, true);
}

static void a_store_without_request_ids(void **state)
{
    check_table(*state, false);
}

static bool script_bare_marker(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    bool head = strcmp(req->method, "HEAD") == 0;
    return ht_reply(fd, 200, head ? "Last-Modified: Fri, 12 Jan 2024 21:44:35 GMT\r\n" : NULL, NULL,
                    0);
}

static void a_marker_without_an_etag_is_verified(void **state)
{
    struct s3t_fixture *f = *state;
    struct zc_req req = {.op = ZC_OP_MKDIR, .path = "a"};
    f->script = script_bare_marker;
    assert_int_equal(zc_backend_wait(f->be, &req, NULL), 0);
    assert_int_equal(f->asked, 2);
}

static bool script_no_bucket(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    if (strcmp(req->method, "HEAD") == 0)
        return ht_reply(fd, 404, REQUEST_ID, NULL, 0);
    return s3t_refuse(fd, 404, REQUEST_ID, "NoSuchBucket", NULL);
}

static void a_lost_bucket_is_an_outage(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call listing;
    zc_autoclose int fd = memfd_create("body", MFD_CLOEXEC);
    assert_int_equal(write(fd, "data", 4), 4);
    f->script = script_no_bucket;
    assert_int_equal(zc_backend_probe(f->be, NULL), -ENOENT); /* a wrong name fails at once */
    f->script = script_listing;
    assert_int_equal(s3t_list(f, "", NULL, &listing), 0);
    f->script = script_no_bucket;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(requests); i++) {
        struct zc_req req = requests[i];
        req.path = "a";
        req.fd = fd;
        int err = zc_backend_wait(f->be, &req, NULL);
        /* A response to HEAD has no error code, so it looks like that for a missing key. */
        bool has_code = req.op == ZC_OP_STAT || strncmp(f->last, "HEAD", 4) != 0;
        if (has_code && (err != -EREMOTE || !strstr(req.err.text, "no longer exists")))
            fail_msg("request %zu: %d, %s", i, err, req.err.text);
    }
}

static _Atomic bool store_has_recovered;

static bool script_outage(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    return store_has_recovered && script_listing(f, fd, req);
}

static bool is_healthy_after(struct zc_backend *be, struct zc_req req)
{
    struct zc_retry_health health;
    zc_backend_wait(be, &req, NULL);
    zc_retry_get_health(be, &health);
    return health.failures == 0;
}

static void only_a_response_ends_an_outage(void **state)
{
    static const struct zc_req unanswered[] = {
        {.op = ZC_OP_LIST, .path = "a"},
        {.op = ZC_OP_STAT, .path = ""},
        {.op = ZC_OP_SET, .path = "a"},
        {.op = ZC_OP_RENAME, .path = "a", .to = "b"},
    };
    struct s3t_fixture *f = *state;
    const struct zc_retry_config once = {.attempts = 1};
    assert_int_equal(zc_limit_new(f->be, f->net, 4, &f->be), 0);
    assert_int_equal(zc_retry_new(f->be, f->net, &once, &f->be), 0);
    f->script = script_outage;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(unanswered); i++) {
        if (is_healthy_after(f->be, unanswered[i]))
            fail_msg("request %zu has ended the outage", i);
    }
    store_has_recovered = true;
    assert_true(is_healthy_after(f->be, unanswered[0]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_store_with_request_ids, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(a_store_without_request_ids, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(a_marker_without_an_etag_is_verified, s3t_setup,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(a_lost_bucket_is_an_outage, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(only_a_response_ends_an_outage, s3t_setup, s3t_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
