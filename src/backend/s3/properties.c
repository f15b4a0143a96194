/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preservation of an object's properties when it is rewritten.
 *
 * A HEAD returns the properties, and the tags need a second request. Both are skipped for an object
 * that this process has just written (header_cache.c), which is common when an application writes a
 * file in several steps.
 *
 * Some properties describe the old content and are dropped: checksums and times that other tools
 * store as user metadata, and the content encoding if all bytes are new. An archive storage class
 * is dropped too, because the new object would be unreadable.
 *
 * A multipart upload that replaces a CopyObject drops and adds nothing, or else is declined.
 */
#include "backend/s3/properties.h"
#include "backend/rename_locks.h"
#include "backend/s3/write.h"

#include "base/log.h"
#include "base/xml.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#define META_TEXT ((size_t)16 << 10) /* stores allow 2 to 8 KiB of user metadata */
#define META_USER_PREFIX "x-amz-meta-"
#define META_MODE META_USER_PREFIX "mode"
#define META_MTIME META_USER_PREFIX "mtime"
#define META_SSE "x-amz-server-side-encryption"

static struct s3_meta *meta_of(struct s3_call *c)
{
    return zc_container_of(c, struct s3_meta, call);
}

/* ---- selection of headers from the HEAD response ---- */

/* Is an encryption header carried over to the new object? `suffix` follows META_SSE in its name. */
static bool meta_keeps_encryption(const struct s3 *s, const char *suffix, size_t n,
                                  const char *value, size_t len)
{
    static const char *const kms_suffixes[] = {"-aws-kms-key-id", "-bucket-key-enabled", NULL};
    static const char *const kms[] = {"aws:kms", "aws:kms:dsse", NULL};
    static const char *const store_managed[] = {"AES256", NULL};
    /* The mount's options take precedence. A directory bucket accepts only its own default. */
    if (s->object_options.encryption || s->customer_key || s->where.zone[0])
        return false;
    if (n > 0)
        return s3_one_of(suffix, n, kms_suffixes);
    /* Amazon encrypts every object with at least AES256, and a policy may demand more. Other stores
       would write plain text without the header. */
    return s3_one_of(value, len, kms) ||
           (!s->capabilities.amazon && s3_one_of(value, len, store_managed));
}

static bool meta_keeps(const struct s3_meta *m, const char *name, size_t n, const char *value,
                       size_t len)
{
    static const char *const plain[] = {"content-type",
                                        "content-encoding",
                                        "content-language",
                                        "content-disposition",
                                        "cache-control",
                                        "expires",
                                        "x-amz-website-redirect-location",
                                        NULL};
    static const char *const content_specific[] = {
        "md5chksum", "md5",   "sha1",       "sha256",     "s3cmd-attrs",       "mtime",
        "ctime",     "atime", "file-mtime", "file-atime", "s3b-last-modified", "zcache-id",
        NULL};
    const size_t own = strlen(META_USER_PREFIX), sse = strlen(META_SSE);
    if (n > own && strncasecmp(name, META_USER_PREFIX, own) == 0)
        return m->call.req->replaces_copy || !s3_one_of(name + own, n - own, content_specific);
    if (n == strlen("x-amz-storage-class") && strncasecmp(name, "x-amz-storage-class", n) == 0)
        return !s3_text_archived(value, len) && (len != 8 || memcmp(value, "STANDARD", 8) != 0);
    if (n >= sse && strncasecmp(name, META_SSE, sse) == 0)
        return meta_keeps_encryption(m->call.s3, name + sse, n - sse, value, len);
    return s3_one_of(name, n, plain);
}

/* Does this header have a checksum that a rewrite of the object would lose? */
static bool meta_protects(const char *line, size_t n)
{
    const char *value;
    size_t len;
    return zc_http_header_is(line, n, "x-amz-checksum-sha256", &value, &len) ||
           zc_http_header_is(line, n, "x-amz-checksum-sha1", &value, &len);
}

