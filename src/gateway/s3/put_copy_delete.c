/* SPDX-License-Identifier: Apache-2.0 */
/* PutObject, CopyObject, DeleteObject and DeleteObjects. */
#include "gateway/internal.h"

#include "base/xml.h"
#include "base/thread.h"

#include <errno.h>
#include <string.h>

#define WRITE_DELETES_MAX 1000
#define WRITE_DELETES_AT_ONCE 16
#define WRITE_COPY_PART ((uint64_t)1 << 30)

/* ---- PutObject ---- */

/* Creates a directory. By the convention of S3 tools, a key that ends with '/' is a directory
 * marker. */
static enum gateway_error put_directory(struct gateway_req *r, uint64_t size,
                                        struct gateway_store_result *sent)
{
    zc_autofree char *path = strndup(r->key, strlen(r->key) - 1);
    if (size)
        return GATEWAY_MARKER_NOT_EMPTY;
    const char *none_match = zc_server_request_header(r->q, "If-None-Match");
    const struct zc_req req = {.op = ZC_OP_MKDIR,
                               .path = path,
                               .version = none_match && strcmp(none_match, "*") == 0 ? "" : NULL,
                               .set = {.mode_set = true, .mode = 0755}};
    int e = path ? gateway_store_request(r, &req, sent) : -ENOMEM;
    if (e == 0 && r->real_directories)
        e = gateway_marker_set(r, path, true);
    /* A directory has no version, as in GetObject and listings. */
    sent->of = (struct zc_stored){.mtime_ns = zc_wall_ns()};
    return e == -EEXIST && req.version ? GATEWAY_PRECONDITION : gateway_error_of(e);
}

static enum gateway_error put_file(struct gateway_req *r, int fd, uint64_t size,
                                   const char *headers, struct gateway_store_result *sent)
{
    struct zc_stored now;
    struct zc_req req = {.op = ZC_OP_PUT,
                         .path = r->key,
                         .fd = fd,
                         .len = size,
                         .keep = ZC_KEEP_NONE,
                         .headers = headers,
                         .about = &sent->receiver};
    gateway_set_time(headers, &req.set);
    enum gateway_error e = gateway_write_precondition(r, &now, &req.version);
    return e == GATEWAY_OK ? gateway_error_of_write(gateway_store_request(r, &req, sent)) : e;
}

enum gateway_error gateway_put(struct gateway_req *r)
{
    struct gateway_store_result sent;
    zc_autobuf struct zc_buf headers = {0};
    char etag[GATEWAY_ETAG_BYTES];
    uint64_t size;
    int fd;
    bool is_dir = gateway_is_directory_key(r->key);
    gateway_body_file(r, &fd, &size);
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e == GATEWAY_OK)
        e = gateway_object_headers(r, &headers);
    if (e == GATEWAY_OK)
        e = gateway_key_reserve(r);
    if (e == GATEWAY_OK)
        e = is_dir ? put_directory(r, size, &sent) : put_file(r, fd, size, headers.p, &sent);
    if (e != GATEWAY_OK)
        return e;
    zc_server_text(r->q, 200, "");
    if (is_dir)
        return GATEWAY_OK;
    gateway_metadata_written(r, &sent, fd);
    gateway_body_promote(r, &sent.of);
    gateway_etag(sent.of.version, etag);
    zc_server_header(r->q, "ETag", etag);
    gateway_checksums_echo(r);
    return GATEWAY_OK;
}

/* ---- CopyObject ---- */

/* Copies an object through this node: downloads it into the cache, and uploads it again. */
static enum gateway_error copy_through_cache(struct gateway_req *r,
                                             const struct gateway_copy_source *s,
                                             const char *headers, struct gateway_store_result *sent)
{
    int fd;
    enum gateway_error e = gateway_error_of_write(gateway_copy_source_file(r, 0, s->of.size, &fd));
    if (e == GATEWAY_OK)
        e = put_file(r, fd, s->of.size, headers, sent);
    if (e != GATEWAY_OK)
        return e;
    /* A copy onto itself may change only the metadata, so the source's cached file gets the new
     * metadata. Any other copy has its own cached file, even if the ETag is the same. */
    bool own =
        s->same && strcmp(s->path, r->key) == 0 && strcmp(sent->of.version, s->of.version) == 0;
    gateway_metadata_written(r, sent, own ? fd : -1);
    return GATEWAY_OK;
}

