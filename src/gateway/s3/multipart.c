/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Multipart uploads: CreateMultipartUpload, UploadPart, UploadPartCopy, CompleteMultipartUpload and
 * AbortMultipartUpload.
 *
 * For S3 sources these are the store's own uploads. The gateway keeps no state between requests, so
 * any node can continue an upload that another has started. The strings that clients send back
 * carry all the state:
 *
 * UploadId: the object's future mark, a type letter, and an ID. The letter is 's' if the parts
 * carry a CRC32C to the store, 'n' if they do not, and 'w' for a local upload. The ID is the
 * store's, or the name of the local upload.
 *
 * A part's ETag: the store's ETag, "-s" and the part's size, "-" and the CRC32C if the store needs
 * it, and finally the client's checksum if it sent one.
 */
#include "gateway/internal.h"

#include "base/xml.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define UPLOAD_PARTS_MAX 10000
#define UPLOAD_PART_MIN (5 * ZC_MIB) /* The minimum part size of most stores. */

/* ---- upload IDs and part ETags ---- */

const char *gateway_upload_name(struct gateway_req *r, char mark[ZC_MARK_BYTES],
                                char name[GATEWAY_UPLOAD_BYTES])
{
    const char *id = gateway_target_get(&r->target, "uploadId");
    const size_t n = ZC_MARK_BYTES - 1;
    if (strlen(id) < n + 2 || !strchr("snw", id[n]) || strlen(id) - n >= GATEWAY_UPLOAD_BYTES ||
        gateway_is_directory_key(r->key))
        return NULL;
    memcpy(mark, id, n);
    mark[n] = '\0';
    /* The ID comes from ListMultipartUploads, which does not know the mark. */
    if (strspn(id, "0") >= n)
        zc_mark_new("", mark);
    name[0] = id[n] == 's' ? ' ' : GATEWAY_LOCAL_UPLOAD;
    snprintf(name + (id[n] != 'n'), GATEWAY_UPLOAD_BYTES - 1, "%s", id + n + 1);
    return name;
}

/* For example, the text `"etag" CRC` and the size 1234 yield `"etag-s1234-CRC"`. */
void gateway_part_etag(const char *text, uint64_t size, char out[GATEWAY_PART_BYTES])
{
    size_t n = strcspn(text, " ");
    const char *crc = text[n] ? text + n + 1 : "";
    const char *begin = text + (*text == '"');
    size_t len = n - (size_t)(begin - text);
    len -= len && begin[len - 1] == '"';
    snprintf(out, GATEWAY_PART_BYTES, "\"%.*s-s%" PRIu64 "%s%s\"", (int)len, begin, size,
             *crc ? "-" : "", crc);
}

/* Is `s` a size suffix such as "-s1234"? A CRC32C cannot match, because it ends with '='. */
static bool part_is_size(const char *s)
{
    return s && s[1] == 's' && s[2] && strspn(s + 2, "0123456789") == strlen(s + 2);
}

int gateway_part_parse(const char *etag, char out[GATEWAY_PART_BYTES], uint64_t *size)
{
    char text[GATEWAY_PART_BYTES];
    size_t n = strlen(etag);
    if (n >= 2 && etag[0] == '"' && etag[n - 1] == '"') {
        etag++;
        n -= 2;
    }
    /* The ETag becomes a line of zc_req.parts and later XML text, so reject separators and
     * markup. */
    if (n >= sizeof(text) || strpbrk(etag, "<>& \r\n"))
        return -EINVAL;
    snprintf(text, sizeof(text), "%.*s", (int)n, etag);
    char *crc = strrchr(text, '-'), *at = crc;
    if (part_is_size(crc)) {
        crc = NULL;
    } else if (crc) {
        *crc++ = '\0';
        at = strrchr(text, '-');
    }
    if (!part_is_size(at))
        return -EINVAL;
    *size = strtoull(at + 2, NULL, 10);
    *at = '\0';
    int len = snprintf(out, GATEWAY_PART_BYTES, "\"%s\"%s%s", text, crc ? " " : "", crc ? crc : "");
    return len < GATEWAY_PART_BYTES ? 0 : -EINVAL;
}

