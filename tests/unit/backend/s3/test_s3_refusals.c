/* SPDX-License-Identifier: Apache-2.0 */
/* What the S3 source does about a refusal, and how it words it. */
#include "s3test.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* ---- what can be mended ---- */

static bool script_clock(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    char v[1024], ours[32];
    time_t t = time(NULL) + 7200;
    struct tm tm;
    strftime(ours, sizeof(ours), "%Y%m%dT%H", gmtime_r(&t, &tm));
    const char *date = ht_header(req, "x-amz-date", v);
    if (date && strncmp(date, ours, 11) == 0)
        return strcmp(req->method, "HEAD") == 0 ? ht_reply(fd, 200, "ETag: \"h\"\r\n", NULL, 5)
                                                : s3t_empty_list(fd);
    char h[100];
    strftime(h, sizeof(h), "Date: %a, %d %b %Y %H:%M:%S GMT\r\n", gmtime_r(&t, &tm));
    return strcmp(req->method, "HEAD") == 0 ? ht_reply(fd, 403, h, NULL, 0)
                                            : s3t_refuse(fd, 403, h, "RequestTimeTooSkewed", NULL);
}

static void the_stores_clock_counts(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    struct s3t_list_call l;
    f->script = script_clock;
    assert_int_equal(s3t_stat(f, "f", &s), 0);
    assert_true(f->asked <= 4);
    unsigned asked = f->asked;
    assert_int_equal(s3t_list(f, "", NULL, &l), 0);
    assert_int_equal(f->asked, asked + 1); /* known by now */
}

static bool script_clock_never(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    return s3t_refuse(fd, 403, "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n", "RequestTimeTooSkewed",
                      NULL);
}

static void a_clock_is_mended_once(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    f->script = script_clock_never;
    assert_int_equal(s3t_list(f, "", NULL, &l), -EACCES);
    assert_int_equal(f->asked, 2);
    assert_non_null(strstr(l.req.err.text, "clock"));
}

static bool script_region(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const int statuses[] = {400, 301, 307};
    static const char header[] = "x-amz-bucket-region: eu-west-9\r\n";
    if (strstr(req->head, "/eu-west-9/s3/aws4_request"))
        return strcmp(req->method, "HEAD") == 0 ? ht_reply(fd, 200, "ETag: \"h\"\r\n", NULL, 5)
                                                : s3t_empty_list(fd);
    if (strcmp(req->method, "HEAD") == 0)
        return ht_reply(fd, statuses[f->step], header, NULL, 0);
    return f->step ? s3t_refuse(fd, statuses[f->step], header,
                                f->step == 1 ? "PermanentRedirect" : "TemporaryRedirect", NULL)
                   : s3t_refuse(fd, 400, NULL, "AuthorizationHeaderMalformed",
                                "<Region>eu-west-9</Region>");
}

static void the_region_is_followed(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    for (f->step = 0; f->step < 3; f->step++) {
        f->script = script_region;
        assert_int_equal(s3t_stat(f, "f", &s), 0);
        f->asked = 0;
        assert_int_equal(s3t_stat(f, "f", &s), 0);
        assert_int_equal(f->asked, 2);
        zc_backend_free(f->be);
        s3t_connect(f, (struct zc_s3_config){.prefix = "pre/fix"});
    }
}

static bool script_silent(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    bool head = strcmp(req->method, "HEAD") == 0;
    if (head && strcmp(req->target, "/bucket") == 0)
        return ht_reply(fd, f->step ? 403 : 200,
                        f->step < 2 ? "x-amz-bucket-region: eu-west-9\r\n" : NULL, NULL, 0);
    if (strstr(req->head, "/eu-west-9/s3/aws4_request"))
        return head ? ht_reply(fd, 200, "ETag: \"h\"\r\n", NULL, 5) : s3t_empty_list(fd);
    return head ? ht_reply(fd, 307, NULL, NULL, 0)
                : s3t_refuse(fd, 307, NULL, "TemporaryRedirect", NULL);
}