/* Copies an object within the store, as a multipart upload. */
static int copy_in_store(struct gateway_req *r, const struct gateway_copy_source *s,
                         const char *version, struct gateway_store_result *sent)
{
    zc_autobuf struct zc_buf parts = {0};
    char upload[sizeof(sent->text)], mark[ZC_MARK_BYTES];
    struct zc_req req = {
        .op = ZC_OP_BEGIN, .path = r->key, .source = s->path, .keep = ZC_KEEP_BYTES};
    zc_mark_new("", mark);
    strcpy(req.mark, mark);
    int e = gateway_store_request(r, &req, sent);
    if (e < 0)
        return e;
    strcpy(upload, sent->text);
    for (uint64_t at = 0; e == 0 && at < s->of.size; at += WRITE_COPY_PART) {
        req = (struct zc_req){.op = ZC_OP_PART,
                              .path = r->key,
                              .upload = upload,
                              .source = s->path,
                              .version = s->of.version,
                              .part = (unsigned)(at / WRITE_COPY_PART),
                              .off = at,
                              .len = ZC_MIN(WRITE_COPY_PART, s->of.size - at)};
        e = gateway_store_request(r, &req, sent);
        if (e == 0)
            e = zc_buf_addf(&parts, "%s\n", sent->text);
    }
    req = (struct zc_req){.op = e == 0 ? ZC_OP_FINISH : ZC_OP_ABORT,
                          .path = r->key,
                          .version = e == 0 ? version : NULL,
                          .upload = upload,
                          .parts = parts.p,
                          .size = s->of.size};
    strcpy(req.mark, mark);
    int ended = gateway_store_request(r, &req, sent);
    return e < 0 ? e : ended;
}

/* Copies an object together with its content type and metadata. */
static enum gateway_error copy_whole(struct gateway_req *r, const struct gateway_copy_source *s,
                                     struct gateway_store_result *sent)
{
    struct zc_stored now;
    const char *version;
    zc_autobuf struct zc_buf headers = {0};
    enum gateway_error e = gateway_write_precondition(r, &now, &version);
    if (e != GATEWAY_OK)
        return e;
    int copied = s->same && s->of.size ? copy_in_store(r, s, version, sent) : -ENOTSUP;
    if (copied != -ENOTSUP)
        return gateway_error_of_write(copied);
    e = gateway_copy_source_headers(r, s, &headers);
    return e == GATEWAY_OK ? copy_through_cache(r, s, headers.p, sent) : e;
}

static enum gateway_error copy_run(struct gateway_req *r, struct zc_buf *b)
{
    struct gateway_copy_source s = {0};
    struct gateway_store_result sent;
    char etag[GATEWAY_ETAG_BYTES], date[32];
    zc_autobuf struct zc_buf headers = {0};
    const char *directive = gateway_header_or_param(r, "x-amz-metadata-directive");
    bool replaces = directive && strcmp(directive, "REPLACE") == 0;
    enum gateway_error e = gateway_authorize_write(r, r->key, false);
    if (e == GATEWAY_OK)
        e = gateway_object_headers(r, &headers);
    if (e == GATEWAY_OK)
        e = gateway_copy_source_open(r, &s);
    if (e == GATEWAY_OK && !replaces && s.same && strcmp(s.path, r->key) == 0)
        e = GATEWAY_COPY_TO_SELF;
    if (e == GATEWAY_OK)
        e = gateway_key_reserve(r);
    if (e == GATEWAY_OK && gateway_is_directory_key(r->key))
        e = put_directory(r, s.of.size, &sent);
    else if (e == GATEWAY_OK)
        e = replaces ? copy_through_cache(r, &s, headers.p, &sent) : copy_whole(r, &s, &sent);
    gateway_copy_source_free(&s);
    if (e != GATEWAY_OK)
        return e;
    gateway_etag(sent.of.version, etag);
    gateway_iso_date(sent.of.mtime_ns, date);
    zc_buf_adds(b, "<CopyObjectResult" GATEWAY_NS ">");
    gateway_xml(b, "LastModified", date);
    gateway_xml(b, "ETag", etag);
    zc_buf_adds(b, "</CopyObjectResult>");
    return GATEWAY_OK;
}

