/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The request builder: URL, headers and signature of a call. The URL and all header lines are
 * stored in one buffer. Stores are tested against the official SDKs, so requests follow botocore's;
 * tests/it/stores/s3/test_sdk_parity.py has the reason for each difference.
 */
#include "backend/s3/body.h"
#include "base/date.h"
#include "base/release.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define CALL_SSE "x-amz-server-side-encryption-customer-"
#define CALL_SOURCE_SSE "x-amz-copy-source-server-side-encryption-customer-"

/* The headers of a request, in any order. */
struct call_headers {
    struct s3_sign_header h[S3_HEADERS];
    size_t n;
};

static void call_add(struct call_headers *l, const char *name, const char *value)
{
    if (value && l->n < S3_HEADERS)
        l->h[l->n++] = (struct s3_sign_header){name, value};
}

/* Returns the payload hash for the signature. */
static const char *call_payload(const struct s3_call *c)
{
    return c->request_body ? c->request_body->payload : s3_empty_hash;
}

/* Returns the SSE-C key if the request must carry it, otherwise NULL. */
static const struct s3_customer_key *call_customer_key(const struct s3_call *c)
{
    /* Writes always use the key, even if objects that were read do not. */
    return c->key && (!c->plain || s3_call_writes(c)) ? c->s3->customer_key : NULL;
}

/* Is the call a listing that should report which archived objects are restored? */
static bool call_wants_archives(const struct s3_call *c)
{
    return c->s3->archives && !c->key && c->query;
}

/* Does the call create an object, or start a multipart upload? */
static bool call_creates(const struct s3_call *c)
{
    if (!c->key)
        return false;
    if (strcmp(c->method, "PUT") == 0)
        return !c->query;
    return strcmp(c->method, "POST") == 0 && c->query && strncmp(c->query, "uploads", 7) == 0;
}

/* Adds the ACL and encryption options of the mount. Some bucket policies require them. */
static void call_add_object_options(const struct s3_call *c, struct call_headers *l)
{
    const struct s3_object_options *w = &c->s3->object_options;
    call_add(l, "x-amz-acl", w->acl);
    call_add(l, "x-amz-server-side-encryption", w->encryption);
    call_add(l, "x-amz-server-side-encryption-aws-kms-key-id", w->kms_key);
}

/* Collects all headers except those that belong to the signature. */
static void call_headers(const struct s3_call *c, struct call_headers *l)
{
    const struct s3 *s = c->s3;
    const struct s3_customer_key *customer_key = call_customer_key(c);
    const struct s3_body *sends = c->request_body;
    call_add(l, "x-amz-expected-bucket-owner", s->owner);
    call_add(l, "x-amz-optional-object-attributes",
             call_wants_archives(c) ? "RestoreStatus" : NULL);
    call_add(l, "x-amz-request-payer", s->requester_pays ? "requester" : NULL);
    if (customer_key) {
        call_add(l, CALL_SSE "algorithm", "AES256");
        call_add(l, CALL_SSE "key", customer_key->key);
        call_add(l, CALL_SSE "key-md5", customer_key->md5);
    }
    if (customer_key && c->copies && !c->plain) {
        call_add(l, CALL_SOURCE_SSE "algorithm", "AES256");
        call_add(l, CALL_SOURCE_SSE "key", customer_key->key);
        call_add(l, CALL_SOURCE_SSE "key-md5", customer_key->md5);
    }
    if (call_creates(c))
        call_add_object_options(c, l);
    call_add(l, "x-amz-checksum-algorithm", c->begins_sums ? "CRC32C" : NULL);
    call_add(l, "x-amz-checksum-mode", c->summed ? "ENABLED" : NULL);
    call_add(l, "If-Match", c->if_match);
    for (size_t i = 0; i < c->n_more; i++)
        call_add(l, c->more[i].name, c->more[i].value);
    if (sends) {
        call_add(l, "Expect", ""); /* not every store supports "Expect: 100-continue" */
        call_add(l, "x-amz-checksum-crc32c", sends->crc32c[0] ? sends->crc32c : NULL);
        call_add(l, "Content-MD5", sends->md5[0] ? sends->md5 : NULL);
    }
    call_add(l, "Content-Length", strcmp(c->method, "DELETE") == 0 ? "0" : NULL);
    /* Host must be exactly as signed, but curl would normalize a numeric address such as 127.1. */
    call_add(l, "Host", c->address->host);
    call_add(l, "User-Agent", zc_agent_header() + strlen(ZC_AGENT_NAME));
    call_add(l, "Accept-Encoding", c->accepts_gzip ? "gzip" : "identity");
}