static void the_bucket_tells_its_region(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    for (f->step = 0; f->step < 3; f->step++) {
        f->script = script_silent;
        f->asked = 0;
        assert_int_equal(s3t_stat(f, "f", &s), f->step < 2 ? 0 : -EIO);
        assert_true(f->asked <= 6);
        zc_backend_free(f->be);
        s3t_connect(f, (struct zc_s3_config){.prefix = "pre/fix"});
    }
}

static bool script_expired(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    if (strstr(req->head, "Credential=NEWKEY/"))
        return s3t_empty_list(fd);
    return s3t_refuse(fd, 400, NULL, "ExpiredToken", NULL);
}

static void put_keys(struct s3t_fixture *f, const char *id)
{
    char text[200];
    zc_autoclose int fd = open(f->credentials, O_WRONLY | O_TRUNC);
    int n = snprintf(text, sizeof(text),
                     "[default]\naws_access_key_id = %s\naws_secret_access_key = s\n", id);
    assert_int_equal(write(fd, text, (size_t)n), n);
}

static void newer_keys_are_found(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    unsetenv("AWS_ACCESS_KEY_ID");
    put_keys(f, "OLD");
    s3t_connect(f, (struct zc_s3_config){0});
    f->script = script_expired;
    assert_int_equal(s3t_list(f, "", NULL, &l), -EKEYEXPIRED);
    assert_non_null(strstr(l.req.err.text, "expired"));
    assert_non_null(strstr(l.req.err.text, f->credentials));
    put_keys(f, "NEWKEY");
    assert_int_equal(s3t_list(f, "", NULL, &l), 0);
    f->asked = 0;
    assert_int_equal(s3t_list(f, "", NULL, &l), 0);
    assert_int_equal(f->asked, 1);
}

static bool script_replaced(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    bool head = strcmp(req->method, "HEAD") == 0, known = strstr(req->head, "Credential=NEWKEY/");
    if (head)
        return ht_reply(fd, known ? 200 : 403, known ? "ETag: \"h\"\r\n" : NULL, NULL,
                        known ? 5 : 0);
    return known ? s3t_empty_list(fd) : s3t_refuse(fd, 403, NULL, "InvalidAccessKeyId", NULL);
}

/* The refusal of a HEAD does not say that the key is at fault. */
static void newer_keys_are_found_for_a_look(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    unsetenv("AWS_ACCESS_KEY_ID");
    put_keys(f, "OLD");
    s3t_connect(f, (struct zc_s3_config){0});
    f->script = script_replaced;
    assert_int_equal(s3t_stat(f, "f", &s), -EACCES);
    put_keys(f, "NEWKEY");
    assert_int_equal(s3t_stat(f, "f", &s), 0);
}

/* ---- host names of buckets ---- */

/* Front ends that do not know the bucket's host name. */
static bool script_host(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const int statuses[] = {500, 502, 503, 501, 400, 301, 302, 308, 0};
    static const char page[] = "<html>no such site</html>";
    char v[1024];
    if (strncmp(ht_header(req, "Host", v), "bucket.", 7) != 0)
        return s3t_empty_list(fd);
    int status = statuses[f->step];
    if (status == 0 ||
        !ht_reply(fd, status, "Location: http://127.0.0.1:1/\r\n", page, strlen(page)))
        return false;
    return true;
}

static void path_style_is_tried(void **state)
{
    struct s3t_fixture *f = *state;
    char url[100];
    snprintf(url, sizeof(url), "http://s3.localhost:%u", ht_port(f->server));
    f->script = script_host;
    for (f->step = 0; f->step < 9; f->step++) {
        struct zc_error err = {0};
        s3t_connect(f, (struct zc_s3_config){.endpoint_url = url});
        if (zc_backend_probe(f->be, &err) < 0)
            fail_msg("step %d: %s", f->step, err.text);
        assert_non_null(strstr(f->last, "GET /bucket?"));
        zc_backend_free(zc_steal_ptr(&f->be));
    }
}

