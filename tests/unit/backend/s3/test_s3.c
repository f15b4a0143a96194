/* SPDX-License-Identifier: Apache-2.0 */
/* The S3 source against a scripted server: what it asks, and what it makes of strange answers. */
#include "backend/s3/internal.h"
#include "base/buf.h"

#include "s3test.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* ---- requests ---- */

static bool script_object(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    return s3t_send_range(fd, req, "ETag: \"e1\"\r\n", 1000000);
}

static void a_get_is_signed_and_pinned(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = script_object;
    assert_int_equal(s3t_get(f, "e\"e1\"", 100, 5000, NULL), 0);
    assert_non_null(strstr(f->last, "GET /bucket/pre/fix/a/b HTTP/1.1\r\n"));
    assert_non_null(strstr(f->last, "\r\nRange: bytes=100-5099\r\n"));
    assert_non_null(strstr(f->last, "\r\nIf-Match: \"e1\"\r\n"));
    assert_non_null(strstr(f->last, "\r\nAuthorization: AWS4-HMAC-SHA256 Credential=AKIDTEST/"));
    assert_non_null(strstr(
        f->last, "/us-east-1/s3/aws4_request,SignedHeaders=host;x-amz-content-sha256;x-amz-date,"));
    assert_non_null(strstr(f->last, "\r\nx-amz-content-sha256: e3b0c44298fc1c14"));
    assert_null(strstr(f->last, "Accept-Encoding: gzip"));
    assert_int_equal(f->be->stats->gets, 1);
    assert_int_equal(f->be->stats->bytes, 5000);
    assert_int_equal(f->be->stats->in_flight, 0);
    assert_string_equal(f->be->url, "s3://bucket/pre/fix");
}

static void keys_are_encoded_once(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = script_object;
    assert_int_equal(s3t_get_stopping(f, "a b+c%25/\xc3\x9f?#&=~", "e\"e1\"", 0, 5, 0, NULL, NULL),
                     0);
    assert_non_null(
        strstr(f->last, "GET /bucket/pre/fix/a%20b%2Bc%2525/%C3%9F%3F%23%26%3D~ HTTP/1.1\r\n"));
}

static void options_become_headers(void **state)
{
    struct s3t_fixture *f = *state;
    setenv("AWS_SESSION_TOKEN", "the/token", 1);
    s3t_connect(f, (struct zc_s3_config){
                       .requester_pays = true, .expected_bucket_owner = "123", .region = "eu-x-1"});
    f->script = script_object;
    assert_int_equal(s3t_get(f, "e\"e1\"", 0, 5, NULL), 0);
    assert_non_null(strstr(f->last, "GET /bucket/a/b HTTP/1.1\r\n"));
    assert_non_null(strstr(f->last, "\r\nx-amz-request-payer: requester\r\n"));
    assert_non_null(strstr(f->last, "\r\nx-amz-expected-bucket-owner: 123\r\n"));
    assert_non_null(strstr(f->last, "\r\nx-amz-security-token: the/token\r\n"));
    assert_non_null(strstr(
        f->last, "/eu-x-1/s3/aws4_request,SignedHeaders=host;x-amz-content-sha256;x-amz-date;"
                 "x-amz-expected-bucket-owner;x-amz-request-payer;x-amz-security-token,"));
}

/* Google's store, which the test's server stands in for as a proxy. */
static void gzip_is_taken_where_it_would_be_unpacked(void **state)
{
    struct s3t_fixture *f = *state;
    setenv("http_proxy", f->url, 1);
    s3t_connect(f, (struct zc_s3_config){.endpoint_url = "http://storage.googleapis.com"});
    f->script = script_object;
    assert_int_equal(s3t_get(f, "e\"e1\"", 0, 5, NULL), 0);
    assert_non_null(strstr(f->last, "\r\nHost: bucket.storage.googleapis.com\r\n"));
    assert_non_null(strstr(f->last, "\r\nAccept-Encoding: gzip\r\n"));
}

static void anonymous_signs_nothing(void **state)
{
    struct s3t_fixture *f = *state;
    unsetenv("AWS_ACCESS_KEY_ID");
    s3t_connect(f, (struct zc_s3_config){.no_sign_request = true});
    f->script = script_object;
    assert_int_equal(s3t_get(f, "e\"e1\"", 0, 5, NULL), 0);
    assert_null(strstr(f->last, "Authorization"));
    assert_null(strstr(f->last, "x-amz-"));
}

