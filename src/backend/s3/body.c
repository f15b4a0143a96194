/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Payload hashing, which protects uploads without TLS against corruption.
 *
 * A signed payload works on every store, but needs the SHA-256 of every byte. A CRC32C costs a
 * tenth of that, but protects only if the store verifies it, which the store shows by repeating the
 * checksum in its response. So the first uploads have both, and later uploads use what the
 * responses allow (enum s3_guard).
 *
 * The parts of a multipart upload start with the checksum alone, because the store confirmed the
 * algorithm when the upload began. A part whose response does not repeat the checksum is sent again
 * with a signed payload.
 *
 * Buckets with Object Lock also require Content-MD5, even over TLS, where no other hash is needed.
 * If the caller supplies the CRC32C and nothing else is needed, the file is not read for hashing.
 */
#include "backend/s3/body.h"

#include "base/hex.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>

/* Bytes hashed per step. A step takes less than a millisecond on a slow processor. */
#define BODY_STEP ((size_t)64 << 10)
/* A CRC is cheap, so a body that needs no other hash runs this many steps without yielding. */
#define BODY_SUM_STEPS 8
/* A body up to this size stays in memory after hashing, and is sent from there. */
#define BODY_IN_MEMORY_MAX ((size_t)256 << 10)

static void body_end(struct s3_body *b, int err)
{
    uint8_t raw[EVP_MAX_MD_SIZE];
    unsigned n;
    if (err == 0 && b->sha256) {
        EVP_DigestFinal_ex(b->sha256, raw, &n);
        zc_hex(b->payload, raw, n);
    }
    if (err == 0 && b->sums)
        s3_sum_text(&b->sum, b->crc32c);
    if (err == 0 && b->md) {
        EVP_DigestFinal_ex(b->md, raw, &n);
        EVP_EncodeBlock((unsigned char *)b->md5, raw, (int)n);
    }
    EVP_MD_CTX_free(zc_steal_ptr(&b->sha256));
    EVP_MD_CTX_free(zc_steal_ptr(&b->md));
    if (err == 0 && !b->text && b->len <= BODY_IN_MEMORY_MAX)
        b->text = b->piece;
    if (b->text != b->piece)
        free(zc_steal_ptr(&b->piece));
    if (err < 0 && err != -ECANCELED)
        zc_error_set(&b->call->message, err, "%s: cannot read the local file to upload: %s",
                     b->call->s3->be.url, strerror(-err));
    b->done(b->call, err);
}

/* Reads the next piece of the body. Returns its length, or a negative errno. */
static ssize_t body_read(struct s3_body *b, const char **piece)
{
    size_t n = (size_t)ZC_MIN((uint64_t)BODY_STEP, b->len - b->at), got = 0;
    if (atomic_load(&b->call->req->cancelled))
        return -ECANCELED;
    if (b->text) {
        *piece = b->text + b->at;
        return (ssize_t)n;
    }
    char *to = b->piece + (b->len <= BODY_IN_MEMORY_MAX ? b->at : 0);
    *piece = to;
    while (got < n) {
        ssize_t r = pread(b->fd, to + got, n - got, (off_t)(b->off + b->at + got));
        if (r <= 0)
            return r < 0 ? -errno : -EAGAIN;
        got += (size_t)r;
    }
    return (ssize_t)n;
}

/* Hashes the next piece. 0 or -errno. */
static int body_hash(struct s3_body *b)
{
    const char *p;
    ssize_t n = body_read(b, &p);
    if (n < 0)
        return (int)n;
    if (b->sums)
        s3_sum_add(&b->sum, p, (size_t)n);
    if ((b->sha256 && !EVP_DigestUpdate(b->sha256, p, (size_t)n)) ||
        (b->md && !EVP_DigestUpdate(b->md, p, (size_t)n)))
        return -EIO;
    b->at += (uint64_t)n;
    return 0;
}

/* Hashes a part of the body, then yields so that the network loop can serve other requests. */
static void body_step(void *arg, bool net_ends)
{
    struct s3_body *b = arg;
    int r = net_ends ? -ECANCELED : 0;
    for (unsigned left = b->sha256 || b->md ? 1 : BODY_SUM_STEPS; r == 0 && left > 0; left--) {
        if (b->at == b->len)
            break;
        r = body_hash(b);
    }
    if (r == 0 && b->at < b->len) {
        if (zc_net_timer(b->call->net, b->call->lane, 0, body_step, b) == 0)
            return;
        r = -ECANCELED;
    }
    body_end(b, r);
}

static EVP_MD_CTX *body_digest(const EVP_MD *kind)
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    if (md && !EVP_DigestInit_ex(md, kind, NULL))
        EVP_MD_CTX_free(zc_steal_ptr(&md));
    return md;
}

