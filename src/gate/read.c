/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GetObject, HeadObject and GetObjectAttributes. The version of the file decides: conditions are compared with
 * its ETag, and bytes of no other version are sent. A file that is on disk as a whole goes out by sendfile(2).
 */
#include "gate/internal.h"

#include "aws/text.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define READ_FIRST (64 * ZC_KIB) /* is waited for before the answer has a status */
#define READ_TRIES 3             /* the object changes in the store meanwhile */
/* In which a file that was just written gets into the cache; a busy machine takes seconds. */
#define READ_SETTLES_NS (30 * ZC_NS_PER_S)

/* What is to be sent. */
struct read {
    struct zc_stored of;
    char etag[GATE_ETAG_BYTES];
    char *about;             /* type and metadata, or NULL */
    bool folder, head, last; /* last: no look follows this one */
    unsigned status;
    uint64_t off, len;
};

/* ------------------------------------------------------------------ conditions */

/* A header with a date; false: there is none that counts. */
static bool read_date(struct gate_req *r, const char *name, int64_t *s)
{
    int64_t ns;
    const char *v = zc_server_given(r->q, name);
    if (!v || s3_text_date(v, strlen(v), &ns) < 0)
        return false;
    *s = ns / ZC_NS_PER_S;
    return true;
}

/* 0, or the status of the refusal. In the order of RFC 9110, 13.2.2. */
static unsigned read_condition(struct gate_req *r, const struct read *d)
{
    const char *match = zc_server_given(r->q, "If-Match"),
               *none = zc_server_given(r->q, "If-None-Match");
    int64_t s, mtime_s = d->of.mtime_ns / ZC_NS_PER_S;
    if (match ? !gate_etag_among(match, d->etag)
              : read_date(r, "If-Unmodified-Since", &s) && mtime_s > s)
        return 412;
    if (none ? gate_etag_among(none, d->etag)
             : read_date(r, "If-Modified-Since", &s) && mtime_s <= s)
        return 304;
    return 0;
}

/* Is the store to be asked for the version before a condition is compared? Who holds the ETag of an
   earlier answer wants to know whether it still counts. */
static bool read_wants_news(struct gate_req *r, const struct read *d)
{
    const char *match = zc_server_given(r->q, "If-Match");
    return zc_server_given(r->q, "If-None-Match") || zc_server_given(r->q, "If-Modified-Since") ||
           (match && !gate_etag_among(match, d->etag));
}

/* ------------------------------------------------------------------ the answer */

static void read_headers(struct gate_req *r, const struct read *d)
{
    char date[30], range[96];
    s3_text_http_date(d->of.mtime_ns / ZC_NS_PER_S, date);
    zc_server_header(r->q, "ETag", d->etag);
    zc_server_header(r->q, "Last-Modified", date);
    if (d->status == 304)
        return;
    zc_server_header(r->q, "Accept-Ranges", "bytes");
    gate_about_send(r, d->about, d->folder ? "application/x-directory" : "binary/octet-stream");
    if (d->status == 206) {
        snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, d->off,
                 d->off + d->len - 1, d->of.size);
        zc_server_header(r->q, "Content-Range", range);
    }
}

