/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reception of S3 request bodies.
 *
 * A body is spooled completely to an unnamed file in the cache directory, and counts against the
 * cache's size. Its length, chunk signatures and checksums are verified there. So a stalled client
 * blocks no other request, and a corrupted body never becomes an object.
 */
#include "gateway/internal.h"

#include "data/cache/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#define BODY_MAX ((uint64_t)5 << 30) /* S3's limit for one PUT. */
#define BODY_XML_MAX (2 * ZC_MIB)
#define BODY_PART_LIST_MAX (8 * ZC_MIB) /* 10,000 parts with the longest checksum */
/* Allowance for aws-chunked framing, in addition to 2 % of the size. */
#define BODY_FRAMING (64 * ZC_KIB)
#define BODY_BLOCK 4096
#define BODY_STEP (16 * ZC_MIB)

struct gateway_body {
    struct zc_cache *cache;
    int fd;
    enum gateway_payload { PAYLOAD_DIGEST, PAYLOAD_PLAIN, PAYLOAD_CHUNKED, PAYLOAD_SIGNED } payload;
    /* Reserved cache space, bytes received, and the declared size (UINT64_MAX if unknown). */
    uint64_t reserved, len, declared;
    uint64_t limit; /* The size limit, which matters if no size was declared. */
    int err;
};

void gateway_body_free(struct gateway_body *b)
{
    if (!b)
        return;
    if (b->fd >= 0)
        close(b->fd);
    if (b->reserved)
        zc_cache_release_external(b->cache, b->reserved);
    free(b);
}

/* ---- reception ---- */