static void meta_header(struct s3_call *c, const char *line, size_t n)
{
    struct s3_meta *m = meta_of(c);
    const char *value;
    size_t len, name = s3_line_split(line, n, &value, &len);
    s3_about_header(&m->about, line, n);
    m->protected |= meta_protects(line, n);
    m->incomplete |= zc_http_header_is(line, n, "x-amz-missing-meta", &value, &len);
    /* a new status line: discard the headers of earlier responses */
    if (n >= 5 && memcmp(line, "HTTP/", 5) == 0) {
        zc_buf_reset(&m->text);
        m->tags = 0;
        return;
    }
    if (zc_http_header_is(line, n, S3_MARK, &value, &len) && len < sizeof(m->mark_there))
        snprintf(m->mark_there, sizeof(m->mark_there), "%.*s", (int)len, value);
    else if (name && zc_http_header_is(line, n, "x-amz-tagging-count", &value, &len))
        m->tags = 1;
    else if (name && meta_keeps(m, line, name, value, len))
        s3_line_add(&m->text, line, name, value, len);
}

/* ---- the result ---- */

/* Splits the lines in m->text into the header array, in place. */
static int meta_split(struct s3_meta *m)
{
    size_t capacity = 6; /* for the content type, mode, mtime, mark and the caller's precondition */
    for (size_t i = 0; i < m->text.len; i++) {
        capacity += m->text.p[i] == '\n';
        if (m->text.p[i] == '\t') /* stores disagree on how a tab is signed */
            m->text.p[i] = ' ';
    }
    m->more = calloc(capacity, sizeof(m->more[0]));
    if (!m->more || m->text.failed)
        return -ENOMEM;
    for (char *at = m->text.p, *end; at && (end = strchr(at, '\n')); at = end + 1) {
        char *value = strstr(at, ": ");
        *end = *value = '\0';
        m->more[m->n++] = (struct s3_sign_header){at, value + 2};
    }
    return 0;
}

const char *s3_meta_value(const struct s3_meta *m, const char *name)
{
    for (size_t i = 0; i < m->n; i++)
        if (strcmp(m->more[i].name, name) == 0)
            return m->more[i].value;
    return NULL;
}

/* Removes a header. If `value` is not NULL, the header is removed only if it has that value. */
static void meta_drop(struct s3_meta *m, const char *name, const char *value)
{
    for (size_t i = 0; i < m->n; i++)
        if (strcmp(m->more[i].name, name) == 0 && (!value || strcmp(m->more[i].value, value) == 0))
            m->more[i] = m->more[--m->n];
}

bool s3_meta_drop_tags(struct s3_meta *m)
{
    const struct zc_req *req = m->call.req;
    if (!s3_meta_value(m, "x-amz-tagging") || req->headers || req->same_bytes)
        return false;
    meta_drop(m, "x-amz-tagging", NULL);
    zc_warn("s3://%s/%.300s: the write was denied, and is repeated without the object's tags; "
            "allow s3:PutObjectTagging to keep them",
            m->call.s3->bucket, m->call.key);
    return true;
}

/* Returns true if a write may store its mode. A stored mode must not outlast a chmod, which rewrites
 * neither a large object nor one in a versioned bucket. Copying tools follow the mode of a file's
 * creation with a chmod after its close. */
static bool meta_stores_mode(const struct s3_meta *m)
{
    const struct zc_req *req = m->call.req;
    if (req->same_bytes)
        return true;
    if (req->op == ZC_OP_BEGIN || req->len > S3_PUT_MAX)
        return false;
    return !req->set.made || !atomic_load(&m->call.s3->versioned);
}

/* The mode is octal with a leading zero, and has no set-ID bits. */
static void meta_set_mode(struct s3_meta *m, const struct zc_set *set)
{
    const char *stored = s3_meta_value(m, META_MODE);
    unsigned mode = set->mode & 0777;
    snprintf(m->mode, sizeof(m->mode), "0%o", S_IFREG | mode);
    /* An exclusive create has stored an empty object with this mode. */
    bool has_it = stored && strcmp(stored, m->mode) == 0;
    if (set->made && stored && !has_it)
        return;
    /* The usual mode is stored only by a copy, in case the store merges the old metadata. */
    bool needed = mode != 0644 || (stored && s3_write_prefers_copy(m->call.req));
    bool stores = meta_stores_mode(m) || (has_it && !set->made);
    meta_drop(m, META_MODE, NULL);
    if (needed && stores)
        m->more[m->n++] = (struct s3_sign_header){META_MODE, m->mode};
}

/* Adds the mode and mtime that an application has set, in a form that both s3fs and rclone read. */
static void meta_add_attributes(struct s3_meta *m, const struct zc_set *set)
{
    if (set->mode_set)
        meta_set_mode(m, set);
    if (set->mtime_set && set->mtime_ns >= 0) {
        meta_drop(m, META_MTIME, NULL);
        snprintf(m->mtime, sizeof(m->mtime), "%lld.%09lld",
                 (long long)(set->mtime_ns / ZC_NS_PER_S),
                 (long long)(set->mtime_ns % ZC_NS_PER_S));
        m->more[m->n++] = (struct s3_sign_header){META_MTIME, m->mtime};
    }
}