static bool script_busy(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    return s3t_refuse(fd, 503, NULL, "SlowDown", NULL);
}

static void a_busy_store_knows_its_buckets(void **state)
{
    struct s3t_fixture *f = *state;
    char url[100];
    snprintf(url, sizeof(url), "http://s3.localhost:%u", ht_port(f->server));
    s3t_connect(f, (struct zc_s3_config){.endpoint_url = url});
    f->script = script_busy;
    assert_int_equal(zc_backend_probe(f->be, NULL), -EAGAIN);
    assert_int_equal(f->asked, 1);
}

/* ---- words ---- */

static const struct refusal {
    int status;
    const char *code, *more;
    int err;
    const char *words;
} refusals[] = {
    {404, "NoSuchBucket", NULL, -ENOENT, "bucket bucket does not exist"},
    {403, "AccessDenied", NULL, -EACCES, "s3:ListBucket"},
    {403, "InvalidAccessKeyId", NULL, -EACCES, "AWS_ACCESS_KEY_ID"},
    {403, "SignatureDoesNotMatch", NULL, -EACCES, "AWS_SECRET_ACCESS_KEY"},
    {403, "SignatureDoesNotMatch", NULL, -EACCES, "a proxy changes the host"},
    {400, "ExpiredToken", NULL, -EKEYEXPIRED, "expired"},
    {301, "PermanentRedirect", "<Endpoint>b.s3-eu-x-1.example</Endpoint>", -EIO,
     "b.s3-eu-x-1.example"},
    {400, "AuthorizationHeaderMalformed", "<Region>us-east-1</Region>", -EIO, "--region us-east-1"},
    {307, "TemporaryRedirect", NULL, -EIO, "--endpoint-url"},
    {503, "SlowDown", NULL, -EAGAIN, "SlowDown"},
    {503, "NobodyKnowsThis", NULL, -EAGAIN, "NobodyKnowsThis"},
    {500, "InternalError", NULL, -EAGAIN, "because"},
    {429, "TooManyRequests", NULL, -EAGAIN, "429"},
    {400, "RequestTimeout", NULL, -EAGAIN, "RequestTimeout"},
    {400, "InvalidArgument", NULL, -EIO, "InvalidArgument: because"},
    {200, "InternalError", NULL, -EAGAIN, "InternalError: because"},
    {200, "NobodyKnowsThis", NULL, -EAGAIN, "NobodyKnowsThis: because"},
    {200, "AccessDenied", NULL, -EACCES, "s3:ListBucket"},
    {502, "", NULL, -EAGAIN, "answers HTTP 502"},
    {502, NULL, NULL, -EAGAIN, "502"},
    {504, NULL, NULL, -EAGAIN, "504"},
    {522, NULL, NULL, -EAGAIN, "522"},
    {501, NULL, NULL, -EREMOTE, "501"},
    {401, NULL, NULL, -EREMOTE, "requires a login"},
    {405, NULL, NULL, -EREMOTE, "405"},
};

static bool script_refusal(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    const struct refusal *r = &refusals[f->step];
    if (strcmp(req->method, "HEAD") == 0)
        return ht_reply(fd, r->status, NULL, NULL, 0);
    if (!r->code || !r->code[0])
        return ht_reply(fd, r->status, NULL, "Bad", r->code ? 0 : 3);
    return s3t_refuse(fd, r->status, NULL, r->code, r->more);
}

static void refusals_are_told(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    f->script = script_refusal;
    for (f->step = 0; f->step < (int)ZC_ARRAY_SIZE(refusals); f->step++) {
        const struct refusal *r = &refusals[f->step];
        int err = s3t_list(f, "", NULL, &l);
        if (err != r->err || !strstr(l.req.err.text, r->words))
            print_message("%d %s: %d %s\n", r->status, r->code ? r->code : "", err, l.req.err.text);
        assert_int_equal(err, r->err);
        assert_non_null(strstr(l.req.err.text, r->words));
        assert_null(strstr(l.req.err.text, "502 502"));
    }
}