static void configuration_is_checked(void **state)
{
    static const struct {
        struct zc_s3_config cfg;
        const char *env, *value, *words;
    } bad[] = {
        {{.endpoint_url = "ftp://x"}, NULL, NULL, "not a URL"},
        {{.endpoint_url = "http://"}, NULL, NULL, "not a URL"},
        {{.endpoint_url = "http://x?y"}, NULL, NULL, "scheme, host and port"},
        {{.endpoint_url = "http://u:p@x"}, NULL, NULL, "scheme, host and port"},
        {{.region = "eu west"}, NULL, NULL, "region"},
        {{.bucket = "b--usw2-az1--x-s3", .force_path_style = true},
         NULL,
         NULL,
         "--force-path-style"},
        {{.ca_bundle = "/nonexistent/ca.pem"}, NULL, NULL, "/nonexistent/ca.pem"},
        {{.profile = "nobody"}, NULL, NULL, "no profile 'nobody'"},
        {{0}, "AWS_MAX_ATTEMPTS", "many", "AWS_MAX_ATTEMPTS"},
        {{0}, "AWS_ENDPOINT_URL", "host:9000", "AWS_ENDPOINT_URL: the endpoint 'host:9000'"},
        {{.endpoint_url = "host:9000"}, NULL, NULL, "--endpoint-url: the endpoint 'host:9000'"},
    };
    struct s3t_fixture *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(bad); i++) {
        struct zc_s3_config cfg = bad[i].cfg;
        struct zc_error err = {0};
        struct zc_backend *be;
        cfg.bucket = cfg.bucket ? cfg.bucket : "bucket";
        cfg.prefix = "";
        if (bad[i].env)
            setenv(bad[i].env, bad[i].value, 1);
        assert_true(zc_s3_new(f->net, &cfg, &be, &err) < 0);
        assert_non_null(strstr(err.text, bad[i].words));
        if (bad[i].env)
            unsetenv(bad[i].env);
    }
    setenv("AWS_MAX_ATTEMPTS", "7", 1);
    s3t_connect(f, (struct zc_s3_config){0});
    assert_int_equal(zc_s3_max_attempts(f->be), 7);
}