static void meta_end(struct s3_meta *m, int err)
{
    const char *type = m->call.req->replaces_copy ? NULL : s3_type_of(m->call.key);
    if (err == 0)
        err = meta_split(m);
    if (err == 0) {
        if (m->keep == ZC_KEEP_ATTRS)
            meta_drop(m, "content-encoding", NULL);
        /* Stores report this type for an object that was written without one. */
        meta_drop(m, "content-type", "binary/octet-stream");
        /* The suffix of an encoded object may name its encoding instead of its type. */
        if (type && !s3_meta_value(m, "content-type") && !s3_meta_value(m, "content-encoding"))
            m->more[m->n++] = (struct s3_sign_header){"content-type", type};
        meta_add_attributes(m, &m->call.req->set);
        if (m->mark[0])
            m->more[m->n++] = (struct s3_sign_header){S3_MARK, m->mark};
    }
    m->done(m, err);
}

/* Is the key a directory marker or the lock object of a directory rename? They stay in the default
   storage class, because other classes charge for a minimum size and duration. */
static bool meta_is_bookkeeping(const char *key)
{
    const char *slash = strrchr(key, '/');
    return slash && (!slash[1] || zc_rename_is_lock_name(key));
}

static void meta_use_defaults(struct s3_meta *m)
{
    const char *class = m->call.s3->object_options.storage_class;
    zc_buf_reset(&m->text);
    if (m->call.req->headers)
        zc_buf_adds(&m->text, m->call.req->headers);
    if (class && !meta_is_bookkeeping(m->call.key))
        zc_buf_addf(&m->text, "x-amz-storage-class: %s\n", class);
    meta_end(m, 0);
}

/* ---- requests ---- */

/* Handles the response to GetObjectTagging. If the tags are denied or unsupported, the write
 * continues without them. */
static void meta_tags_done(struct s3_call *c, int err)
{
    struct s3_meta *m = meta_of(c);
    zc_autobuf struct zc_buf tags = {0};
    if (err == 0)
        err = s3_tags_parse(c->body.p ? c->body.p : "", c->body.len, &tags);
    if (err == 0 && tags.len)
        s3_line_add(&m->text, "x-amz-tagging", strlen("x-amz-tagging"), tags.p, tags.len);
    if (err == -EACCES || err == -ENOTSUP || err == -ENOENT || err == -EBADMSG) {
        zc_info("s3://%s/%.300s is rewritten without its tags, which cannot be read: %s",
                c->s3->bucket, c->key,
                c->message.text[0] ? c->message.text : "a malformed response");
        c->message = (struct zc_error){0};
        err = 0;
    }
    meta_end(m, err);
}

static int meta_data(struct s3_call *c, const void *p, size_t n)
{
    return c->body.len + n > S3_ERROR_BODY ? -EBADMSG : zc_buf_add(&c->body, p, n);
}

/* Reads a subresource of the object, such as its tags, into the call's body. */
static void meta_get(struct s3_call *c, const char *query, void (*done)(struct s3_call *, int err))
{
    c->method = "GET";
    c->query = query;
    c->header = NULL;
    c->accepts_gzip = false;
    c->wants_sum = false;
    c->data = meta_data;
    c->done = done;
    s3_call_start(c);
}

static void meta_leave_to_copy(struct s3_meta *m)
{
    meta_end(m, zc_error_set(&m->call.message, -ENOTSUP, "only CopyObject preserves the object"));
}

/* Accepts only the elements of an empty response to ListObjectAnnotations. */
static int meta_no_annotation(void *user, const char *path, const char *text)
{
    if (!strchr(path, '/'))
        return strstr(path, "Annotations") ? 0 : -EBADMSG;
    return strstr(path, "/AnnotationEntry") ? -EEXIST : 0;
}

/* CopyObject also copies annotations, which a HEAD does not reveal. */
static void meta_annotations_done(struct s3_call *c, int err)
{
    if (err == 0)
        err = zc_xml_read(c->body.p ? c->body.p : "", c->body.len, meta_no_annotation, NULL);
    if (err == 0 || err == -ECANCELED)
        meta_end(meta_of(c), err);
    else
        meta_leave_to_copy(meta_of(c));
}