/* An empty value keeps curl from adding its own header. Only user metadata is sent empty. */
static bool header_is_suppressed(const struct s3_sign_header *h)
{
    return !h->value[0] && strncmp(h->name, "x-amz-", 6) != 0;
}

static int call_order(const void *a, const void *b)
{
    return strcasecmp(((const struct s3_sign_header *)a)->name,
                      ((const struct s3_sign_header *)b)->name);
}

/* Every header is signed unless proxies are known to rewrite it. Caches do that to the range and
   the conditions of a read, whose response is verified anyway. */
static bool call_signs(const struct s3_call *c, const struct s3_sign_header *h)
{
    static const char *const transport[] = {"Accept-Encoding", "Content-Length", "User-Agent",
                                            NULL};
    static const char *const cached[] = {"If-Match", "If-Unmodified-Since", "Range", NULL};
    size_t n = strlen(h->name);
    return !header_is_suppressed(h) && !s3_one_of(h->name, n, transport) &&
           (s3_call_writes(c) || !s3_one_of(h->name, n, cached));
}

/* Appends the value of the Authorization header to `out`. */
static int call_sign(struct s3_call *c, const struct call_headers *l, const char *date,
                     const char *path, struct zc_buf *out)
{
    struct s3 *s = c->s3;
    uint8_t key[S3_SHA256_BYTES];
    struct s3_sign_header h[S3_HEADERS];
    size_t n = 0;
    for (size_t i = 0; i < l->n; i++)
        if (call_signs(c, &l->h[i]))
            h[n++] = l->h[i];
    qsort(h, n, sizeof(h[0]), call_order);
    struct s3_sign_request req = {
        .method = c->method,
        .path = path,
        .query = c->query ? c->query : "",
        .headers = h,
        .n_headers = n,
        .payload = call_payload(c),
    };
    const char *service = s->where.signs_as;
    if (s->where.all_regions) {
        void *pair = s3_keys_pair(c->keys);
        return pair ? s3_sign_v4a(&req, date, service, c->keys->id, pair, out) : -EIO;
    }
    int r = s3_keys_signing(c->keys, date, c->address->region, service, key);
    if (r == 0)
        r = s3_sign_authorization(&req, date, c->address->region, service, c->keys->id, key, out);
    return r;
}

/* Returns the credentials for a request. A directory bucket's session credentials are preferred,
   unless they were refused or the request is a copy, for which Amazon requires IAM credentials. */
static struct s3_keys *call_keys(const struct s3_call *c)
{
    const struct s3 *s = c->s3;
    bool uses_session = s->sessions && !c->copies && !(c->fixes & S3_FIX_KEYS);
    struct s3_keys *k = uses_session ? s3_creds_get(s->sessions) : NULL;
    if (k && !s3_keys_expired(k))
        return k;
    s3_keys_unref(k);
    return s->anonymous ? NULL : s3_creds_get(s->creds);
}

/* Returns the text between a header's name and value. For curl, "name;" sends an empty header, as
   empty user metadata needs, and "name:" suppresses the header. */
static const char *header_separator(const struct s3_sign_header *h)
{
    if (h->value[0])
        return ": ";
    return header_is_suppressed(h) ? ":" : ";";
}