static void places(void **state)
{
    static const struct {
        const char *bucket, *endpoint, *region;
        bool path_style;
        const char *base, *host;
    } cases[] = {
        {"bkt", NULL, NULL, false, "https://bkt.s3.us-east-1.amazonaws.com",
         "bkt.s3.us-east-1.amazonaws.com"},
        {"bkt", NULL, "eu-west-1", false, "https://bkt.s3.eu-west-1.amazonaws.com",
         "bkt.s3.eu-west-1.amazonaws.com"},
        {"bkt", NULL, "cn-north-1", false, "https://bkt.s3.cn-north-1.amazonaws.com.cn",
         "bkt.s3.cn-north-1.amazonaws.com.cn"},
        {"bkt", NULL, NULL, true, "https://s3.us-east-1.amazonaws.com/bkt",
         "s3.us-east-1.amazonaws.com"},
        /* A wildcard certificate covers one label; upper case and '_' are no host name's. */
        {"b.kt", NULL, NULL, false, "https://s3.us-east-1.amazonaws.com/b.kt",
         "s3.us-east-1.amazonaws.com"},
        {"Bkt", NULL, NULL, false, "https://s3.us-east-1.amazonaws.com/Bkt",
         "s3.us-east-1.amazonaws.com"},
        {"b_kt", NULL, NULL, false, "https://s3.us-east-1.amazonaws.com/b_kt",
         "s3.us-east-1.amazonaws.com"},
        {"tenant:bkt", "https://ceph.example.org", NULL, false,
         "https://ceph.example.org/tenant%3Abkt", "ceph.example.org"},
        {"b.kt", "http://s3.example.org", NULL, false, "http://b.kt.s3.example.org",
         "b.kt.s3.example.org"},
        {"bkt", "https://s3.example.org:8443/", NULL, false, "https://bkt.s3.example.org:8443",
         "bkt.s3.example.org:8443"},
        /* The scheme's own port is no part of a Host header. */
        {"bkt", "https://s3.example.org:443", NULL, false, "https://bkt.s3.example.org",
         "bkt.s3.example.org"},
        {"bkt", "http://s3.example.org:80", NULL, true, "http://s3.example.org/bkt",
         "s3.example.org"},
        {"bkt", "https://s3.example.org/store//", NULL, true, "https://s3.example.org/store/bkt",
         "s3.example.org"},
        /* Addresses and bare names have no buckets below them. */
        {"bkt", "http://localhost:9000", NULL, false, "http://localhost:9000/bkt",
         "localhost:9000"},
        {"bkt", "http://minio:9000", NULL, false, "http://minio:9000/bkt", "minio:9000"},
        {"bkt", "http://10.0.0.1:9000", NULL, false, "http://10.0.0.1:9000/bkt", "10.0.0.1:9000"},
        {"bkt", "http://[::1]:9000", NULL, false, "http://[::1]:9000/bkt", "[::1]:9000"},
    };
    struct s3t_fixture *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_s3_config cfg = {.bucket = cases[i].bucket,
                                   .prefix = "",
                                   .endpoint_url = cases[i].endpoint,
                                   .region = cases[i].region,
                                   .force_path_style = cases[i].path_style};
        struct zc_backend *be;
        assert_int_equal(zc_s3_new(f->net, &cfg, &be, NULL), 0);
        const struct s3_address *p = atomic_load(&zc_container_of(be, struct s3, be)->address);
        assert_string_equal(p->base, cases[i].base);
        assert_string_equal(p->host, cases[i].host);
        zc_backend_free(be);
    }
    /* From the environment, unless told to ignore it. */
    struct zc_s3_config cfg = {.bucket = "bkt", .prefix = ""};
    struct zc_backend *be;
    setenv("AWS_ENDPOINT_URL", "http://all:1", 1);
    setenv("AWS_ENDPOINT_URL_S3", "http://s3:1", 1);
    setenv("AWS_DEFAULT_REGION", "r-2", 1);
    assert_int_equal(zc_s3_new(f->net, &cfg, &be, NULL), 0);
    const struct s3_address *p = atomic_load(&zc_container_of(be, struct s3, be)->address);
    assert_string_equal(p->base, "http://s3:1/bkt");
    assert_string_equal(p->region, "r-2");
    zc_backend_free(be);
    setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true", 1);
    assert_int_equal(zc_s3_new(f->net, &cfg, &be, NULL), 0);
    p = atomic_load(&zc_container_of(be, struct s3, be)->address);
    assert_string_equal(p->base, "https://bkt.s3.r-2.amazonaws.com");
    zc_backend_free(be);
    unsetenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
}

/* ---- answers to a get ---- */

static bool script_answers(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    unsigned char body[200];
    ht_fill(body, 0, sizeof(body));
    switch (f->step) {
    case 0: /* the whole object instead of its start */
        return ht_reply(fd, 200, "ETag: \"e1\"\r\n", body, 200);
    case 1: /* another version, though the condition was sent */
        return s3t_send_range(fd, req, "ETag: \"e2\"\r\n", 1000);
    case 2:
        return s3t_refuse(fd, 412, NULL, "PreconditionFailed", NULL);
    case 3:
        return s3t_refuse(fd, 404, NULL, "NoSuchKey", NULL);
    case 4: /* another range */
        return ht_reply(fd, 206, "ETag: \"e1\"\r\nContent-Range: bytes 1-100/1000\r\n", body, 100);
    case 5: /* a part of the range */
        return ht_reply(fd, 206, "ETag: \"e1\"\r\nContent-Range: bytes 0-49/1000\r\n", body, 50);
    case 6:
        return ht_reply(fd, 206, "ETag: \"e1\"\r\nContent-Range: rubbish\r\n", body, 100);
    case 7:
        return ht_reply(fd, 206, "Content-Range: bytes 0-99/1000\r\n", body, 100);
    case 8: /* headers promise what the body does not hold */
        return ht_reply(fd, 206, "ETag: \"e1\"\r\nContent-Range: bytes 0-99/1000\r\n", body, 60);
    case 9: { /* connection lost in the body */
        static const char head[] = "HTTP/1.1 206 P\r\nETag: \"e1\"\r\nContent-Length: 100\r\n"
                                   "Content-Range: bytes 0-99/1000\r\n\r\n";
        return ht_write(fd, head, strlen(head)) && ht_write(fd, body, 60) && false;
    }
    case 10: /* the object is shorter than the range */
        return ht_reply(fd, 200, "ETag: \"e1\"\r\n", body, 50);
    case 11:
        return s3t_refuse(fd, 403, NULL, "InvalidObjectState", NULL);
    case 12:
        return s3t_refuse(fd, 503, NULL, "SlowDown", NULL);
    case 13:
        return s3t_refuse(fd, 416, NULL, "InvalidRange", NULL);
    case 14:
        return ht_reply(fd, 204, "ETag: \"e1\"\r\n", NULL, 0);
    case 15: /* a body nobody asked to be cut */
        return ht_reply(fd, 206, "ETag: \"e1\"\r\nContent-Range: bytes 0-99/1000\r\n", body, 150);
    case 16: /* a range with the right end and length of body, but another start */
        return ht_reply(fd, 206, "ETag: \"e1\"\r\nContent-Range: bytes 1-99/1000\r\n", body, 100);
    default:
        return s3t_refuse(fd, 500, NULL, "InternalError", NULL);
    }
}