/* ---- CreateMultipartUpload ---- */

enum gateway_error gateway_upload_create(struct gateway_req *r)
{
    struct gateway_store_result sent;
    zc_autobuf struct zc_buf headers = {0}, id = {0};
    struct zc_buf b = {0};
    struct zc_req req = {.op = ZC_OP_BEGIN, .path = r->key, .keep = ZC_KEEP_NONE};
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e == GATEWAY_OK)
        e = gateway_object_headers(r, &headers);
    if (e == GATEWAY_OK)
        e = gateway_is_directory_key(r->key) ? GATEWAY_MARKER_NOT_EMPTY : gateway_key_reserve(r);
    if (e != GATEWAY_OK)
        return e;
    zc_mark_new("", req.mark);
    req.headers = headers.p;
    e = gateway_error_of_write(gateway_parts_send(r, &req, &sent));
    if (e != GATEWAY_OK)
        return e;
    const char *kind = "n";
    if (sent.text[0] == ' ')
        kind = "s";
    else if (sent.text[0] == GATEWAY_LOCAL_UPLOAD)
        kind = "w";
    zc_buf_addf(&id, "%s%s%s", req.mark, kind, sent.text + (*kind != 'n'));
    zc_buf_adds(&b, GATEWAY_XML "<InitiateMultipartUploadResult" GATEWAY_NS ">");
    gateway_xml(&b, "Bucket", r->bucket);
    gateway_xml(&b, "Key", r->key);
    gateway_xml(&b, "UploadId", id.p ? id.p : "");
    zc_buf_adds(&b, "</InitiateMultipartUploadResult>");
    gateway_respond_xml(r, &b);
    return GATEWAY_OK;
}

/* ---- UploadPart and UploadPartCopy ---- */

/* Parses x-amz-copy-source-range ("bytes=0-99"). Without it, the whole source is copied. */
static enum gateway_error part_range(struct gateway_req *r, const struct gateway_copy_source *s,
                                     struct zc_req *req)
{
    const char *range = gateway_header_or_param(r, "x-amz-copy-source-range");
    int e = gateway_range(range, s->of.size, &req->off, &req->len);
    if (e < 0 || (range && e == 0))
        return GATEWAY_INVALID_ARGUMENT;
    r->size = s->of.size;
    return range && strtoull(strrchr(range, '-') + 1, NULL, 10) >= r->size ? GATEWAY_INVALID_RANGE
                                                                           : GATEWAY_OK;
}

static void part_answer(struct gateway_req *r, bool copied, const char *etag)
{
    struct zc_buf b = {0};
    char date[32];
    if (!copied) {
        zc_server_text(r->q, 200, "");
        zc_server_header(r->q, "ETag", etag);
        gateway_checksums_echo(r);
        return;
    }
    gateway_iso_date(zc_wall_ns(), date);
    zc_buf_adds(&b, GATEWAY_XML "<CopyPartResult" GATEWAY_NS ">");
    gateway_xml(&b, "LastModified", date);
    gateway_xml(&b, "ETag", etag);
    zc_buf_adds(&b, "</CopyPartResult>");
    gateway_respond_xml(r, &b);
}

/* Copies a part within the store if possible. The data passes through this node if it comes from
 * another source, or if the upload's parts need checksums. */
static int part_copy(struct gateway_req *r, const struct gateway_copy_source *s, struct zc_req *req,
                     struct gateway_store_result *sent)
{
    req->source = s->path;
    req->version = s->of.version;
    int e = s->same ? gateway_parts_send(r, req, sent) : -ENOTSUP;
    if (e != -ENOTSUP)
        return e;
    req->source = req->version = NULL;
    e = gateway_copy_source_file(r, req->off, req->len, &req->fd);
    return e < 0 ? e : gateway_parts_send(r, req, sent);
}

