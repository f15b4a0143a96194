/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Written here because libcurl's own signer (CURLOPT_AWS_SIGV4) gets the query of a list wrong in
 * the versions that systems have today. A signature costs two hashes over less than a kilobyte: the
 * four-fold HMAC for the day's key is the caller's to keep.
 */
#include "backend/aws/sign.h"

#include "base/hex.h"

#include <errno.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <pthread.h>
#include <string.h>
#include <time.h>

const char s3_empty_hash[] = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

void s3_sign_date(int64_t unix_s, char out[17])
{
    time_t t = (time_t)unix_s;
    struct tm tm;
    if (!gmtime_r(&t, &tm) || tm.tm_year < 0 || tm.tm_year > 8099)
        memset(&tm, 0, sizeof(tm));
    strftime(out, 17, "%Y%m%dT%H%M%SZ", &tm);
}

/* What OpenSSL needs for a hash, kept by each thread: looked up and made anew it costs more than
 * the hash of a request. */
static pthread_key_t sign_kept;
static EVP_MD *sign_sha256;
static pthread_once_t sign_once = PTHREAD_ONCE_INIT;

static void sign_ctx_free(void *ctx)
{
    EVP_MD_CTX_free(ctx);
}

static void sign_init(void)
{
    if (pthread_key_create(&sign_kept, sign_ctx_free) == 0)
        sign_sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
}

static EVP_MD_CTX *sign_ctx(void)
{
    pthread_once(&sign_once, sign_init);
    EVP_MD_CTX *ctx = sign_sha256 ? pthread_getspecific(sign_kept) : NULL;
    if (!ctx && sign_sha256 && (ctx = EVP_MD_CTX_new()) && pthread_setspecific(sign_kept, ctx)) {
        EVP_MD_CTX_free(ctx);
        ctx = NULL;
    }
    return ctx;
}

/* The hash of two texts, one behind the other; the first may be empty. */
static int sign_hash(const void *a, size_t a_len, const void *b, size_t b_len,
                     uint8_t out[S3_SHA256_BYTES])
{
    EVP_MD_CTX *ctx = sign_ctx();
    return ctx && EVP_DigestInit_ex2(ctx, sign_sha256, NULL) && EVP_DigestUpdate(ctx, a, a_len) &&
                   EVP_DigestUpdate(ctx, b, b_len) && EVP_DigestFinal_ex(ctx, out, NULL)
               ? 0
               : -EIO;
}

/* RFC 2104. */
static int sign_hmac(const void *key, size_t key_len, const void *msg, size_t n,
                     uint8_t out[S3_SHA256_BYTES])
{
    uint8_t pad[SHA256_CBLOCK] = {0}, inner[S3_SHA256_BYTES];
    int r = 0;
    if (key_len > sizeof(pad))
        r = sign_hash(key, key_len, NULL, 0, pad);
    else
        memcpy(pad, key, key_len);
    for (size_t i = 0; i < sizeof(pad); i++)
        pad[i] ^= 0x36;
    if (r == 0)
        r = sign_hash(pad, sizeof(pad), msg, n, inner);
    for (size_t i = 0; i < sizeof(pad); i++)
        pad[i] ^= 0x36 ^ 0x5c;
    if (r == 0)
        r = sign_hash(pad, sizeof(pad), inner, sizeof(inner), out);
    OPENSSL_cleanse(pad, sizeof(pad));
    return r;
}

void s3_sign_hash(const void *p, size_t n, char hex[S3_SHA256_HEX + 1])
{
    uint8_t hash[S3_SHA256_BYTES];
    SHA256(p, n, hash);
    zc_hex(hex, hash, sizeof(hash));
}

int s3_sign_key(const char *secret, const char *date, const char *region, const char *service,
                uint8_t key[S3_SHA256_BYTES])
{
    uint8_t k[S3_SHA256_BYTES];
    zc_autobuf struct zc_buf first = {0};
    zc_buf_adds(&first, "AWS4");
    zc_buf_adds(&first, secret);
    if (first.failed)
        return -ENOMEM;
    int r = sign_hmac(first.p, first.len, date, 8, k);
    if (r == 0)
        r = sign_hmac(k, sizeof(k), region, strlen(region), k);
    if (r == 0)
        r = sign_hmac(k, sizeof(k), service, strlen(service), k);
    if (r == 0)
        r = sign_hmac(k, sizeof(k), "aws4_request", 12, key);
    OPENSSL_cleanse(k, sizeof(k));
    OPENSSL_cleanse(first.p, first.len);
    return r;
}

static void sign_header_name(const char *name, struct zc_buf *out)
{
    size_t start = out->len;
    if (zc_buf_adds(out, name) < 0)
        return;
    for (char *c = out->p + start; *c; c++)
        if (*c >= 'A' && *c <= 'Z')
            *c |= 0x20;
}

