/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ListMultipartUploads and ListParts.
 *
 * They translate the store's response, and replace upload IDs and part ETags with the gateway's
 * own. A listing does not contain an upload's mark, so its ID has zeros in that place.
 *
 * The gateway requests URL-encoded keys from the store, since a key with control characters would
 * make the XML invalid. Not all stores encode them, so the response's EncodingType decides.
 */
#include "gateway/internal.h"

#include "backend/aws/text.h"
#include "base/xml.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define UPLOADS_PAGE_MAX 1000
#define UPLOADS_ENCODED "<EncodingType>url</EncodingType>"

enum { F_KEY, F_ID, F_BEGUN, F_SUMS, F_NUMBER, F_MODIFIED, F_ETAG, F_CRC, F_SIZE, F_N };
static const char *const uploads_names[F_N] = {
    "Key",  "UploadId",       "Initiated", "ChecksumAlgorithm", "PartNumber", "LastModified",
    "ETag", "ChecksumCRC32C", "Size"};

struct uploads {
    struct gateway_call call;
    struct gateway_req *r;
    char *text;   /* The store's XML response, or the equivalent for local uploads. */
    bool local;   /* The listing is of local uploads. */
    size_t skip;  /* Length of the source's prefix, which is stripped from each key. */
    bool encoded; /* The keys in `text` are URL-encoded. */
    bool url;     /* The client has requested URL-encoded keys. */
    struct zc_buf out;
    char *fields[F_N]; /* The elements of the upload or part that is being parsed. */
    enum gateway_error error;
};

/* ---- parsing the store's response ---- */

static void uploads_listed(void *user, int err, const struct zc_result *result,
                           const struct zc_error *why)
{
    struct uploads *u = user;
    if (err == 0) {
        u->text = strdup(result->text);
        u->skip = result->n;
        u->encoded = strstr(result->text, UPLOADS_ENCODED);
    }
    gateway_call_end(&u->call, err == 0 && !u->text ? -ENOMEM : err);
}

static const char *uploads_field(const struct uploads *u, int i)
{
    return u->fields[i] ? u->fields[i] : "";
}

static void uploads_clear(struct uploads *u)
{
    for (int i = 0; i < F_N; i++)
        free(zc_steal_ptr(&u->fields[i]));
}

/* Decodes a key and strips the source's prefix. The caller frees the result. */
static char *uploads_key(const struct uploads *u, const char *text)
{
    char *key = strdup(text);
    size_t n = strlen(text);
    if (!key)
        return NULL;
    if (u->encoded)
        n = s3_text_urldecode(key, n);
    key[n] = '\0';
    size_t skip = ZC_MIN(n, u->skip);
    memmove(key, key + skip, n - skip + 1);
    return key;
}

static void uploads_id(struct uploads *u, const char *name, const char *id, bool sums)
{
    const char *kind = sums ? "s" : "n";
    if (u->local)
        kind = "w";
    zc_buf_addf(&u->out, "<%s>%0*d%s", name, ZC_MARK_BYTES - 1, 0, kind);
    gateway_xml_text(&u->out, id);
    zc_buf_addf(&u->out, "</%s>", name);
}

/* Appends the parsed upload to the response. Uploads that this client could not have started are
 * hidden. */
static int uploads_add(struct uploads *u)
{
    zc_autofree char *key = uploads_key(u, uploads_field(u, F_KEY));
    if (!key)
        return -ENOMEM;
    enum gateway_error e = gateway_authorize_write(u->r, key, false);
    if (e == GATEWAY_ACCESS_DENIED || e == GATEWAY_KEY_INVALID || e == GATEWAY_KEY_LONG)
        return 0;
    u->error = e;
    if (e != GATEWAY_OK)
        return -ECANCELED;
    zc_buf_adds(&u->out, "<Upload>");
    gateway_xml_key(&u->out, u->url, "Key", key);
    uploads_id(u, "UploadId", uploads_field(u, F_ID),
               strcmp(uploads_field(u, F_SUMS), "CRC32C") == 0);
    gateway_xml(&u->out, "Initiated", uploads_field(u, F_BEGUN));
    return zc_buf_adds(&u->out, "<StorageClass>STANDARD</StorageClass></Upload>");
}

static int uploads_part(struct uploads *u)
{
    char text[GATEWAY_PART_BYTES], etag[GATEWAY_PART_BYTES];
    const char *size = uploads_field(u, F_SIZE), *crc = uploads_field(u, F_CRC);
    snprintf(text, sizeof(text), "%s%s%s", uploads_field(u, F_ETAG), *crc ? " " : "", crc);
    gateway_part_etag(text, strtoull(size, NULL, 10), etag);
    zc_buf_adds(&u->out, "<Part>");
    gateway_xml(&u->out, "PartNumber", uploads_field(u, F_NUMBER));
    gateway_xml(&u->out, "LastModified", uploads_field(u, F_MODIFIED));
    gateway_xml(&u->out, "ETag", etag);
    gateway_xml(&u->out, "Size", size);
    return zc_buf_adds(&u->out, "</Part>");
}

