/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verification of AWS Signature Version 4, in the Authorization header or in a presigned URL.
 *
 * The signature is recomputed from the request and compared in constant time. It is first computed
 * over the path exactly as the client sent it. Some clients send characters unencoded but sign them
 * encoded, so the percent-encoded path is tried second.
 */
#include "gateway/internal.h"

#include "backend/aws/sign.h"
#include "base/date.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define AUTH_ALGORITHM "AWS4-HMAC-SHA256"
#define AUTH_HEADERS 64
#define AUTH_TEXT 4096
#define AUTH_SKEW_NS (900 * ZC_NS_PER_S)
#define AUTH_EXPIRES_MAX (7 * 86400)

/* The parsed signature fields of a request. */
struct auth {
    char text[AUTH_TEXT];                      /* Storage for the strings below. */
    char *id, *date, *region, *service, *last; /* The components of the Credential field. */
    char *names;                               /* The names of the signed headers: "host;range". */
    char *signature;
    char stamp[17]; /* 20261224T180000Z */
    int64_t time_ns;
    bool presigned;
    struct s3_sign_header headers[AUTH_HEADERS];
    size_t n;
};

/* ---- parsing ---- */

static bool auth_credential(struct auth *a, char *text)
{
    /* An access key ID cannot contain '/'. */
    a->id = strsep(&text, "/");
    a->date = strsep(&text, "/");
    a->region = strsep(&text, "/");
    a->service = strsep(&text, "/");
    a->last = text;
    return a->id && a->date && a->region && a->service && a->last && strlen(a->date) == 8 &&
           strcmp(a->service, "s3") == 0 && strcmp(a->last, "aws4_request") == 0;
}

/* Parses an Authorization header: "ALGORITHM Credential=..., SignedHeaders=..., Signature=...". */
static enum gateway_error auth_header(struct auth *a, const char *value)
{
    char *rest = a->text, *one;
    if (strncmp(value, "AWS ", 4) == 0)
        return GATEWAY_UNSUPPORTED_SIGV2;
    if (strncmp(value, S3_SIGN_PAIR, strlen(S3_SIGN_PAIR)) == 0)
        return GATEWAY_NOT_IMPLEMENTED;
    size_t n = strlen(AUTH_ALGORITHM);
    if (strncmp(value, AUTH_ALGORITHM, n) != 0 || strlen(value) >= sizeof(a->text))
        return GATEWAY_MALFORMED_AUTH;
    strcpy(a->text, value + n);
    while ((one = strsep(&rest, ","))) {
        one += strspn(one, " ");
        one[strcspn(one, " ")] = '\0';
        if (strncmp(one, "Credential=", 11) == 0 && !auth_credential(a, one + 11))
            return GATEWAY_MALFORMED_AUTH;
        if (strncmp(one, "SignedHeaders=", 14) == 0)
            a->names = one + 14;
        if (strncmp(one, "Signature=", 10) == 0)
            a->signature = one + 10;
    }
    return a->id && a->names && a->signature ? GATEWAY_OK : GATEWAY_MALFORMED_AUTH;
}

static enum gateway_error auth_query(struct auth *a, const struct gateway_target *t)
{
    const char *credential = gateway_target_get(t, "X-Amz-Credential"),
               *names = gateway_target_get(t, "X-Amz-SignedHeaders"),
               *signature = gateway_target_get(t, "X-Amz-Signature");
    const char *algorithm = gateway_target_get(t, "X-Amz-Algorithm");
    if (!algorithm)
        return GATEWAY_ACCESS_DENIED; /* The request is anonymous. */
    if (strcmp(algorithm, S3_SIGN_PAIR) == 0)
        return GATEWAY_NOT_IMPLEMENTED;
    if (strcmp(algorithm, AUTH_ALGORITHM) != 0 || !credential || !names || !signature ||
        strlen(credential) + strlen(names) + 2 > sizeof(a->text))
        return GATEWAY_MALFORMED_AUTH;
    a->presigned = true;
    strcpy(a->text, credential);
    a->names = strcpy(a->text + strlen(credential) + 1, names);
    a->signature = (char *)signature; /* The string is never modified. */
    return auth_credential(a, a->text) ? GATEWAY_OK : GATEWAY_MALFORMED_AUTH;
}

/* ---- the request time ---- */

/* Parses a timestamp of the form "20261224T180000Z". */
static int auth_stamp(struct auth *a, const char *s)
{
    char iso[21];
    if (strlen(s) != 16 || s[8] != 'T')
        return -EINVAL;
    snprintf(iso, sizeof(iso), "%.4s-%.2s-%.2sT%.2s:%.2s:%.2sZ", s, s + 4, s + 6, s + 9, s + 11,
             s + 13);
    memcpy(a->stamp, s, sizeof(a->stamp));
    return zc_date_parse(iso, strlen(iso), &a->time_ns);
}