static void odd_answers_are_seen(void **state)
{
    static const int expected[] = {0,        -ESTALE,  -ESTALE,     -ESTALE,     -EBADMSG, -EBADMSG,
                                   -EBADMSG, -EREMOTE, -ECONNRESET, -ECONNRESET, -EBADMSG, -EACCES,
                                   -EAGAIN,  -ESTALE,  -EBADMSG,    0,           -EBADMSG, -EAGAIN};
    struct s3t_fixture *f = *state;
    f->script = script_answers;
    for (f->step = 0; f->step < (int)ZC_ARRAY_SIZE(expected); f->step++) {
        char words[1000];
        int r = s3t_get(f, "e\"e1\"", 0, 100, words);
        if (r != expected[f->step])
            print_message("step %d: %d %s\n", f->step, r, words);
        assert_int_equal(r, expected[f->step]);
        assert_int_equal(r == 0, words[0] == '\0');
    }
    /* The whole object is no answer to a range that starts later. */
    f->step = 0;
    assert_int_equal(s3t_get(f, "e\"e1\"", 10, 100, NULL), -EBADMSG);
}

/* Stored as gzip: 100 bytes as they are, or more without length and ETag for who does not take it. */
static bool script_unpacks(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char unpacked[] = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
                                   "8\r\nunpacked\r\n0\r\n\r\n";
    static const char squeezed[] = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n"
                                   "ETag: W/\"e1\"\r\nContent-Encoding: gzip\r\n\r\n"
                                   "64\r\n";
    char v[1024];
    unsigned char body[100];
    if (!ht_header(req, "Accept-Encoding", v) || strcmp(v, "gzip") != 0)
        return ht_write(fd, unpacked, strlen(unpacked));
    if (f->step == 0)
        return s3t_send_range(fd, req, "ETag: \"e1\"\r\n", 1000);
    ht_fill(body, 0, sizeof(body));
    return ht_write(fd, squeezed, strlen(squeezed)) && ht_write(fd, body, sizeof(body)) &&
           ht_write(fd, "\r\n0\r\n\r\n", 7);
}

static void what_a_store_unpacks_is_asked_for_as_it_is_stored(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = script_unpacks;
    assert_int_equal(s3t_get(f, "e\"e1\"", 0, 100, NULL), 0);
    assert_int_equal(f->asked, 2);
    f->step = 1; /* packed on the way, so that these are no bytes of the object */
    assert_int_equal(s3t_get(f, "e\"e1\"", 0, 100, NULL), -EBADMSG);
}

static void the_callers_error_stops_it(void **state)
{
    struct s3t_fixture *f = *state;
    uint64_t got;
    f->script = script_object;
    assert_int_equal(s3t_get_stopping(f, "a/b", "e\"e1\"", 0, 500000, -ENOSPC, NULL, &got),
                     -ENOSPC);
    assert_true(got < 500000);
}

static bool script_no_etag(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    char v[1024];
    assert_null(ht_header(req, "If-Match", v));
    assert_string_equal(ht_header(req, "If-Unmodified-Since", v), "Sun, 06 Nov 1994 08:49:38 GMT");
    return s3t_send_range(fd, req,
                          f->step == 1 ? "Last-Modified: Sun, 06 Nov 1994 08:49:38 GMT\r\n"
                                       : "Last-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n",
                          f->step == 2 ? 1001 : 1000);
}