static void meta_list_annotations(struct s3_call *c)
{
    c->optional = true;
    meta_get(c, "annotation=", meta_annotations_done);
}

/* Can a multipart upload give its object all that CopyObject would? Amazon gives such an upload a
 * CRC64NVME checksum, whereas CopyObject keeps the source's algorithm. meta_split replaces tabs. */
static bool meta_is_reproducible(const struct s3_meta *m)
{
    const struct s3_response *a = &m->call.response;
    bool keeps_checksum = m->call.summed && (!a->sum.name || strcmp(a->sum.name, "crc64nvme") == 0);
    bool has_tab = m->text.len && memchr(m->text.p, '\t', m->text.len);
    return keeps_checksum && !has_tab && !m->tags && !m->incomplete && !a->archived;
}

static void meta_head_done(struct s3_call *c, int err)
{
    struct s3_meta *m = meta_of(c);
    if (err == 0) {
        strcpy(m->etag, c->response.etag);
        m->modified_ns = c->response.modified_ns;
    }
    /* An old version would keep its storage, and with it any legal hold or retention period. */
    if (c->req->same_bytes && (m->protected || c->response.versioned || err == -EACCES)) {
        meta_end(m, zc_error_set(&c->message, -ENOTSUP, "a rewrite would not preserve the object"));
    } else if (c->req->replaces_copy) {
        if (err == 0 && !meta_is_reproducible(m))
            meta_leave_to_copy(m);
        else if (err == 0 && !c->s3->where.zone[0]) /* directory buckets have no annotations */
            meta_list_annotations(c);
        else
            meta_end(m, err);
    } else if (!m->for_copy && (err == -ENOENT || err == -EACCES)) {
        c->message = (struct zc_error){0};
        meta_use_defaults(m);
    } else if (err < 0 || !m->tags || m->for_copy) {
        meta_end(m, err);
    } else {
        meta_get(c, "tagging=", meta_tags_done);
    }
}

static void meta_look_done(struct s3_call *c, int err)
{
    struct s3_meta *m = meta_of(c);
    if (err == 0 && !m->tags && !m->text.failed && zc_buf_addc(&m->text, '\0') == 0)
        s3_header_cache_put(c->s3->header_cache, c->key, c->response.etag, m->text.p);
    m->done(m, err);
}

void s3_meta_look(struct s3_meta *m)
{
    m->text.max = META_TEXT;
    m->call.method = "HEAD";
    m->call.header = meta_header;
    m->call.done = meta_look_done;
    s3_call_start(&m->call);
}

void s3_meta_start(struct s3_meta *m)
{
    struct s3_call *c = &m->call;
    const char *version = c->req->version;
    if (m->keep == ZC_KEEP_NONE) {
        meta_use_defaults(m);
        return;
    }
    m->text.max = META_TEXT;
    zc_autofree char *known = s3_header_cache_get(
        c->s3->header_cache, c->key, version && version[0] == 'e' ? version + 1 : NULL);
    c->wants_sum = c->req->same_bytes || c->req->replaces_copy;
    if (known && !c->wants_sum) {
        zc_buf_adds(&m->text, known);
        meta_end(m, 0);
        return;
    }
    c->method = "HEAD";
    c->accepts_gzip = true; /* otherwise a store that decompresses objects hides Content-Encoding */
    c->header = meta_header;
    c->done = meta_head_done;
    s3_call_start(c);
}

void s3_meta_written(struct s3_meta *m, const char *etag)
{
    struct zc_about *about = m->call.req->about;
    zc_autobuf struct zc_buf t = {0};
    zc_buf_reset(&m->about);
    for (size_t i = 0; i < m->n; i++) {
        const struct s3_sign_header *h = &m->more[i];
        s3_about_add(&m->about, h->name, strlen(h->name), h->value, strlen(h->value));
        if (strcmp(h->name, S3_MARK) != 0 && strcmp(h->name, META_MTIME) != 0)
            zc_buf_addf(&t, "%s: %s\n", m->more[i].name, m->more[i].value);
    }
    if (!t.failed)
        s3_header_cache_put(m->call.s3->header_cache, m->call.key, etag, t.p ? t.p : "");
    if (about && !m->about.failed)
        about->fn(about, m->about.p ? m->about.p : "");
}

void s3_meta_free(struct s3_meta *m)
{
    zc_buf_free(&m->text);
    zc_buf_free(&m->about);
    free(m->more);
}
