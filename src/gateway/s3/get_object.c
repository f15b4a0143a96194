/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GetObject, HeadObject and GetObjectAttributes.
 *
 * A response is based on one version of the file: conditions are compared with that version's ETag,
 * and only its bytes are sent. A completely cached file is sent with sendfile(2).
 */
#include "gateway/internal.h"

#include "backend/aws/text.h"
#include "base/date.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Bytes that must have arrived before the response status is sent. */
#define READ_FIRST (64 * ZC_KIB)
/* Attempts, in case the object changes in the store during the request. */
#define READ_TRIES 3
/* How long to wait for a freshly written file to be promoted to the cache. On a busy machine that
 * takes seconds. */
#define READ_PROMOTE_NS (30 * ZC_NS_PER_S)

/* The response that is being prepared. */
struct read {
    struct zc_stored of;
    char etag[GATEWAY_ETAG_BYTES];
    char *metadata;          /* The content type and metadata, or NULL. */
    bool is_dir, head, last; /* `last` is set during the final attempt. */
    unsigned status;
    uint64_t off, len;
};

/* ---- conditions ---- */

/* Parses a date header into seconds. Returns false if the header is missing or invalid. */
static bool read_date(struct gateway_req *r, const char *name, int64_t *s)
{
    int64_t ns;
    const char *v = zc_server_request_header(r->q, name);
    if (!v || zc_date_parse(v, strlen(v), &ns) < 0)
        return false;
    *s = ns / ZC_NS_PER_S;
    return true;
}

/* Evaluates the conditional headers in the order of RFC 9110, 13.2.2. Returns 0 if they hold, else
 * the response status (412 or 304). */
static unsigned read_condition(struct gateway_req *r, const struct read *d)
{
    const char *match = zc_server_request_header(r->q, "If-Match"),
               *none = zc_server_request_header(r->q, "If-None-Match");
    int64_t s, mtime_s = d->of.mtime_ns / ZC_NS_PER_S;
    if (match ? !gateway_etag_matches(match, d->etag)
              : read_date(r, "If-Unmodified-Since", &s) && mtime_s > s)
        return 412;
    if (none ? gateway_etag_matches(none, d->etag)
             : read_date(r, "If-Modified-Since", &s) && mtime_s <= s)
        return 304;
    return 0;
}

/* Must the version be revalidated with the store before the conditions are evaluated? A client that
 * sends the ETag or date of an earlier response wants to know whether it is still current. */
static bool read_needs_revalidation(struct gateway_req *r, const struct read *d)
{
    const char *match = zc_server_request_header(r->q, "If-Match");
    return zc_server_request_header(r->q, "If-None-Match") ||
           zc_server_request_header(r->q, "If-Modified-Since") ||
           (match && !gateway_etag_matches(match, d->etag));
}

/* ---- the response ---- */

static void read_headers(struct gateway_req *r, const struct read *d)
{
    char date[30], range[96];
    zc_date_format_http(d->of.mtime_ns / ZC_NS_PER_S, date);
    zc_server_header(r->q, "ETag", d->etag);
    zc_server_header(r->q, "Last-Modified", date);
    if (d->status == 304)
        return;
    zc_server_header(r->q, "Accept-Ranges", "bytes");
    gateway_metadata_send(r, d->metadata,
                          d->is_dir ? "application/x-directory" : "binary/octet-stream");
    if (d->status == 206) {
        snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, d->off,
                 d->off + d->len - 1, d->of.size);
        zc_server_header(r->q, "Content-Range", range);
    }
}

/* Sends a range from the backing file, which stays open and unchanged until the response is
 * complete. */