static void without_etag_time_and_size_pin(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = script_no_etag;
    assert_int_equal(s3t_get(f, "t784111777:1000", 5, 100, NULL), 0);
    f->step = 1;
    assert_int_equal(s3t_get(f, "t784111777:1000", 5, 100, NULL), -ESTALE);
    f->step = 2;
    assert_int_equal(s3t_get(f, "t784111777:1000", 5, 100, NULL), -ESTALE);
    assert_int_equal(s3t_get(f, "rubbish", 5, 100, NULL), -ESTALE);
}

/* ---- lists ---- */

#define KEY(k, more) "<Contents><Key>pre%2Ffix/d/" k "</Key><Size>5</Size>" more "</Contents>"
#define DIR(k) "<CommonPrefixes><Prefix>pre%2Ffix/d/" k "/</Prefix></CommonPrefixes>"

static bool script_list(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char first[] =
        "<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>"
        "<NextContinuationToken>to+ken/=</NextContinuationToken>" KEY(
            "", "<ETag>&quot;x&quot;</ETag>")      /* the directory's own marker */
        KEY("a%2Bb+c", "<ETag>&#34;e&#34;</ETag>") /* "a+b c" */
        KEY("noetag", "<LastModified>1994-11-06T08:49:37.500Z</LastModified>")
            KEY("both", "<ETag>b</ETag>") /* is a directory too */
        KEY("nothing", "")                /* nothing that proves a version */
        KEY("%FF%FE", "<ETag>b</ETag>") KEY("n%00l", "<ETag>b</ETag>")
            KEY("..", "<ETag>b</ETag>") "<Contents><Key>elsewhere</Key><Size>1</Size><ETag>b</"
                                        "ETag></Contents>" DIR("sub") DIR("both") DIR("") DIR(".")
                                            DIR("%C3%9F+%25") "</ListBucketResult>";
    if (!s3t_has(req, "continuation-token"))
        return ht_reply(fd, 200, NULL, first, strlen(first));
    assert_true(s3t_has(
        req,
        "?continuation-token=to%2Bken%2F%3D&delimiter=%2F&encoding-type=url&list-type=2&prefix="));
    return s3t_empty_list(fd);
}

static void pages_become_entries(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    f->script = script_list;
    assert_int_equal(s3t_list(f, "d", NULL, &l), 0);
    assert_non_null(
        strstr(f->last,
               "GET /bucket?delimiter=%2F&encoding-type=url&list-type=2&prefix=pre%2Ffix%2Fd%2F "));
    assert_string_equal(
        l.text, "both/ 0 \nsub/ 0 \n\xc3\x9f %/ 0 \na+b c 5 e\"e\"\nnoetag 5 t784111777:5\n");
    assert_string_equal(l.token, "to+ken/=");
    assert_int_equal(l.skipped, 8);
    assert_int_equal(s3t_list(f, "d", "to+ken/=", &l), 0);
    assert_string_equal(l.text, "");
    assert_string_equal(l.token, "");
}

/* The first page has a key that no path can show, the second one none, the third one a file. */
static bool script_bare_pages(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char *const pages[] = {
        "<IsTruncated>true</IsTruncated><NextContinuationToken>1</NextContinuationToken>" KEY(
            "..", "<ETag>b</ETag>"),
        "<IsTruncated>true</IsTruncated><NextContinuationToken>2</NextContinuationToken>",
        "<IsTruncated>true</IsTruncated><NextContinuationToken>3</NextContinuationToken>" KEY(
            "f", "<ETag>e</ETag>"),
    };
    char page[1000];
    const char *token = strstr(req->target, "continuation-token=");
    int at = token ? atoi(token + strlen("continuation-token=")) : 0;
    snprintf(page, sizeof(page),
             "<ListBucketResult><EncodingType>url</EncodingType>%s</ListBucketResult>",
             pages[f->step ? ZC_MIN(at, 1) : at]);
    return ht_reply(fd, 200, NULL, page, strlen(page));
}