static void body_start(struct s3_body *b, struct s3_call *c, bool md5,
                       void (*done)(struct s3_call *, int err))
{
    b->call = c;
    b->done = done;
    b->at = 0;
    if (!b->signs && !b->sums && !md5) {
        done(c, 0);
        return;
    }
    /* the caller's CRC32C is all that is needed */
    if (b->known_crc32c && b->known_crc32c[0] && !b->signs && !md5) {
        strcpy(b->crc32c, b->known_crc32c);
        done(c, 0);
        return;
    }
    s3_sum_crc32c(&b->sum);
    b->sha256 = b->signs ? body_digest(EVP_sha256()) : NULL;
    b->md = md5 ? body_digest(EVP_md5()) : NULL;
    if (!b->text)
        b->piece = malloc(b->len <= BODY_IN_MEMORY_MAX ? (size_t)b->len + 1 : BODY_STEP);
    bool ready = (b->sha256 || !b->signs) && (b->md || !md5) && (b->text || b->piece);
    int r = ready ? zc_net_timer(c->net, c->lane, 0, body_step, b) : -ENOMEM;
    if (r < 0)
        body_end(b, r == -ESHUTDOWN ? -ECANCELED : r);
}

/* ---- choice of the hashes ---- */

static bool body_is_signed(const struct s3 *s, enum s3_sum_rule rule)
{
    int guard = atomic_load(&s->guard);
    return s3_needs_payload_protection(s) &&
           (guard == S3_GUARD_SIGNATURE || (guard == S3_GUARD_BOTH && rule != S3_SUM_ALWAYS));
}

void s3_body_prepare(struct s3_body *b, struct s3_call *c, void (*done)(struct s3_call *, int err))
{
    struct s3 *s = c->s3;
    int r = b->text ? 0 : zc_req_latest(c->req);
    if (r < 0) {
        done(c, r);
        return;
    }
    if (!b->text)
        b->len = c->req->len;
    bool optional_sum =
        b->rule == S3_SUM_MAYBE && !b->refused && atomic_load(&s->guard) != S3_GUARD_SIGNATURE;
    b->sums = b->rule == S3_SUM_ALWAYS || (optional_sum && s3_needs_payload_protection(s));
    b->signs =
        s3_needs_payload_protection(s) && (!b->sums || b->refused || body_is_signed(s, b->rule));
    b->signs |= b->is_document;
    strcpy(b->payload, "UNSIGNED-PAYLOAD");
    b->crc32c[0] = b->md5[0] = '\0';
    bool needs_md5 = s3_capability_refused(&s->capabilities, S3_CAP_UPLOAD_WITHOUT_MD5);
    body_start(b, c, needs_md5 && !b->is_document, done);
}

static bool body_is_checked(const struct s3_call *c)
{
    return c->response.sum.name && strcmp(c->response.sum.name, "crc32c") == 0;
}

void s3_body_accepted(const struct s3_call *c)
{
    struct s3 *s = c->s3;
    bool fixed = c->fixes & S3_FIX_BODY, sums = c->request_body && c->request_body->crc32c[0];
    int was = atomic_load(&s->guard);
    int to = S3_GUARD_SIGNATURE;
    if (body_is_checked(c))
        to = sums && c->request_body->signs ? S3_GUARD_SUM : S3_GUARD_SUM_TAKEN;
    if (fixed && atomic_exchange(&s->guard, S3_GUARD_SIGNATURE) != S3_GUARD_SIGNATURE)
        zc_info("%s: the store rejects unsigned uploads with a checksum; uploads are signed",
                s->be.url);
    while (sums && !fixed && was < to && !atomic_compare_exchange_weak(&s->guard, &was, to))
        ;
}

bool s3_body_unconfirmed(const struct s3_call *c)
{
    return c->request_body && c->request_body->crc32c[0] && !c->request_body->signs &&
           !body_is_checked(c);
}

bool s3_body_retry_signed(struct s3_call *c, void (*done)(struct s3_call *, int err))
{
    struct s3_body *b = c->request_body;
    if (atomic_load(&c->s3->guard) == S3_GUARD_SUM_TAKEN ||
        !(c->begins_sums || (b && b->crc32c[0])))
        return false;
    c->begins_sums = false;
    if (b) {
        b->refused = true;
        s3_body_prepare(b, c, done);
    } else {
        done(c, 0);
    }
    return true;
}

void s3_body_send(const struct s3_body *b, struct zc_http *http)
{
    http->body = b->text;
    http->body_len = (size_t)b->len;
    http->body_in_file = !b->text;
    http->body_fd = b->fd;
    http->body_off = b->off;
}

void s3_body_free(struct s3_body *b)
{
    free(b->piece);
}