/* Sends from the backing file, which stays open and as it is until the answer was sent. */
static int read_send(struct gate_req *r, unsigned status, uint64_t off, uint64_t len)
{
    int fd = fcntl(zc_object_fd(r->o), F_DUPFD_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    int e = zc_server_file(r->q, status, fd, off, len);
    if (e == 0)
        zc_stat_count(&r->g->stats.cached_bytes, len);
    return e;
}

int gate_range_send(struct gate_req *r, unsigned status, uint64_t off, uint64_t len)
{
    return zc_object_complete(r->o) ? read_send(r, status, off, len)
                                    : gate_stream(r, status, off, len);
}

/* The part of the request, or all of it. */
static enum gate_error read_part(struct gate_req *r, struct read *d)
{
    const char *range = zc_server_given(r->q, "Range"),
               *if_range = zc_server_given(r->q, "If-Range"),
               *part = gate_target_get(&r->target, "partNumber");
    int e = gate_range(!if_range || gate_etag_among(if_range, d->etag) ? range : NULL, d->of.size,
                       &d->off, &d->len);
    if (part && strcmp(part, "1") != 0) /* each object is one part here */
        return GATE_INVALID_PART_NUMBER;
    if (part && range)
        return GATE_INVALID_REQUEST;
    if (e < 0) {
        r->size = d->of.size;
        return GATE_INVALID_RANGE;
    }
    d->status = e > 0 || (part && d->of.size) ? 206 : 200;
    return GATE_OK;
}

/* ------------------------------------------------------------------ the object */

int gate_open(struct gate_req *r, uint64_t node, struct zc_stored *of)
{
    const struct timespec pause = {.tv_nsec = 10 * ZC_NS_PER_MS};
    const int64_t until_ns = zc_now_ns() + READ_SETTLES_NS;
    int e;
    while ((e = zc_vfs_open_stored(r->g->cfg.vfs, node, !r->q->may_block, of, &r->o)) == -EAGAIN) {
        if (!r->q->may_block)
            return -EINPROGRESS;
        if (zc_now_ns() > until_ns || r->g->stopping)
            break;
        nanosleep(&pause, NULL);
    }
    r->held = e == 0 && zc_object_hold(r->o);
    return e == 0 && !r->held ? -EBUSY : e;
}

int gate_range_begin(struct gate_req *r, uint64_t off, uint64_t len)
{
    uint64_t size = zc_object_size(r->o), most = zc_object_chunk_size(r->o);
    if (len == 0 || zc_object_complete(r->o))
        return 0;
    if (!r->q->may_block)
        return -EINPROGRESS;
    return size <= most ? gate_want(r->o, 0, size)
                        : gate_want(r->o, off, ZC_MIN(len, (uint64_t)READ_FIRST));
}

void gate_close(struct gate_req *r)
{
    if (r->held)
        zc_object_let(r->o);
    if (r->o)
        zc_object_close(zc_steal_ptr(&r->o));
    r->held = false;
    r->node = 0;
}

/* ------------------------------------------------------------------ the request */

/* The store has another version by now, and the request begins again. */
#define READ_STALE GATE_ERRORS

static enum gate_error read_error_of(int err)
{
    return err == -ESTALE ? READ_STALE : gate_error_of(err);
}

static enum gate_error read_answer(struct gate_req *r, struct read *d)
{
    int e = 0;
    if (d->head || d->folder || d->len == 0) {
        zc_server_head(r->q, d->status, d->len);
        if (!d->head)
            gate_close(r);
    } else {
        e = gate_range_send(r, d->status, d->off, d->len);
    }
    if (e == 0)
        read_headers(r, d);
    return gate_error_of(e);
}

static enum gate_error read_version(struct gate_req *r, struct read *d)
{
    int e = d->folder ? 0
            : d->head ? zc_vfs_stored(r->g->cfg.vfs, r->node, &d->of)
                      : gate_open(r, r->node, &d->of);
    if (e == 0)
        gate_etag(d->of.version, d->etag);
    return read_error_of(e);
}

/* Looks the key up. anew: the store is asked for its version. */
static int read_find(struct gate_req *r, bool anew, struct read *d)
{
    struct zc_node node;
    size_t n = strlen(r->key);
    bool folder = gate_is_folder(r->key);
    zc_autofree char *path = strndup(r->key, n - folder);
    if (!path)
        return -ENOMEM;
    int e = anew && !folder ? gate_walk_anew(r, r->bucket, path, &node)
                            : gate_walk(r, r->bucket, path, &node);
    if (e < 0)
        return e;
    r->node = node.id;
    d->folder = folder;
    if (folder)
        d->of = (struct zc_stored){.mtime_ns = node.mtime_ns};
    return (node.kind == ZC_KIND_DIR) != folder ? -ENOENT
           : gate_key_may(r->user, &node, R_OK) ? 0
                                                : -EACCES;
}

static enum gate_error read_about(struct gate_req *r, struct read *d, bool *anew)
{
    const struct gate_object of = {r->bucket, r->key, &d->of};
    free(zc_steal_ptr(&d->about));
    int e = d->folder ? 0 : gate_about(r, &of, d->head, &d->about);
    if (e == -ESTALE && d->last) /* names that never change stand for versions that may be gone */
        return GATE_OK;
    *anew = *anew || e == -ESTALE;
    return read_error_of(e);
}

/* One look at the object as it is now. */
static enum gate_error read_once(struct gate_req *r, struct read *d, bool *anew)
{
    enum gate_error e = read_error_of(read_find(r, *anew, d));
    if (e == GATE_OK)
        e = read_version(r, d);
    if (e != GATE_OK)
        return e;
    if (!*anew && read_wants_news(r, d)) {
        *anew = true;
        gate_close(r);
        return read_once(r, d, anew);
    }
    d->status = read_condition(r, d);
    if (d->status == 412)
        return GATE_PRECONDITION;
    if (d->status == 304) {
        zc_server_head(r->q, 304, d->of.size); /* the length is that of a 200 */
        read_headers(r, d);
        return GATE_OK;
    }
    e = read_part(r, d);
    if (e == GATE_OK && !d->head && !d->folder) {
        int begun = gate_range_begin(r, d->off, d->len);
        if (begun == -ESTALE)
            zc_vfs_stale(r->g->cfg.vfs, r->node);
        e = read_error_of(begun);
    }
    if (e == GATE_OK)
        e = read_about(r, d, anew);
    return e == GATE_OK ? read_answer(r, d) : e;
}

enum gate_error gate_read(struct gate_req *r)
{
    struct read d = {.head = strcmp(r->q->method, "HEAD") == 0};
    enum gate_error e = READ_STALE;
    bool anew = false;
    for (int i = 0; i < READ_TRIES && e == READ_STALE; i++) {
        gate_close(r);
        d.last = i == READ_TRIES - 1;
        e = read_once(r, &d, &anew);
    }
    free(d.about);
    return e == READ_STALE ? GATE_SLOW_DOWN : e;
}

/* ------------------------------------------------------------------ GetObjectAttributes */

static bool read_is_asked(const struct gate_req *r, const char *name)
{
    return strstr(r->asked, name);
}

/* What a list of attributes has of an object. Those that the gateway does not know are left out, as S3 does
   with those that an object lacks. */
static void read_attributes(struct gate_req *r, const struct read *d)
{
    struct zc_buf b = {0};
    char date[30], bare[GATE_ETAG_BYTES];
    const char *etag = d->etag;
    size_t n = strlen(etag);
    s3_text_etag(&etag, &n);
    snprintf(bare, sizeof(bare), "%.*s", (int)n, etag);
    zc_buf_adds(&b, GATE_XML "<GetObjectAttributesResponse" GATE_NS ">");
    if (read_is_asked(r, "ETag"))
        gate_xml(&b, "ETag", bare);
    if (read_is_asked(r, "StorageClass"))
        gate_xml(&b, "StorageClass", "STANDARD");
    if (read_is_asked(r, "ObjectSize"))
        zc_buf_addf(&b, "<ObjectSize>%" PRIu64 "</ObjectSize>", d->of.size);
    zc_buf_adds(&b, "</GetObjectAttributesResponse>");
    gate_answer_xml(r, &b);
    s3_text_http_date(d->of.mtime_ns / ZC_NS_PER_S, date);
    zc_server_header(r->q, "Last-Modified", date);
}

enum gate_error gate_attributes(struct gate_req *r)
{
    struct read d = {.head = true};
    if (!r->asked || !*r->asked)
        return GATE_INVALID_ARGUMENT;
    gate_close(r);
    enum gate_error e = read_error_of(read_find(r, false, &d));
    if (e == GATE_OK)
        e = read_version(r, &d);
    if (e == GATE_OK)
        read_attributes(r, &d);
    return e == READ_STALE ? GATE_SLOW_DOWN : e;
}