static void pages_without_entries_are_passed_over(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    f->script = script_bare_pages;
    assert_int_equal(s3t_list(f, "d", NULL, &l), 0);
    assert_string_equal(l.text, "f 5 e\"e\"\n");
    assert_string_equal(l.token, "3");
    assert_int_equal(l.skipped, 1);
    assert_int_equal(f->asked, 3);
    /* A store that names the same page again and again comes to no end by itself. */
    f->step = 1;
    assert_int_equal(s3t_list(f, "d", NULL, &l), -EBADMSG);
    assert_non_null(strstr(l.req.err.text, "same page"));
}

/* In place of a control character, where the store does not encode names. */
static bool script_replaced(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char names[] =
        "<Contents><Key>pre/fix/d/a\xef\xbf\xbd</Key><Size>5</Size><ETag>e</ETag></Contents>"
        "<Contents><Key>pre/fix/d/b</Key><Size>5</Size><ETag>e</ETag></Contents>";
    char page[1000];
    snprintf(page, sizeof(page), "<ListBucketResult>%s%s</ListBucketResult>", names,
             f->step ? "<EncodingType>url</EncodingType>" : "");
    return ht_reply(fd, 200, NULL, page, strlen(page));
}

static void names_that_are_replaced_are_hidden(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    f->script = script_replaced;
    assert_int_equal(s3t_list(f, "d", NULL, &l), 0);
    assert_string_equal(l.text, "b 5 e\"e\"\n");
    assert_int_equal(l.skipped, 1);
    f->step = 1; /* an object that is called so */
    assert_int_equal(s3t_list(f, "d", NULL, &l), 0);
    assert_string_equal(l.text, "a\xef\xbf\xbd 5 e\"e\"\nb 5 e\"e\"\n");
}

#define FILE(k) KEY(k, "<ETag>e</ETag>")

/* A store that knows version 1 of the listing only. Its last page names no marker. */
static bool script_markers(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char *const pages[] = {
        "<IsTruncated>true</IsTruncated><NextMarker>pre%2Ffix/d/a%2B1</NextMarker>" FILE("a%2B1"),
        "<IsTruncated>true</IsTruncated>" FILE("b") DIR("c"),
        FILE("d"),
    };
    static const char *const asked[] = {
        "?delimiter=%2F&encoding-type=url&list-type=2&prefix=",
        "?delimiter=%2F&encoding-type=url&marker=pre%2Ffix%2Fd%2Fa%2B1&prefix=",
        "?delimiter=%2F&encoding-type=url&marker=pre%2Ffix%2Fd%2Fc%2F&prefix=",
    };
    char page[1000];
    assert_true(s3t_has(req, asked[f->step]));
    snprintf(page, sizeof(page),
             "<ListBucketResult><EncodingType>url</EncodingType>%s</ListBucketResult>",
             pages[f->step++]);
    return ht_reply(fd, 200, NULL, page, strlen(page));
}

static void markers_lead_on_where_there_are_no_tokens(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    char token[200];
    f->script = script_markers;
    assert_int_equal(s3t_list(f, "d", NULL, &l), 0);
    strcpy(token, l.token);
    assert_int_equal(s3t_list(f, "d", token, &l), 0);
    assert_string_equal(l.text, "c/ 0 \nb 5 e\"e\"\n");
    strcpy(token, l.token);
    assert_int_equal(s3t_list(f, "d", token, &l), 0);
    assert_string_equal(l.text, "d 5 e\"e\"\n");
    assert_string_equal(l.token, "");
}

static bool script_tree(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char *const pages[] = {
        /* Keys that cannot be shown, and markers, still show what is above them. */
        FILE("m/1") FILE("m/x//bad") FILE("m/y/") FILE("n/../z") FILE("n/k") KEY("n/l/nothing", "")
            FILE("o%FF"),
        FILE("m/1") FILE("m/3") FILE("m/2"), /* in no order */
        FILE("a/1") FILE("m/1"),             /* from the beginning */
        FILE("m-a") FILE("m/1"),
        "<Contents><Key>elsewhere</Key><Size>1</Size><ETag>b</ETag></Contents>",
        "",
    };
    char page[3000];
    if (f->step == ZC_ARRAY_SIZE(pages)) /* a policy may allow listings with a delimiter only */
        return s3t_refuse(fd, 403, NULL, "AccessDenied", NULL);
    snprintf(page, sizeof(page),
             "<ListBucketResult><EncodingType>url</EncodingType>%s</ListBucketResult>",
             pages[f->step++]);
    return ht_reply(fd, 200, NULL, page, strlen(page));
}