static int uploads_element(void *user, const char *path, const char *text)
{
    struct uploads *u = user;
    const char *name = strrchr(path, '/');
    name = name ? name + 1 : path;
    for (int i = 0; i < F_N; i++) {
        if (strcmp(name, uploads_names[i]) != 0)
            continue;
        free(u->fields[i]);
        u->fields[i] = strdup(text);
        return u->fields[i] ? 0 : -ENOMEM;
    }
    if (strcmp(name, "Upload") == 0 || strcmp(name, "Part") == 0) {
        int r = (*name == 'U' ? uploads_add : uploads_part)(u);
        uploads_clear(u);
        return r;
    }
    if (strcmp(name, "NextKeyMarker") == 0) {
        zc_autofree char *key = uploads_key(u, text);
        if (!key)
            return -ENOMEM;
        gateway_xml_key(&u->out, u->url, name, key);
    }
    if (strcmp(name, "IsTruncated") == 0 || strcmp(name, "NextPartNumberMarker") == 0)
        gateway_xml(&u->out, name, text);
    else if (strcmp(name, "NextUploadIdMarker") == 0 && *text)
        uploads_id(u, name, text, false);
    return 0;
}

/* ---- the requests ---- */

/* Fetches the listing, appends it and the closing tag `end` to u->out, and responds. */
static enum gateway_error uploads_answer(struct uploads *u, const struct zc_req *req,
                                         const char *end)
{
    struct gateway_req *r = u->r;
    int e = -ENOTSUP;
    u->local = *req->path && *req->upload == GATEWAY_LOCAL_UPLOAD;
    if (!u->local) {
        zc_vfs_send(r->g->cfg.vfs, r->node, req, uploads_listed, u);
        e = gateway_call_wait(&u->call);
    }
    if (e == -ENOTSUP) {
        u->local = u->encoded = true;
        e = gateway_parts_list(r, req, &u->text);
    }
    if (e == 0)
        e = zc_xml_read(u->text, strlen(u->text), uploads_element, u);
    uploads_clear(u);
    free(u->text);
    if (e == 0) {
        zc_buf_adds(&u->out, end);
        gateway_respond_xml(r, &u->out);
    }
    zc_buf_free(&u->out);
    return u->error != GATEWAY_OK ? u->error : gateway_error_of_upload(req->upload, e);
}

static unsigned uploads_max(const struct gateway_req *r, const char *name)
{
    unsigned long n = strtoul(gateway_param(r, name), NULL, 10);
    return n && n < UPLOADS_PAGE_MAX ? (unsigned)n : UPLOADS_PAGE_MAX;
}

enum gateway_error gateway_list_uploads(struct gateway_req *r)
{
    struct uploads u = {.call = GATEWAY_CALL, .r = r};
    struct zc_req req = {.op = ZC_OP_UPLOADS, .path = "", .max = uploads_max(r, "max-uploads")};
    zc_autobuf struct zc_buf token = {0};
    const char *key = gateway_param(r, "key-marker"), *id = gateway_param(r, "upload-id-marker"),
               *encoding = gateway_param(r, "encoding-type");
    if (*gateway_param(r, "delimiter"))
        return GATEWAY_NOT_IMPLEMENTED;
    u.url = strcmp(encoding, "url") == 0;
    if (*encoding && !u.url)
        return GATEWAY_INVALID_ARGUMENT;
    req.from = gateway_param(r, "prefix");
    enum gateway_error e = gateway_authorize_bucket_write(r);
    if (e != GATEWAY_OK)
        return e;
    if (zc_buf_addf(&token, "%s %s", strlen(id) > ZC_MARK_BYTES ? id + ZC_MARK_BYTES : "", key) < 0)
        return GATEWAY_INTERNAL;
    req.token = *key ? token.p : NULL;
    zc_buf_adds(&u.out, GATEWAY_XML "<ListMultipartUploadsResult" GATEWAY_NS ">");
    gateway_xml(&u.out, "Bucket", r->bucket);
    if (u.url)
        zc_buf_adds(&u.out, UPLOADS_ENCODED);
    gateway_xml_key(&u.out, u.url, "KeyMarker", key);
    gateway_xml(&u.out, "UploadIdMarker", id);
    gateway_xml_key(&u.out, u.url, "Prefix", req.from);
    zc_buf_addf(&u.out, "<MaxUploads>%u</MaxUploads>", req.max);
    return uploads_answer(&u, &req, "</ListMultipartUploadsResult>");
}

enum gateway_error gateway_list_parts(struct gateway_req *r)
{
    struct uploads u = {.call = GATEWAY_CALL, .r = r};
    char mark[ZC_MARK_BYTES], name[GATEWAY_UPLOAD_BYTES];
    struct zc_req req = {.op = ZC_OP_UPLOADS, .path = r->key, .max = uploads_max(r, "max-parts")};
    const char *after = gateway_param(r, "part-number-marker");
    if (!(req.upload = gateway_upload_name(r, mark, name)))
        return GATEWAY_NO_UPLOAD;
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e != GATEWAY_OK)
        return e;
    if (strspn(after, "0123456789") != strlen(after))
        return GATEWAY_INVALID_ARGUMENT;
    req.token = *after ? after : NULL;
    zc_buf_adds(&u.out, GATEWAY_XML "<ListPartsResult" GATEWAY_NS ">");
    gateway_xml(&u.out, "Bucket", r->bucket);
    gateway_xml(&u.out, "Key", r->key);
    gateway_xml(&u.out, "UploadId", gateway_param(r, "uploadId"));
    gateway_xml(&u.out, "PartNumberMarker", *after ? after : "0");
    zc_buf_addf(&u.out, "<MaxParts>%u</MaxParts>", req.max);
    return uploads_answer(&u, &req, "</ListPartsResult>");
}