enum gateway_error gateway_upload_part(struct gateway_req *r)
{
    struct gateway_store_result sent;
    struct gateway_copy_source s = {0};
    char mark[ZC_MARK_BYTES], name[GATEWAY_UPLOAD_BYTES], etag[GATEWAY_CHECKED_ETAG_BYTES], *end;
    const char *part = gateway_target_get(&r->target, "partNumber");
    unsigned long n = part ? strtoul(part, &end, 10) : 0;
    bool copies = gateway_header_or_param(r, "x-amz-copy-source");
    struct zc_req req = {.op = ZC_OP_PART, .path = r->key, .part = (unsigned)n - 1};
    if (n < 1 || n > UPLOAD_PARTS_MAX || *end)
        return GATEWAY_INVALID_ARGUMENT;
    if (!(req.upload = gateway_upload_name(r, mark, name)))
        return GATEWAY_NO_UPLOAD;
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e == GATEWAY_OK && copies)
        e = gateway_copy_source_open(r, &s);
    else if (e == GATEWAY_OK)
        gateway_body_file(r, &req.fd, &req.len);
    if (e == GATEWAY_OK && copies)
        e = part_range(r, &s, &req);
    if (e == GATEWAY_OK)
        e = gateway_error_of_upload(req.upload, copies ? part_copy(r, &s, &req, &sent)
                                                       : gateway_parts_send(r, &req, &sent));
    gateway_copy_source_free(&s);
    if (e == GATEWAY_OK) {
        gateway_part_etag(sent.text, req.len, etag);
        if (!copies)
            gateway_part_etag_add_checksum(etag, &r->checksums.body);
        part_answer(r, copies, etag);
    }
    return e;
}

/* ---- CompleteMultipartUpload and AbortMultipartUpload ---- */

/* The state of parsing a list of parts. */
struct complete {
    struct zc_buf parts; /* The lines for zc_req.parts. */
    uint64_t size;       /* The total size of the parts so far. */
    unsigned n;
    unsigned long last; /* the previous part's number */
    bool last_small;    /* The previous part is smaller than UPLOAD_PART_MIN. */
    bool small;         /* A part other than the last is smaller than UPLOAD_PART_MIN. */
    struct gateway_part_checksums checksums;
    /* The current part: */
    unsigned long number;
    char etag[GATEWAY_CHECKED_ETAG_BYTES];
    enum gateway_error error;
};

static enum gateway_error complete_add_part(struct complete *c)
{
    struct s3_checksum uploaded;
    char line[GATEWAY_PART_BYTES];
    uint64_t size;
    gateway_part_etag_take_checksum(c->etag, &uploaded);
    if (c->etag[0] && gateway_part_parse(c->etag, line, &size) < 0)
        return GATEWAY_INVALID_PART;
    if (c->number <= c->last || c->number > UPLOAD_PARTS_MAX || !c->etag[0])
        return GATEWAY_INVALID_PART_ORDER;
    if (c->number != c->last + 1)
        zc_buf_addf(&c->parts, "#%lu ", c->number);
    if (zc_buf_addf(&c->parts, "%s\n", line) < 0)
        return GATEWAY_INTERNAL;
    c->size += size;
    c->small = c->small || c->last_small;
    c->last_small = size < UPLOAD_PART_MIN;
    c->last = c->number;
    c->n++;
    c->etag[0] = '\0';
    return gateway_part_checksums_add(&c->checksums, &uploaded, size);
}

static int complete_element(void *user, const char *path, const char *text)
{
    static const char checksum[] = "CompleteMultipartUpload/Part/Checksum";
    struct complete *c = user;
    if (strcmp(path, "CompleteMultipartUpload/Part/PartNumber") == 0) {
        c->number = strtoul(text, NULL, 10);
    } else if (strcmp(path, "CompleteMultipartUpload/Part/ETag") == 0) {
        if (!*text || snprintf(c->etag, sizeof(c->etag), "%s", text) >= (int)sizeof(c->etag))
            c->error = GATEWAY_INVALID_PART;
    } else if (strncmp(path, checksum, strlen(checksum)) == 0) {
        c->error = gateway_part_checksums_list(&c->checksums, path + strlen(checksum), text);
    } else if (strcmp(path, "CompleteMultipartUpload/Part") == 0) {
        c->error = complete_add_part(c);
    }
    return c->error == GATEWAY_OK ? 0 : -EINVAL;
}