static void trees_become_entries(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    f->script = script_tree;
    assert_int_equal(s3t_tree(f, "d", "m", &l), 0);
    assert_non_null(strstr(f->last,
                           "GET /bucket?encoding-type=url&list-type=2&max-keys=500&prefix="
                           "pre%2Ffix%2Fd%2F&start-after=pre%2Ffix%2Fd%2Fm.%F4%8F%BF%BD "));
    assert_string_equal(l.text, "m/1 5 e\"e\"\nm/x/ 0 \nm/y/ 0 \nn/ 0 \nn/k 5 e\"e\"\nn/l/ 0 \n");
    assert_int_equal(l.skipped, 4);
    for (int i = 0; i < 4; i++)
        assert_int_equal(s3t_tree(f, "d", "m", &l), -ENOTSUP);
    assert_int_equal(s3t_tree(f, "d", "m", &l), 0);
    assert_string_equal(l.text, "");
    assert_int_equal(s3t_tree(f, "d", "m", &l), -ENOTSUP);
}

static bool script_not_s3(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char page[] = "<!DOCTYPE html><html><body>It works!</body></html>";
    /* A body after a HEAD response would corrupt the next response on that connection. */
    return ht_reply(fd, 200, NULL, strcmp(req->method, "HEAD") == 0 ? NULL : page, strlen(page));
}

static void a_web_server_is_no_store(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_list_call l;
    struct s3t_stat_call s;
    f->script = script_not_s3;
    assert_int_equal(s3t_list(f, "", NULL, &l), -EREMOTE);
    assert_non_null(strstr(l.req.err.text, "--endpoint-url"));
    assert_int_equal(s3t_stat(f, "x", &s), -EREMOTE);
    assert_true(s.req.err.text[0]);
}

/* ---- stat ---- */

/* The path tells what is there: f file, d directory, b both, n nothing, x file that may not be
 * listed. */
static bool script_stat(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    char one[128];
    bool head = strcmp(req->method, "HEAD") == 0;
    const char *at = strstr(req->target, head ? "fix/" : "fix%2F");
    assert_non_null(at);
    char what = at[head ? 4 : 6];
    if (head && strchr("fbx", what))
        return ht_reply(fd, 200, "ETag: \"h\"\r\nLast-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n",
                        NULL, 77);
    if (head)
        return ht_reply(fd, what == 'p' ? 403 : 404, NULL, NULL, 0);
    static const char denied[] =
        "<ListBucketResult><Contents><Key>pre/fix/p</Key></Contents></ListBucketResult>";
    if (what == 'p' && !s3t_has(req, "%2Fp%2F"))
        return ht_reply(fd, 200, NULL, denied, strlen(denied));
    assert_true(s3t_has(req, "list-type=2&max-keys=1&prefix="));
    if (what == 'x')
        return s3t_refuse(fd, 403, NULL, "AccessDenied", NULL);
    if (what == 's')
        return s3t_refuse(fd, 503, NULL, "SlowDown", NULL);
    snprintf(one, sizeof(one),
             "<ListBucketResult><Contents><Key>pre/fix/%c/x</Key><Size>1</Size></Contents>"
             "</ListBucketResult>",
             what);
    return strchr("db", what) ? ht_reply(fd, 200, NULL, one, strlen(one)) : s3t_empty_list(fd);
}

static void stat_tells_files_and_directories(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    f->script = script_stat;
    assert_int_equal(s3t_stat(f, "f", &s), 0);
    assert_int_equal(s.kind, ZC_KIND_FILE);
    assert_int_equal(s.size, 77);
    assert_int_equal(s.mtime_ns, 784111777 * ZC_NS_PER_S);
    assert_string_equal(s.version, "e\"h\"");
    assert_int_equal(s3t_stat(f, "x", &s), 0);
    assert_int_equal(s.kind, ZC_KIND_FILE);
    assert_int_equal(s3t_stat(f, "d", &s), 0);
    assert_int_equal(s.kind, ZC_KIND_DIR);
    assert_string_equal(s.version, "");
    assert_int_equal(s3t_stat(f, "b", &s), 0);
    assert_int_equal(s.kind, ZC_KIND_DIR);
    assert_int_equal(s3t_stat(f, "n", &s), -ENOENT);
    assert_int_equal(s3t_stat(f, "p", &s), -EACCES);
    assert_int_equal(s3t_stat(f, "s", &s), -EAGAIN);
    assert_int_equal(f->be->stats->heads, 7);
    assert_int_equal(f->be->stats->lists, 8);
    unsigned asked = f->asked;
    assert_int_equal(s3t_stat(f, "", &s), 0);
    assert_int_equal(s.kind, ZC_KIND_DIR);
    assert_int_equal(f->asked, asked);
}