enum gateway_error gateway_copy(struct gateway_req *r)
{
    return gateway_respond_slowly(r, copy_run);
}

/* ---- DeleteObject ---- */

/* Removes the ancestor directories of a deleted key, because in S3 a prefix disappears with its
 * last key. Stops at a directory that is not empty, has a marker, or may not be removed by the
 * user. */
static void delete_empty_parents(struct gateway_req *r, const char *key)
{
    struct gateway_store_result sent;
    zc_autofree char *path = strndup(key, strlen(key) - 1);
    const struct zc_req req = {.op = ZC_OP_REMOVE, .path = path, .kind = ZC_KIND_DIR};
    for (char *slash; path && (slash = strrchr(path, '/'));) {
        *slash = '\0';
        if (gateway_marker_exists(r, path, strlen(path)) ||
            gateway_authorize_write(r, path, true) != GATEWAY_OK ||
            gateway_store_request(r, &req, &sent) < 0)
            return;
    }
}

/* Deletes one key. As in S3, deleting a missing key succeeds, and so does deleting a key that is
 * only a prefix of others. Deleting the marker of a non-empty directory leaves the directory. Sets
 * *check_parents if an entry was removed from a real directory; the caller must then call
 * delete_empty_parents. */
static enum gateway_error delete_key(struct gateway_req *r, const char *key, const char *version,
                                     bool *check_parents)
{
    struct gateway_store_result sent;
    struct zc_node node;
    bool is_dir = gateway_is_directory_key(key);
    zc_autofree char *path = strndup(key, strlen(key) - is_dir);
    if (!path)
        return GATEWAY_INTERNAL;
    const struct zc_req req = {.op = ZC_OP_REMOVE,
                               .path = path,
                               .version = version,
                               .kind = is_dir ? ZC_KIND_DIR : ZC_KIND_FILE,
                               .keep = ZC_KEEP_BYTES};
    bool was =
        r->real_directories && strchr(path, '/') && gateway_resolve(r, r->bucket, path, &node) == 0;
    int e = gateway_store_request(r, &req, &sent);
    bool gone = e == 0 || e == -ENOENT || e == -ENOTDIR || e == -EISDIR || (is_dir && e == -EEXIST);
    if (is_dir && gone)
        gateway_marker_set(r, path, false);
    *check_parents = was && e == 0;
    return gone ? GATEWAY_OK : gateway_error_of_write(e);
}

enum gateway_error gateway_delete(struct gateway_req *r)
{
    struct zc_stored now;
    const char *version;
    bool check_parents = false;
    enum gateway_error e = gateway_authorize_write(r, r->key, true);
    if (e == GATEWAY_OK)
        e = gateway_write_precondition(r, &now, &version);
    if (e == GATEWAY_OK)
        e = delete_key(r, r->key, version, &check_parents);
    if (check_parents)
        delete_empty_parents(r, r->key);
    if (e == GATEWAY_OK)
        zc_server_text(r->q, 204, "");
    return e;
}

/* ---- DeleteObjects ---- */

struct deletes {
    struct gateway_req *r;
    struct delete_one {
        char *key;
        enum gateway_error error;
        bool check_parents; /* The key's parent directories may be empty and need removal. */
    } *all;
    unsigned n;
    /* `refused`: the current <Object> names a version or a condition, which are not supported. */
    bool quiet, refused;
    char *key; /* The key of the <Object> that is being parsed. */
};

static int deletes_element(void *user, const char *path, const char *text)
{
    struct deletes *d = user;
    if (strcmp(path, "Delete/Quiet") == 0) {
        d->quiet = strcmp(text, "true") == 0;
    } else if (strcmp(path, "Delete/Object/VersionId") == 0) {
        d->refused = d->refused || (*text && strcmp(text, "null") != 0);
    } else if (strcmp(path, "Delete/Object/ETag") == 0 ||
               strcmp(path, "Delete/Object/LastModifiedTime") == 0 ||
               strcmp(path, "Delete/Object/Size") == 0) {
        d->refused = true;
    } else if (strcmp(path, "Delete/Object/Key") == 0) {
        free(d->key);
        d->key = strdup(text);
        return d->key ? 0 : -ENOMEM;
    } else if (strcmp(path, "Delete/Object") == 0) {
        if (!d->key || !*d->key || d->n == WRITE_DELETES_MAX)
            return -EINVAL;
        d->all[d->n++] =
            (struct delete_one){.key = zc_steal_ptr(&d->key),
                                .error = d->refused ? GATEWAY_NOT_IMPLEMENTED : GATEWAY_OK};
        d->refused = false;
    }
    return 0;
}