static enum gateway_error complete_read(struct gateway_req *r, struct complete *c)
{
    zc_autofree char *text = NULL;
    const char *size = gateway_header_or_param(r, "x-amz-mp-object-size");
    size_t n;
    enum gateway_error e = gateway_body_text(r, &text, &n);
    if (e != GATEWAY_OK)
        return e;
    int err = zc_xml_read(text, n, complete_element, c);
    if (c->error != GATEWAY_OK)
        return c->error;
    if (err < 0 || c->n == 0)
        return GATEWAY_MALFORMED_XML;
    if (size && strtoull(size, NULL, 10) != c->size)
        return GATEWAY_WRONG_OBJECT_SIZE;
    return gateway_part_checksums_verify(&c->checksums,
                                         gateway_header_or_param(r, "x-amz-checksum-type"));
}

static enum gateway_error complete_send(struct gateway_req *r, const struct complete *c,
                                        struct gateway_store_result *sent)
{
    struct zc_stored now;
    char name[GATEWAY_UPLOAD_BYTES];
    struct zc_req req = {.op = ZC_OP_FINISH, .path = r->key, .parts = c->parts.p, .size = c->size};
    if (!(req.upload = gateway_upload_name(r, req.mark, name)))
        return GATEWAY_NO_UPLOAD;
    enum gateway_error e = gateway_write_precondition(r, &now, &req.version);
    if (e != GATEWAY_OK)
        return e;
    int err = gateway_parts_send(r, &req, sent);
    if (err == -EIO) /* The store has rejected the list of parts. */
        return c->small && *req.upload != GATEWAY_LOCAL_UPLOAD ? GATEWAY_TOO_SMALL
                                                               : GATEWAY_INVALID_PART;
    return gateway_error_of_upload(req.upload, err);
}

/* Appends the object's URL as <Location>, which minio-js requires. */
static void complete_location(struct gateway_req *r, struct zc_buf *b)
{
    const char *host = zc_server_request_header(r->q, "Host");
    zc_autobuf struct zc_buf url = {0};
    zc_buf_addf(&url, "%s://%s%.*s", r->g->cert ? "https" : "http", host ? host : "",
                (int)strcspn(r->q->target, "?"), r->q->target);
    gateway_xml(b, "Location", url.failed ? "" : url.p);
}

static enum gateway_error complete_run(struct gateway_req *r, struct zc_buf *b)
{
    struct complete c = {.checksums.request = &r->checksums};
    struct gateway_store_result sent;
    char etag[GATEWAY_ETAG_BYTES], mark[ZC_MARK_BYTES], name[GATEWAY_UPLOAD_BYTES];
    if (!gateway_upload_name(r, mark, name))
        return GATEWAY_NO_UPLOAD;
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e == GATEWAY_OK)
        e = complete_read(r, &c);
    if (e == GATEWAY_OK)
        e = gateway_key_reserve(r);
    if (e == GATEWAY_OK)
        e = complete_send(r, &c, &sent);
    zc_buf_free(&c.parts);
    gateway_part_checksums_free(&c.checksums);
    if (e != GATEWAY_OK)
        return e;
    gateway_etag(sent.of.version, etag);
    zc_buf_adds(b, "<CompleteMultipartUploadResult" GATEWAY_NS ">");
    complete_location(r, b);
    gateway_xml(b, "Bucket", r->bucket);
    gateway_xml(b, "Key", r->key);
    gateway_xml(b, "ETag", etag);
    zc_buf_adds(b, "</CompleteMultipartUploadResult>");
    return GATEWAY_OK;
}

enum gateway_error gateway_upload_complete(struct gateway_req *r)
{
    return gateway_respond_slowly(r, complete_run);
}

enum gateway_error gateway_upload_abort(struct gateway_req *r)
{
    struct gateway_store_result sent;
    char mark[ZC_MARK_BYTES], name[GATEWAY_UPLOAD_BYTES];
    struct zc_req req = {.op = ZC_OP_ABORT, .path = r->key};
    if (!(req.upload = gateway_upload_name(r, mark, name)))
        return GATEWAY_NO_UPLOAD;
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e == GATEWAY_OK)
        e = gateway_error_of_upload(req.upload, gateway_parts_send(r, &req, &sent));
    if (e == GATEWAY_OK)
        zc_server_text(r->q, 204, "");
    return e;
}