/* Parses a Date header such as "Thu, 24 Dec 2026 18:00:00 GMT". Python writes "-0000" for "GMT". */
static int auth_date(const char *date, int64_t *ns)
{
    char text[30];
    if (strlen(date) != 31 || strcmp(date + 26, "-0000") != 0)
        return zc_date_parse(date, strlen(date), ns);
    snprintf(text, sizeof(text), "%.26sGMT", date);
    return zc_date_parse(text, strlen(text), ns);
}

static enum gateway_error auth_time(struct auth *a, struct gateway_req *r)
{
    const char *stamp = a->presigned ? gateway_target_get(&r->target, "X-Amz-Date")
                                     : zc_server_request_header(r->q, "X-Amz-Date");
    const char *date = stamp || a->presigned ? NULL : zc_server_request_header(r->q, "Date");
    if (date && auth_date(date, &a->time_ns) == 0)
        s3_sign_date(a->time_ns / ZC_NS_PER_S, a->stamp);
    else if (!stamp || auth_stamp(a, stamp) < 0)
        return stamp || date ? GATEWAY_MALFORMED_AUTH : GATEWAY_ACCESS_DENIED;
    if (strncmp(a->stamp, a->date, 8) != 0)
        return GATEWAY_MALFORMED_AUTH;
    int64_t age = zc_wall_ns() - a->time_ns;
    if (!a->presigned)
        return age > AUTH_SKEW_NS || age < -AUTH_SKEW_NS ? GATEWAY_SKEWED : GATEWAY_OK;
    const char *expires = gateway_target_get(&r->target, "X-Amz-Expires");
    long seconds = expires ? strtol(expires, NULL, 10) : 0;
    if (seconds == 0 || seconds > AUTH_EXPIRES_MAX)
        return GATEWAY_MALFORMED_AUTH;
    return seconds < 0 || age < -AUTH_SKEW_NS || age > seconds * ZC_NS_PER_S ? GATEWAY_EXPIRED
                                                                             : GATEWAY_OK;
}

/* ---- headers ---- */

static const struct s3_sign_header *auth_find(const struct auth *a, const char *name, size_t len)
{
    for (size_t i = 0; i < a->n; i++)
        if (strlen(a->headers[i].name) == len && strncasecmp(a->headers[i].name, name, len) == 0)
            return &a->headers[i];
    return NULL;
}

/* The only header that SDKs send more than once. The Java SDK sends it once per list element, and
 * signs the values as one comma-separated header. */
#define AUTH_LIST "x-amz-object-attributes"

static bool auth_join_list(void *arg, const char *name, size_t len, const char *value, size_t n)
{
    struct zc_buf *b = arg;
    if (len == strlen(AUTH_LIST) && strncasecmp(name, AUTH_LIST, len) == 0)
        zc_buf_addf(b, "%s%.*s", b->len ? "," : "", (int)n, value);
    return true;
}

/* Returns the value of a signed header, or NULL if memory is short. Version 2 of the JavaScript SDK
 * also copies some signed headers into presigned URLs, and the client then need not send them as
 * headers. */
static const char *auth_value(struct gateway_req *r, const char *name)
{
    struct zc_buf b = {0};
    const char *value = gateway_header_or_param(r, name);
    if (!value || strcasecmp(name, AUTH_LIST) != 0)
        return value ? value : "";
    if (!r->requested) {
        zc_server_headers(r->q, auth_join_list, &b);
        r->requested = zc_buf_steal(&b);
    }
    return r->requested;
}

struct auth_unsigned {
    const struct auth *a;
    const char *requested;
    bool found;
};

/* Detects an x-amz-* header that the signature does not cover. The gateway acts on such headers, so
 * an attacker on the network must not be able to add or change one. If a name occurs more than
 * once, the signature covers only the first header, except for AUTH_LIST. */
static bool auth_unsigned(void *arg, const char *name, size_t len, const char *value, size_t n)
{
    struct auth_unsigned *u = arg;
    const struct s3_sign_header *h = auth_find(u->a, name, len);
    bool covered = h && (h->value == value || h->value == u->requested);
    u->found = len > 6 && strncasecmp(name, "x-amz-", 6) == 0 && !covered;
    return !u->found;
}

static enum gateway_error auth_headers(struct auth *a, struct gateway_req *r)
{
    static const char host[] = "host";
    struct auth_unsigned u = {.a = a};
    char *rest = a->names, *name;
    while ((name = strsep(&rest, ";"))) {
        const char *value = auth_value(r, name);
        if (!*name || a->n == AUTH_HEADERS)
            return GATEWAY_MALFORMED_AUTH;
        if (!value)
            return GATEWAY_INTERNAL;
        a->headers[a->n++] = (struct s3_sign_header){name, value};
    }
    u.requested = r->requested;
    if (!auth_find(a, host, strlen(host)))
        return GATEWAY_MALFORMED_AUTH;
    zc_server_headers(r->q, auth_unsigned, &u);
    return u.found ? GATEWAY_UNSIGNED_HEADERS : GATEWAY_OK;
}

/* ---- the signature ---- */