static void sign_header_names(const struct s3_sign_request *req, struct zc_buf *out)
{
    for (size_t i = 0; i < req->n_headers; i++) {
        if (i)
            zc_buf_addc(out, ';');
        sign_header_name(req->headers[i].name, out);
    }
}

/* With one blank for several, and none at the end, as the other side counts them. */
static void sign_header_value(const char *value, struct zc_buf *out)
{
    while (*value) {
        size_t word = strcspn(value, " ");
        zc_buf_add(out, value, word);
        value += word + strspn(value + word, " ");
        if (*value)
            zc_buf_addc(out, ' ');
    }
}

static void sign_canonical(const struct s3_sign_request *req, struct zc_buf *out)
{
    zc_buf_adds(out, req->method);
    zc_buf_addc(out, '\n');
    zc_buf_adds(out, req->path);
    zc_buf_addc(out, '\n');
    zc_buf_adds(out, req->query);
    zc_buf_addc(out, '\n');
    for (size_t i = 0; i < req->n_headers; i++) {
        sign_header_name(req->headers[i].name, out);
        zc_buf_addc(out, ':');
        sign_header_value(req->headers[i].value, out);
        zc_buf_addc(out, '\n');
    }
    zc_buf_addc(out, '\n');
    sign_header_names(req, out);
    zc_buf_addc(out, '\n');
    zc_buf_adds(out, req->payload);
}

/* The text that is signed. *scope: where the scope stands in it, and its length. region NULL: it is
   for all. */
static int sign_text(const struct s3_sign_request *req, const char *algorithm, const char *date,
                     const char *region, const char *service, struct zc_buf *b, size_t scope[2])
{
    uint8_t hash[S3_SHA256_BYTES];
    char hex[S3_SHA256_HEX + 1];
    if (zc_buf_reserve(b, 1000) < 0)
        return -ENOMEM;
    sign_canonical(req, b);
    if (b->failed)
        return -ENOMEM;
    if (sign_hash(b->p, b->len, NULL, 0, hash) < 0)
        return -EIO;
    zc_hex(hex, hash, sizeof(hash));
    zc_buf_reset(b);
    zc_buf_adds(b, algorithm);
    zc_buf_addc(b, '\n');
    zc_buf_adds(b, date);
    zc_buf_addc(b, '\n');
    scope[0] = b->len;
    zc_buf_add(b, date, 8);
    zc_buf_addc(b, '/');
    if (region) {
        zc_buf_adds(b, region);
        zc_buf_addc(b, '/');
    }
    zc_buf_adds(b, service);
    zc_buf_adds(b, "/aws4_request");
    scope[1] = b->len - scope[0];
    zc_buf_addc(b, '\n');
    zc_buf_adds(b, hex);
    return b->failed ? -ENOMEM : 0;
}

static int sign_value(const struct s3_sign_request *req, const char *algorithm, const char *key_id,
                      const struct zc_buf *text, const size_t scope[2], const char *signature,
                      struct zc_buf *out)
{
    zc_buf_adds(out, algorithm);
    zc_buf_adds(out, " Credential=");
    zc_buf_adds(out, key_id);
    zc_buf_addc(out, '/');
    zc_buf_add(out, text->p + scope[0], scope[1]);
    zc_buf_adds(out, ",SignedHeaders=");
    sign_header_names(req, out);
    zc_buf_adds(out, ",Signature=");
    zc_buf_adds(out, signature);
    return out->failed ? -ENOMEM : 0;
}

int s3_sign_authorization(const struct s3_sign_request *req, const char *date, const char *region,
                          const char *service, const char *key_id,
                          const uint8_t key[S3_SHA256_BYTES], struct zc_buf *out)
{
    static const char algorithm[] = "AWS4-HMAC-SHA256";
    uint8_t hash[S3_SHA256_BYTES];
    char hex[S3_SHA256_HEX + 1];
    size_t scope[2];
    zc_autobuf struct zc_buf b = {0};
    int r = sign_text(req, algorithm, date, region, service, &b, scope);
    if (r == 0)
        r = sign_hmac(key, S3_SHA256_BYTES, b.p, b.len, hash);
    if (r < 0)
        return r;
    zc_hex(hex, hash, sizeof(hash));
    return sign_value(req, algorithm, key_id, &b, scope, hex, out);
}

int s3_sign_v4a(const struct s3_sign_request *req, const char *date, const char *service,
                const char *key_id, void *pair, struct zc_buf *out)
{
    uint8_t raw[S3_PAIR_BYTES];
    char hex[2 * sizeof(raw) + 1];
    size_t scope[2], n;
    zc_autobuf struct zc_buf b = {0};
    int r = sign_text(req, S3_SIGN_PAIR, date, NULL, service, &b, scope);
    if (r == 0)
        r = s3_sign_with_pair(pair, b.p, b.len, raw, &n);
    if (r < 0)
        return r;
    zc_hex(hex, raw, n);
    return sign_value(req, S3_SIGN_PAIR, key_id, &b, scope, hex, out);
}