static bool script_no_length(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static const char head[] = "HTTP/1.1 200 OK\r\nETag: W/\"h\"\r\n\r\n";
    static const char *const pages[] = {
        "<ListBucketResult><Contents><Key>pre/fix/f</Key><Size>77</Size><ETag>h</ETag></Contents>"
        "</ListBucketResult>",
        "<ListBucketResult><Contents><Key>pre/fix/f</Key><Size>78</Size><ETag>i</ETag></Contents>"
        "</ListBucketResult>",
        "<ListBucketResult><Contents><Key>pre/fix/fg</Key><Size>1</Size><ETag>h</ETag></Contents>"
        "</ListBucketResult>",
    };
    if (strcmp(req->method, "HEAD") == 0)
        return ht_write(fd, head, strlen(head)) && false;
    if (s3t_has(req, "%2Ff%2F"))
        return s3t_empty_list(fd);
    return ht_reply(fd, 200, NULL, pages[f->step], strlen(pages[f->step]));
}

/* A proxy that packs answers leaves the length out. */
static void a_list_tells_the_size_that_head_does_not(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    f->script = script_no_length;
    assert_int_equal(s3t_stat(f, "f", &s), 0);
    assert_int_equal(s.kind, ZC_KIND_FILE);
    assert_int_equal(s.size, 77);
    for (f->step = 1; f->step < 3; f->step++) { /* another version, another object */
        assert_int_equal(s3t_stat(f, "f", &s), -EBADMSG);
        assert_non_null(strstr(s.req.err.text, "has no size"));
    }
}

/* ---- cancel ---- */

static bool script_silent(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    char c;
    while (read(fd, &c, 1) > 0)
        ;
    return false;
}

static void cancel_ends_both_calls_of_a_stat(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s = {.req = {.op = ZC_OP_STAT, .path = "f", .done = s3t_on_stat}};
    f->script = script_silent;
    s3t_wait_init(&s.w);
    zc_backend_submit(f->be, &s.req);
    while (f->asked < 2)
        usleep(1000);
    pthread_mutex_lock(&s.w.lock);
    zc_backend_cancel(f->be, &s.req);
    pthread_mutex_unlock(&s.w.lock);
    assert_int_equal(s3t_wait_for(&s.w), -ECANCELED);
    assert_int_equal(f->be->stats->in_flight, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_get_is_signed_and_pinned, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(keys_are_encoded_once, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(options_become_headers, s3t_setup_bare, s3t_teardown),
        cmocka_unit_test_setup_teardown(gzip_is_taken_where_it_would_be_unpacked, s3t_setup_bare,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(anonymous_signs_nothing, s3t_setup_bare, s3t_teardown),
        cmocka_unit_test_setup_teardown(configuration_is_checked, s3t_setup_bare, s3t_teardown),
        cmocka_unit_test_setup_teardown(places, s3t_setup_bare, s3t_teardown),
        cmocka_unit_test_setup_teardown(odd_answers_are_seen, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(what_a_store_unpacks_is_asked_for_as_it_is_stored,
                                        s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(the_callers_error_stops_it, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(without_etag_time_and_size_pin, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(pages_become_entries, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(pages_without_entries_are_passed_over, s3t_setup,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(names_that_are_replaced_are_hidden, s3t_setup,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(markers_lead_on_where_there_are_no_tokens, s3t_setup,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(trees_become_entries, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(a_web_server_is_no_store, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(stat_tells_files_and_directories, s3t_setup, s3t_teardown),
        cmocka_unit_test_setup_teardown(a_list_tells_the_size_that_head_does_not, s3t_setup,
                                        s3t_teardown),
        cmocka_unit_test_setup_teardown(cancel_ends_both_calls_of_a_stat, s3t_setup, s3t_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