static bool script_filter(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char page[] = "<!DOCTYPE html><p>Your company does not like this site.";
    return ht_reply(fd, 403, NULL, page, strlen(page));
}

/* The store has seen no key, so it has not refused one either. */
static bool script_no_key(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    return strcmp(req->method, "HEAD") == 0 ? ht_reply(fd, 404, NULL, NULL, 0)
                                            : s3t_refuse(fd, 404, NULL, "NoSuchKey", NULL);
}

/* People paste the address of the bucket as that of the service. */
static void an_endpoint_that_ends_in_the_bucket(void **state)
{
    static const struct {
        const char *path, *write;
    } cases[] = {{"/bucket", ""}, {"/bucket/", ""}, {"/s3/bucket", "/s3"}, {"/other", NULL}};
    struct s3t_fixture *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        char url[100], want[160];
        struct s3t_list_call l;
        f->script = script_no_key;
        snprintf(url, sizeof(url), "%s%s", f->url, cases[i].path);
        s3t_connect(f, (struct zc_s3_config){.endpoint_url = url});
        assert_true(s3t_list(f, "", NULL, &l) < 0);
        snprintf(want, sizeof(want), "leave it out, --endpoint-url %s%s", f->url,
                 cases[i].write ? cases[i].write : "");
        const char *found = strstr(l.req.err.text, want);
        if (cases[i].write ? !found || found[strlen(want)] : found != NULL)
            fail_msg("%s: '%s'", cases[i].path, l.req.err.text);
        zc_backend_free(zc_steal_ptr(&f->be));
    }
}

static void a_proxys_answer_is_told_as_such(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    struct zc_s3_view v;
    f->script = script_filter;
    setenv("http_proxy", f->url, 1);
    s3t_connect(f, (struct zc_s3_config){.endpoint_url = "http://s3.example.org"});
    assert_int_equal(s3t_list(f, "", NULL, &l), -EREMOTE);
    assert_non_null(strstr(l.req.err.text, "the proxy that http_proxy names"));
    assert_null(strstr(l.req.err.text, "AKIDTEST"));
    zc_s3_get_view(f->be, &v);
    assert_string_equal(v.refused, "");
}

static bool script_list_one(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char body[] =
        "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>pre/fix/a</Key>"
        "<ETag>e</ETag><Size>1</Size></Contents></ListBucketResult>";
    return ht_reply(fd, 200, NULL, body, strlen(body));
}

static void probe_asks_once(void **state)
{
    struct s3t_fixture *f = *state;
    struct zc_error err = {0};
    f->script = script_list_one;
    assert_int_equal(zc_backend_probe(f->be, &err), 0);
    assert_int_equal(f->asked, 1);
    assert_non_null(strstr(f->last, "&max-keys=1&prefix=pre%2Ffix%2F "));
    f->script = script_refusal;
    f->step = 0;
    assert_int_equal(zc_backend_probe(f->be, &err), -ENOENT);
    assert_non_null(strstr(err.text, "does not exist"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_stores_clock_counts, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(a_clock_is_mended_once, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(the_region_is_followed, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(the_bucket_tells_its_region, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(newer_keys_are_found, s3t_setup_bare, s3t_teardown),
        cmocka_unit_test_setup_teardown(newer_keys_are_found_for_a_look, s3t_setup_bare,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(path_style_is_tried, s3t_setup_bare, s3t_teardown),
        cmocka_unit_test_setup_teardown(a_busy_store_knows_its_buckets, s3t_setup_bare,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(refusals_are_told, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(an_endpoint_that_ends_in_the_bucket, s3t_setup_bare,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(a_proxys_answer_is_told_as_such, s3t_setup_bare,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(probe_asks_once, s3t_setup, s3t_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