static void deletes_file(void *user, size_t i)
{
    struct deletes *d = user;
    struct delete_one *one = &d->all[i];
    if (one->error == GATEWAY_OK && !gateway_is_directory_key(one->key))
        one->error = delete_key(d->r, one->key, NULL, &one->check_parents);
}

/* Removes the empty ancestors of the i-th deleted key. Of consecutive keys in one directory, only
 * the first does so. */
static void deletes_parents(void *user, size_t i)
{
    struct deletes *d = user;
    struct delete_one *one = &d->all[i];
    if (!one->check_parents)
        return;
    const char *name = memrchr(one->key, '/', strlen(one->key) - 1);
    size_t n = (size_t)(name + 1 - one->key);
    if (one == d->all || !one[-1].check_parents || strncmp(one[-1].key, one->key, n) != 0 ||
        strchr(one[-1].key + n, '/'))
        delete_empty_parents(d->r, one->key);
}

/* Sorts keys in descending order, so that a directory's content precedes the directory. */
static int deletes_compare(const void *a, const void *b)
{
    return strcmp(((const struct delete_one *)b)->key, ((const struct delete_one *)a)->key);
}

static void deletes_all(struct deletes *d)
{
    qsort(d->all, d->n, sizeof(d->all[0]), deletes_compare);
    for (unsigned i = 0; i < d->n; i++)
        if (d->all[i].error == GATEWAY_OK)
            d->all[i].error = gateway_authorize_write(d->r, d->all[i].key, true);
    zc_thread_each(d->n, WRITE_DELETES_AT_ONCE, deletes_file, d);
    for (unsigned i = 0; i < d->n; i++) { /* Directories come last, when their files are gone. */
        struct delete_one *one = &d->all[i];
        if (one->error == GATEWAY_OK && gateway_is_directory_key(one->key))
            one->error = delete_key(d->r, one->key, NULL, &one->check_parents);
    }
    if (d->r->real_directories)
        zc_thread_each(d->n, WRITE_DELETES_AT_ONCE, deletes_parents, d);
}

static void deletes_answer(struct deletes *d)
{
    struct zc_buf b = {0};
    zc_buf_adds(&b, GATEWAY_XML "<DeleteResult" GATEWAY_NS ">");
    for (unsigned i = 0; i < d->n; i++) {
        enum gateway_error e = d->all[i].error;
        if (e == GATEWAY_OK && d->quiet)
            continue;
        zc_buf_adds(&b, e == GATEWAY_OK ? "<Deleted>" : "<Error>");
        gateway_xml(&b, "Key", d->all[i].key);
        if (e != GATEWAY_OK)
            gateway_error_xml(&b, e);
        zc_buf_adds(&b, e == GATEWAY_OK ? "</Deleted>" : "</Error>");
    }
    zc_buf_adds(&b, "</DeleteResult>");
    gateway_respond_xml(d->r, &b);
}

enum gateway_error gateway_delete_objects(struct gateway_req *r)
{
    struct deletes d = {.r = r};
    zc_autofree char *text = NULL;
    size_t n;
    enum gateway_error e =
        r->user->writes ? gateway_body_text(r, &text, &n) : GATEWAY_ACCESS_DENIED;
    if (e != GATEWAY_OK)
        return e;
    d.all = calloc(WRITE_DELETES_MAX, sizeof(*d.all));
    int err = d.all ? zc_xml_read(text, n, deletes_element, &d) : -ENOMEM;
    if (err == 0) {
        deletes_all(&d);
        deletes_answer(&d);
    }
    for (unsigned i = 0; i < d.n; i++)
        free(d.all[i].key);
    free(d.all);
    free(d.key);
    if (err == -EINVAL)
        return GATEWAY_MALFORMED_XML;
    return err < 0 ? GATEWAY_INTERNAL : GATEWAY_OK;
}