/* Derives the signing key for the request's day and region. The key is cached, because deriving it
 * costs four times as much as computing a signature. */
static int auth_key(struct gateway_req *r, const struct auth *a, uint8_t key[S3_SHA256_BYTES])
{
    struct gateway_key *k = r->user;
    char day[sizeof(k->day)];
    if ((size_t)snprintf(day, sizeof(day), "%s/%s", a->date, a->region) >= sizeof(day))
        return -EINVAL;
    pthread_mutex_lock(&r->keys->lock);
    bool kept = strcmp(k->day, day) == 0;
    if (kept)
        memcpy(key, k->signing_key, sizeof(k->signing_key));
    pthread_mutex_unlock(&r->keys->lock);
    if (kept)
        return 0;
    int e = s3_sign_key(k->secret, a->date, a->region, a->service, key);
    if (e < 0)
        return e;
    pthread_mutex_lock(&r->keys->lock);
    memcpy(k->signing_key, key, sizeof(k->signing_key));
    strcpy(k->day, day);
    pthread_mutex_unlock(&r->keys->lock);
    return 0;
}

static bool auth_signature_matches(const struct auth *a, const struct s3_sign_request *req,
                                   const uint8_t key[S3_SHA256_BYTES])
{
    zc_autobuf struct zc_buf b = {0};
    if (strlen(a->signature) != S3_SHA256_HEX ||
        s3_sign_authorization(req, a->stamp, a->region, a->service, a->id, key, &b) < 0)
        return false;
    return CRYPTO_memcmp(b.p + b.len - S3_SHA256_HEX, a->signature, S3_SHA256_HEX) == 0;
}

/* Saves the state for verifying a signed aws-chunked body, whose chain of chunk signatures starts
 * with the request's signature. */
static void auth_start_chunk_signer(const struct auth *a, const uint8_t key[S3_SHA256_BYTES],
                                    struct gateway_chunk_signer *s)
{
    memcpy(s->key, key, sizeof(s->key));
    memcpy(s->stamp, a->stamp, sizeof(s->stamp));
    snprintf(s->scope, sizeof(s->scope), "%s/%.80s/%s/%s", a->date, a->region, a->service, a->last);
    snprintf(s->signature, sizeof(s->signature), "%s", a->signature);
}

static enum gateway_error auth_compare(const struct auth *a, struct gateway_req *r)
{
    uint8_t key[S3_SHA256_BYTES];
    const char *payload = zc_server_request_header(r->q, "x-amz-content-sha256");
    zc_autobuf struct zc_buf query = {0}, path = {0};
    gateway_target_query(&r->target, a->presigned ? "X-Amz-Signature" : NULL, &query);
    zc_buf_add(&path, r->q->target, strcspn(r->q->target, "?"));
    if (query.failed || path.failed || auth_key(r, a, key) < 0)
        return GATEWAY_INTERNAL;
    /* curl signs the hash of an empty body without sending x-amz-content-sha256. */
    const char *implied = a->presigned ? "UNSIGNED-PAYLOAD" : s3_empty_hash;
    struct s3_sign_request req = {.method = r->q->method,
                                  .path = path.p,
                                  .query = query.p ? query.p : "",
                                  .headers = a->headers,
                                  .n_headers = a->n,
                                  .payload = payload ? payload : implied};
    bool good = auth_signature_matches(a, &req, key);
    if (!good) {
        zc_buf_reset(&path);
        zc_buf_add_urlenc(&path, r->target.path, strlen(r->target.path), true);
        req.path = path.p;
        good = !path.failed && auth_signature_matches(a, &req, key);
    }
    if (good && payload && strncmp(payload, "STREAMING-AWS4", 14) == 0)
        auth_start_chunk_signer(a, key, &r->signer);
    OPENSSL_cleanse(key, sizeof(key));
    return good ? GATEWAY_OK : GATEWAY_BAD_SIGNATURE;
}

static enum gateway_error auth_check(struct gateway_req *r, const char *value)
{
    struct auth a = {0};
    enum gateway_error e = value ? auth_header(&a, value) : auth_query(&a, &r->target);
    if (e != GATEWAY_OK)
        return e;
    r->user = gateway_keys_find(r->keys, a.id);
    if (!r->user)
        return GATEWAY_BAD_KEY_ID;
    e = auth_time(&a, r);
    if (e == GATEWAY_OK)
        e = auth_headers(&a, r);
    return e == GATEWAY_OK ? auth_compare(&a, r) : e;
}

enum gateway_error gateway_auth_check(struct gateway_req *r)
{
    const char *value = zc_server_request_header(r->q, "Authorization");
    if (value && !*value)
        value = NULL;
    if (!value && gateway_target_get(&r->target, "AWSAccessKeyId"))
        return gateway_auth_sigv2(r);
    enum gateway_error e = auth_check(r, value);
    return e == GATEWAY_MALFORMED_AUTH && !value ? GATEWAY_MALFORMED_QUERY : e;
}