/* Appends the NUL-terminated header lines to c->text, with Authorization last. */
static int call_lines(struct s3_call *c, struct call_headers *l, const char *path)
{
    struct zc_buf *t = &c->text;
    size_t at[S3_HEADERS + 1], n = 0;
    char date[17];
    int r = 0;
    if (c->keys) {
        c->skew_ns = atomic_load(&c->s3->skew_ns);
        s3_sign_date((zc_wall_ns() + c->skew_ns) / ZC_NS_PER_S, date);
        call_add(l, "x-amz-date", date);
        call_add(l, "x-amz-region-set", c->s3->where.all_regions ? "*" : NULL);
        call_add(l, "x-amz-content-sha256", call_payload(c));
        call_add(l, c->keys->session ? "x-amz-s3session-token" : "x-amz-security-token",
                 c->keys->token);
    }
    if (l->n == S3_HEADERS) /* headers may have been dropped, such as a precondition */
        return -E2BIG;
    for (; n < l->n; n++) {
        const struct s3_sign_header *h = &l->h[n];
        at[n] = t->len;
        zc_buf_adds(t, h->name);
        zc_buf_adds(t, header_separator(h));
        zc_buf_add(t, h->value, strlen(h->value) + 1);
    }
    if (c->keys && !t->failed) {
        at[n++] = t->len;
        zc_buf_adds(t, "Authorization: ");
        r = call_sign(c, l, date, path, t);
        zc_buf_addc(t, '\0');
    }
    if (t->failed)
        return -ENOMEM;
    for (size_t i = 0; i < n; i++)
        c->headers[i] = t->p + at[i];
    c->headers[n] = NULL;
    return r;
}

int s3_call_build(struct s3_call *c)
{
    struct s3 *s = c->s3;
    struct zc_buf *t = &c->text;
    struct call_headers l = {.n = 0};
    char http_date[30], range[64];

    c->address = atomic_load_explicit(&s->address, memory_order_acquire);
    /* A ranged response has no checksum of the whole object, so a checksum request omits Range. */
    c->accepts_gzip |= c->address->unpacks;
    c->summed = (c->wants_sum || (c->whole && !c->accepts_gzip)) && atomic_load(&s->sums);
    if (!(c->fixes & S3_FIX_CUSTOMER_KEY))
        c->plain = atomic_load(&s->plain);
    s3_keys_unref(c->keys);
    c->keys = call_keys(c);
    zc_buf_reset(t);
    zc_buf_reserve(t, 1024);
    zc_buf_adds(t, c->address->base);
    if (c->key || !c->address->path_style)
        zc_buf_addc(t, '/');
    if (c->key)
        zc_buf_add_urlenc(t, c->key, strlen(c->key), true);
    if (c->key && c->key[0] && c->key[strlen(c->key) - 1] == '/' && atomic_load(&s->names_markers))
        zc_buf_adds(t, S3_MARKER_NAME);
    size_t host = strlen(c->address->base) - strlen(c->address->path);
    zc_autofree char *path = t->failed ? NULL : strndup(t->p + host, t->len - host);
    if (c->query) {
        zc_buf_addc(t, '?');
        zc_buf_adds(t, c->query);
    }
    zc_buf_addc(t, '\0');
    if (!path)
        return -ENOMEM;
    if (c->len && !c->summed) {
        snprintf(range, sizeof(range), "bytes=%" PRIu64 "-%" PRIu64, c->off, c->off + c->len - 1);
        call_add(&l, "Range", range);
    }
    if (c->unmodified_s) {
        /* Add a second: some stores compare with the fraction that Last-Modified omits. */
        zc_date_format_http(c->unmodified_s + 1, http_date);
        call_add(&l, "If-Unmodified-Since", http_date);
    }
    call_headers(c, &l);
    return call_lines(c, &l, path);
}