static int read_send(struct gateway_req *r, unsigned status, uint64_t off, uint64_t len)
{
    int fd = fcntl(zc_object_fd(r->o), F_DUPFD_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    if (zc_range_consumes_object(&r->range, off + len))
        zc_vfs_consumed(r->g->cfg.vfs, r->node);
    int e = zc_server_file(r->q, status, fd, off, len);
    if (e == 0)
        zc_stat_count(&r->g->stats.cached_bytes, len);
    return e;
}

int gateway_range_send(struct gateway_req *r, unsigned status, uint64_t off, uint64_t len)
{
    return zc_object_complete(r->o) ? read_send(r, status, off, len)
                                    : gateway_stream(r, status, off, len);
}

/* Selects the byte range to send, from the Range header or the partNumber parameter. */
static enum gateway_error read_select_range(struct gateway_req *r, struct read *d)
{
    const char *range = zc_server_request_header(r->q, "Range"),
               *if_range = zc_server_request_header(r->q, "If-Range"),
               *part = gateway_target_get(&r->target, "partNumber");
    int e = gateway_range(!if_range || gateway_etag_matches(if_range, d->etag) ? range : NULL,
                          d->of.size, &d->off, &d->len);
    if (part && strcmp(part, "1") != 0) /* The gateway presents every object as a single part. */
        return GATEWAY_INVALID_PART_NUMBER;
    if (part && range)
        return GATEWAY_INVALID_REQUEST;
    if (e < 0) {
        r->size = d->of.size;
        return GATEWAY_INVALID_RANGE;
    }
    d->status = e > 0 || (part && d->of.size) ? 206 : 200;
    return GATEWAY_OK;
}

/* ---- the object ---- */

int gateway_open(struct gateway_req *r, uint64_t node, struct zc_stored *of)
{
    const struct timespec pause = {.tv_nsec = 10 * ZC_NS_PER_MS};
    const int64_t until_ns = zc_now_ns() + READ_PROMOTE_NS;
    int e;
    while ((e = zc_vfs_open_stored(r->g->cfg.vfs, node, !r->q->may_block, of, &r->o)) == -EAGAIN) {
        if (!r->q->may_block)
            return -EINPROGRESS;
        if (zc_now_ns() > until_ns || r->g->stopping)
            break;
        nanosleep(&pause, NULL);
    }
    r->pinned = e == 0 && zc_object_pin(r->o);
    return e == 0 && !r->pinned ? -EBUSY : e;
}

int gateway_range_begin(struct gateway_req *r, uint64_t off, uint64_t len, bool open_ended)
{
    uint64_t size = zc_object_size(r->o), limit = zc_object_chunk_size(r->o);
    if (len == 0 || zc_object_complete(r->o))
        return 0;
    if (!r->q->may_block)
        return -EINPROGRESS;
    if (size <= limit)
        return gateway_fetch_range(r->o, 0, size);
    zc_range_note(r->o, off, len);
    if (len > READ_FIRST)
        r->range = open_ended ? zc_range_begin_open_ended(r->o, off, r->g->cfg.piece_size)
                              : zc_range_begin(r->o, off, len);
    return gateway_fetch_range(r->o, off, ZC_MIN(len, (uint64_t)READ_FIRST));
}

void gateway_close(struct gateway_req *r)
{
    if (r->evictable)
        zc_object_allow_eviction(r->o, false);
    if (r->pinned)
        zc_object_unpin(r->o);
    if (r->o)
        zc_object_close(zc_steal_ptr(&r->o));
    r->pinned = r->evictable = false;
    r->range = (struct zc_range){0};
    r->node = 0;
}

/* ---- the request ---- */

/* Internal result: the store has a different version, so the request must start over. */
#define READ_STALE GATEWAY_ERRORS

static enum gateway_error read_error_of(int err)
{
    return err == -ESTALE ? READ_STALE : gateway_error_of(err);
}

static enum gateway_error read_respond(struct gateway_req *r, struct read *d)
{
    int e = 0;
    if (d->head || d->is_dir || d->len == 0) {
        zc_server_head(r->q, d->status, d->len);
        if (!d->head)
            gateway_close(r);
    } else {
        e = gateway_range_send(r, d->status, d->off, d->len);
    }
    if (e == 0)
        read_headers(r, d);
    return gateway_error_of(e);
}

static enum gateway_error read_version(struct gateway_req *r, struct read *d)
{
    int e = 0;
    if (!d->is_dir)
        e = d->head ? zc_vfs_stored(r->g->cfg.vfs, r->node, &d->of)
                    : gateway_open(r, r->node, &d->of);
    if (e == 0)
        gateway_etag(d->of.version, d->etag);
    return read_error_of(e);
}

/* Looks up the request's key. With `revalidate`, the version is revalidated with the store. */
static int read_find(struct gateway_req *r, bool revalidate, struct read *d)
{
    struct zc_node node;
    size_t n = strlen(r->key);
    bool is_dir = gateway_is_directory_key(r->key);
    zc_autofree char *path = strndup(r->key, n - is_dir);
    if (!path)
        return -ENOMEM;
    int e = revalidate && !is_dir ? gateway_resolve_fresh(r, r->bucket, path, &node)
                                  : gateway_resolve(r, r->bucket, path, &node);
    if (e < 0)
        return e;
    r->node = node.id;
    d->is_dir = is_dir;
    if (is_dir)
        d->of = (struct zc_stored){.mtime_ns = node.mtime_ns};
    if ((node.kind == ZC_KIND_DIR) != is_dir)
        return -ENOENT;
    return gateway_key_may(r->user, &node, R_OK) ? 0 : -EACCES;
}

static enum gateway_error read_metadata(struct gateway_req *r, struct read *d, bool *revalidate)
{
    const struct gateway_object of = {r->bucket, r->key, &d->of};
    free(zc_steal_ptr(&d->metadata));
    int e = d->is_dir ? 0 : gateway_metadata(r, &of, d->head, &d->metadata);
    /* A frozen mount or a snapshot may refer to a version that the store has replaced. Serve it
     * without metadata. */
    if (e == -ESTALE && d->last)
        return GATEWAY_OK;
    *revalidate = *revalidate || e == -ESTALE;
    return read_error_of(e);
}

/* Makes one attempt to serve the object's current version. */
static enum gateway_error read_once(struct gateway_req *r, struct read *d, bool *revalidate)
{
    enum gateway_error e = read_error_of(read_find(r, *revalidate, d));
    if (e == GATEWAY_OK)
        e = read_version(r, d);
    if (e != GATEWAY_OK)
        return e;
    if (!*revalidate && read_needs_revalidation(r, d)) {
        *revalidate = true;
        gateway_close(r);
        return read_once(r, d, revalidate);
    }
    d->status = read_condition(r, d);
    if (d->status == 412)
        return GATEWAY_PRECONDITION;
    if (d->status == 304) {
        /* A 304 carries the Content-Length that a 200 would have. */
        zc_server_head(r->q, 304, d->of.size);
        read_headers(r, d);
        return GATEWAY_OK;
    }
    e = read_select_range(r, d);
    if (e == GATEWAY_OK && !d->head && !d->is_dir) {
        int begun = gateway_range_begin(r, d->off, d->len, false);
        if (begun == -ESTALE)
            zc_vfs_stale(r->g->cfg.vfs, r->node);
        e = read_error_of(begun);
    }
    if (e == GATEWAY_OK)
        e = read_metadata(r, d, revalidate);
    return e == GATEWAY_OK ? read_respond(r, d) : e;
}

enum gateway_error gateway_read(struct gateway_req *r)
{
    struct read d = {.head = strcmp(r->q->method, "HEAD") == 0};
    enum gateway_error e = READ_STALE;
    bool revalidate = false;
    for (int i = 0; i < READ_TRIES && e == READ_STALE; i++) {
        gateway_close(r);
        d.last = i == READ_TRIES - 1;
        e = read_once(r, &d, &revalidate);
    }
    free(d.metadata);
    return e == READ_STALE ? GATEWAY_SLOW_DOWN : e;
}

/* ---- GetObjectAttributes ---- */

static bool read_wants_attribute(const struct gateway_req *r, const char *name)
{
    return strstr(r->requested, name);
}

/* Responds with the requested attributes. Attributes that the gateway does not know are omitted, as
 * S3 omits those that an object lacks. */
static void read_attributes(struct gateway_req *r, const struct read *d)
{
    struct zc_buf b = {0};
    char date[30], bare[GATEWAY_ETAG_BYTES];
    const char *etag = d->etag;
    size_t n = strlen(etag);
    s3_text_etag(&etag, &n);
    snprintf(bare, sizeof(bare), "%.*s", (int)n, etag);
    zc_buf_adds(&b, GATEWAY_XML "<GetObjectAttributesResponse" GATEWAY_NS ">");
    if (read_wants_attribute(r, "ETag"))
        gateway_xml(&b, "ETag", bare);
    if (read_wants_attribute(r, "StorageClass"))
        gateway_xml(&b, "StorageClass", "STANDARD");
    if (read_wants_attribute(r, "ObjectSize"))
        zc_buf_addf(&b, "<ObjectSize>%" PRIu64 "</ObjectSize>", d->of.size);
    zc_buf_adds(&b, "</GetObjectAttributesResponse>");
    gateway_respond_xml(r, &b);
    zc_date_format_http(d->of.mtime_ns / ZC_NS_PER_S, date);
    zc_server_header(r->q, "Last-Modified", date);
}

enum gateway_error gateway_attributes(struct gateway_req *r)
{
    struct read d = {.head = true};
    if (!r->requested || !*r->requested)
        return GATEWAY_INVALID_ARGUMENT;
    gateway_close(r);
    enum gateway_error e = read_error_of(read_find(r, false, &d));
    if (e == GATEWAY_OK)
        e = read_version(r, &d);
    if (e == GATEWAY_OK)
        read_attributes(r, &d);
    return e == READ_STALE ? GATEWAY_SLOW_DOWN : e;
}