static int body_payload(const char *value)
{
    if (!value || strcmp(value, "UNSIGNED-PAYLOAD") == 0)
        return PAYLOAD_PLAIN;
    if (strcmp(value, "STREAMING-UNSIGNED-PAYLOAD-TRAILER") == 0)
        return PAYLOAD_CHUNKED;
    if (strcmp(value, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD") == 0 ||
        strcmp(value, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER") == 0)
        return PAYLOAD_SIGNED;
    return strlen(value) == 64 ? PAYLOAD_DIGEST : -ENOTSUP;
}

static uint64_t body_number(struct gateway_req *r, const char *name)
{
    const char *v = zc_server_request_header(r->q, name);
    char *end;
    errno = 0;
    uint64_t n = v ? strtoull(v, &end, 10) : 0;
    return !v || errno || end == v || *end || *v == '-' ? UINT64_MAX : n;
}

static int body_open(const char *dir)
{
    char path[4096];
    int fd = open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (fd >= 0)
        return fd;
    if (snprintf(path, sizeof(path), "%s/bodyXXXXXX", dir) >= (int)sizeof(path))
        return -ENAMETOOLONG;
    fd = mkostemp(path, O_CLOEXEC);
    if (fd < 0)
        return -errno;
    unlink(path);
    return fd;
}

uint64_t gateway_disk_size(uint64_t bytes)
{
    return (bytes + BODY_BLOCK - 1) / BODY_BLOCK * BODY_BLOCK;
}

/* Returns the body's length, or UINT64_MAX if it is unknown. A request with neither Content-Length
 * nor Transfer-Encoding has no body (RFC 9112, 6.3), but S3 requires a length for PutObject. */
static uint64_t body_length(struct gateway_req *r)
{
    bool puts =
        strcmp(r->q->method, "PUT") == 0 && !gateway_header_or_param(r, "x-amz-copy-source");
    return zc_server_request_header(r->q, "Content-Length") ||
                   zc_server_request_header(r->q, "Transfer-Encoding") || puts
               ? body_number(r, "Content-Length")
               : 0;
}

static uint64_t body_limit(const struct gateway_req *r)
{
    if (strcmp(r->q->method, "PUT") == 0)
        return BODY_MAX;
    return gateway_target_get(&r->target, "uploadId") ? BODY_PART_LIST_MAX : BODY_XML_MAX;
}

enum gateway_error gateway_body_begin(struct gateway_req *r)
{
    const char *sha256 = zc_server_request_header(r->q, "x-amz-content-sha256"),
               *authorization = zc_server_request_header(r->q, "Authorization");
    int payload = body_payload(sha256);
    uint64_t raw = body_length(r), size = body_number(r, "x-amz-decoded-content-length"),
             limit = body_limit(r);
    bool framed = payload == PAYLOAD_CHUNKED || payload == PAYLOAD_SIGNED;
    if (payload < 0)
        return GATEWAY_NOT_IMPLEMENTED;
    if (!framed)
        size = raw;
    bool grows =
        size == UINT64_MAX && !framed && zc_server_request_header(r->q, "Transfer-Encoding");
    if (size == UINT64_MAX && !grows)
        return GATEWAY_NO_LENGTH;
    if (grows)
        size = 0;
    if (size > limit)
        return GATEWAY_TOO_LARGE;
    if ((size || grows) && !sha256 && authorization && *authorization)
        return GATEWAY_NO_SHA256; /* The signature covers only an empty body. */
    struct gateway_body *b = r->body = calloc(1, sizeof(*b));
    if (!b)
        return GATEWAY_INTERNAL;
    b->cache = r->g->cfg.cache;
    b->payload = (enum gateway_payload)payload;
    b->declared = grows ? UINT64_MAX : size;
    b->limit = limit;
    b->fd = body_open(r->g->cfg.spool);
    uint64_t space = gateway_disk_size(size + (framed ? BODY_FRAMING + size / 50 : 0));
    if (b->fd < 0)
        return GATEWAY_INTERNAL;
    if (zc_cache_reserve_external(b->cache, space) < 0)
        return GATEWAY_SLOW_DOWN;
    b->reserved = space;
    zc_cache_fence_file(b->cache, b->fd, b->declared);
    return GATEWAY_OK;
}

/* Reserves more cache space for a body of unknown length. */
static int body_grow(struct gateway_body *b)
{
    if (b->declared != UINT64_MAX || b->len > b->limit)
        return -EMSGSIZE;
    if (zc_cache_reserve_external(b->cache, BODY_STEP) < 0)
        return -ENOSPC;
    b->reserved += BODY_STEP;
    return 0;
}

void gateway_body_append(struct gateway_body *b, const void *p, size_t n)
{
    if (b->err == 0 && b->len + n > b->reserved)
        b->err = body_grow(b);
    if (b->err == 0 && pwrite(b->fd, p, n, (off_t)b->len) != (ssize_t)n)
        b->err = -ENOSPC;
    b->len += n;
}

/* ---- verification and use ---- */

static enum gateway_error body_unpack(struct gateway_req *r, struct zc_buf *trailers)
{
    struct gateway_body *b = r->body;
    struct gateway_chunk_signer *signer = b->payload == PAYLOAD_SIGNED ? &r->signer : NULL;
    switch (gateway_chunked_decode(b->fd, signer, &b->len, trailers)) {
    case 0:
        return GATEWAY_OK;
    case -EACCES:
        return GATEWAY_BAD_SIGNATURE;
    case -EINVAL:
    case -ENODATA:
        return GATEWAY_INCOMPLETE;
    default:
        return GATEWAY_INTERNAL;
    }
}

enum gateway_error gateway_body_check(struct gateway_req *r)
{
    struct gateway_body *b = r->body;
    zc_autobuf struct zc_buf trailers = {0};
    if (b->err < 0)
        return b->err == -ENOSPC ? GATEWAY_SLOW_DOWN : GATEWAY_INCOMPLETE;
    if (b->payload == PAYLOAD_CHUNKED || b->payload == PAYLOAD_SIGNED) {
        enum gateway_error e = body_unpack(r, &trailers);
        if (e != GATEWAY_OK)
            return e;
    }
    if (b->declared != UINT64_MAX && b->len != b->declared)
        return GATEWAY_INCOMPLETE;
    return gateway_checksums_verify(r, b->fd, b->len, &trailers);
}

void gateway_body_file(const struct gateway_req *r, int *fd, uint64_t *size)
{
    *fd = r->body->fd;
    *size = r->body->len;
}

/* Releases the cache space that was reserved beyond the body's decoded size. */
static void body_fit(struct gateway_body *b)
{
    uint64_t need = gateway_disk_size(b->len);
    if (b->reserved > need)
        zc_cache_release_external(b->cache, b->reserved - need);
    b->reserved = ZC_MIN(b->reserved, need);
}

bool gateway_body_disown(struct gateway_req *r, int fd)
{
    struct gateway_body *b = r->body;
    if (!b || b->fd != fd)
        return false;
    body_fit(b);
    b->reserved = 0;
    return true;
}

void gateway_body_promote(struct gateway_req *r, const struct zc_stored *of)
{
    struct gateway_body *b = r->body;
    body_fit(b);
    const struct zc_uploaded_file file = {b->fd, r->g->cfg.spool, b->reserved};
    if (zc_vfs_cache_upload(r->g->cfg.vfs, r->node, r->key, of, &file) == 0)
        b->reserved = 0;
}

enum gateway_error gateway_body_text(struct gateway_req *r, char **text, size_t *n)
{
    int fd;
    uint64_t size;
    gateway_body_file(r, &fd, &size);
    *text = malloc(size + 1);
    if (!*text || pread(fd, *text, size, 0) != (ssize_t)size)
        return GATEWAY_INTERNAL;
    (*text)[size] = '\0';
    *n = size;
    return GATEWAY_OK;
}
