/* SPDX-License-Identifier: Apache-2.0 */
/* The in-memory S3 server for unit tests of writes: request handling and fault injection. */
#include "s3store.h"

#include "backend/aws/text.h"
#include "backend/s3/write.h"
#include "base/buf.h"
#include "base/date.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct st_store st;
static pthread_mutex_t st_lock = PTHREAD_MUTEX_INITIALIZER;

static void st_free(struct st_object *o)
{
    free(o->body);
    *o = (struct st_object){0};
}

void st_reset(void)
{
    for (size_t i = 0; i < ST_OBJECTS; i++)
        st_free(&st.objects[i]);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(st.parts); i++)
        st_free(&st.parts[i]);
    st = (struct st_store){.time_s = zc_wall_ns() / ZC_NS_PER_S};
}

struct st_object *st_find(const char *key)
{
    for (size_t i = 0; i < ST_OBJECTS; i++)
        if (strcmp(st.objects[i].key, key) == 0)
            return &st.objects[i];
    return NULL;
}

static void st_odd_etag(struct st_object *o)
{
    static unsigned n;
    if (st.odd_etags)
        snprintf(o->etag, sizeof(o->etag), "\"odd-%u\"", ++n);
}

static void st_fill(struct st_object *o, const char *key, const void *p, uint64_t size)
{
    uint8_t md5[EVP_MAX_MD_SIZE];
    st_free(o);
    snprintf(o->key, sizeof(o->key), "%s", key);
    o->size = size;
    if (p) {
        o->body = malloc(size + 1);
        memcpy(o->body, p, size);
    }
    EVP_Digest(p ? p : key, p ? size : strlen(key), md5, NULL, EVP_md5(), NULL);
    o->etag[0] = '"';
    for (size_t i = 0; i < 16; i++)
        snprintf(o->etag + 1 + 2 * i, 4, "%02x\"", md5[i]);
    st_odd_etag(o);
}

struct st_object *st_put(const char *key, const void *p, uint64_t size)
{
    struct st_object *o = st_find(key);
    if (!o)
        o = st_find("");
    st_fill(o, key, p, size);
    return o;
}

unsigned st_logged(const char *start)
{
    unsigned n = 0;
    for (const char *l = st.log; *l; l = strchr(l, '\n') + 1)
        n += strncmp(l, start, strlen(start)) == 0;
    return n;
}

/* ---- ETags of uploads ---- */

#define ST_MD5_HEX 32

static int st_unhex(const char *s, size_t n, uint8_t out[ST_MD5_HEX / 2])
{
    if (n != ST_MD5_HEX || strspn(s, "0123456789abcdefABCDEF") < n)
        return -EINVAL;
    for (size_t i = 0; i < n / 2; i++) {
        char pair[3] = {s[2 * i], s[2 * i + 1], '\0'};
        out[i] = (uint8_t)strtoul(pair, NULL, 16);
    }
    return 0;
}

/* Computes a multipart object's ETag from its parts' ETags (one per line). The result is "" if they
 * are not MD5s. */
static void st_joined(const char *parts, char out[ZC_VERSION_MAX + 1])
{
    uint8_t md5[EVP_MAX_MD_SIZE];
    unsigned n = 0, len = 0, number = 0;
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    bool ok = ctx && EVP_DigestInit_ex(ctx, EVP_md5(), NULL);
    for (const char *end; ok && (end = strchr(parts, '\n')); parts = end + 1, n++) {
        const char *etag = s3_part_line(parts, &number);
        size_t k = strcspn(etag, " \n"); /* a checksum may follow */
        s3_text_etag(&etag, &k);
        ok = st_unhex(etag, k, md5) == 0 && EVP_DigestUpdate(ctx, md5, ST_MD5_HEX / 2);
    }
    ok = ok && EVP_DigestFinal_ex(ctx, md5, &len);
    EVP_MD_CTX_free(ctx);
    out[0] = '\0';
    for (unsigned i = 0; ok && i < len; i++)
        snprintf(out + 2 * (size_t)i, 3, "%02x", md5[i]);
    if (ok)
        snprintf(out + ST_MD5_HEX, 12, "-%u", n);
}

/* ---- requests ---- */

struct st_request {
    const struct ht_request *http;
    int fd;
    char key[300];
    const char *query; /* "" if the request has no query */
    bool silent;       /* the request is carried out, but gets no response */
};

static bool st_answer(const struct st_request *r, int status, const char *headers, const char *body,
                      uint64_t n)
{
    char h[600], date[30];
    if (r->silent)
        return false;
    zc_date_format_http(st.time_s, date);
    snprintf(h, sizeof(h), "Date: %s\r\nLast-Modified: %s\r\n%s", date, date,
             headers ? headers : "");
    return ht_reply(r->fd, status, h, body, n);
}

#define ST_MARK "x-amz-meta-zcache-id"

static void st_note_mark(const struct st_request *r, char out[60])
{
    char v[1024];
    snprintf(out, 60, "%.59s", ht_header(r->http, ST_MARK, v) ? v : "");
}

static bool st_answer_object(const struct st_request *r, const struct st_object *o, bool head)
{
    char h[300];
    snprintf(h, sizeof(h), "ETag: %s\r\n%s%s%s%s%s%s", o->etag, o->mark[0] ? ST_MARK ": " : "",
             o->mark, o->mark[0] ? "\r\n" : "", o->class[0] ? "x-amz-storage-class: " : "",
             o->class, o->class[0] ? "\r\n" : "");
    return st_answer(r, 200, h, NULL, head ? o->size : 0);
}

static bool st_refuse(const struct st_request *r, int status, const char *code)
{
    if (r->silent)
        return false;
    return strcmp(r->http->method, "HEAD") == 0 ? ht_reply(r->fd, status, NULL, NULL, 0)
                                                : s3t_refuse(r->fd, status, NULL, code, NULL);
}

/* Formats the store's time, plus later_s seconds, as XML responses have it. */
static const char *st_date(char out[40], int later_s)
{
    struct tm tm;
    time_t t = (time_t)(st.time_s + later_s);
    strftime(out, 40, "%Y-%m-%dT%H:%M:%S.250Z", gmtime_r(&t, &tm));
    return out;
}

/* Sends a result document after leading whitespace, as a store does for a slow request. */
static bool st_result(const struct st_request *r, const char *name, const char *text)
{
    char body[1000];
    int n = snprintf(body, sizeof(body), "  \n <%s>%s</%s>", name, text, name);
    return st_answer(r, 200, NULL, body, (uint64_t)n);
}

static bool st_list(const struct st_request *r)
{
    zc_autobuf struct zc_buf b = {0};
    char prefix[300], after[300] = "", date[40];
    const char *at = strstr(r->query, "prefix="), *token = strstr(r->query, "continuation-token=");
    size_t n = strcspn(at + 7, "&"), most = 1000, found = 0;
    const char *max = strstr(r->query, "max-keys=");
    snprintf(prefix, sizeof(prefix), "%.*s", (int)n, at + 7);
    prefix[s3_text_urldecode(prefix, n)] = '\0';
    if (max)
        most = strtoul(max + 9, NULL, 10);
    if (token) {
        n = strcspn(token + 19, "&");
        snprintf(after, sizeof(after), "%.*s", (int)n, token + 19);
        after[s3_text_urldecode(after, n)] = '\0';
    }
    zc_buf_adds(&b, "<ListBucketResult>");
    for (; found < most; found++) {
        struct st_object *next = NULL;
        for (size_t i = 0; i < ST_OBJECTS; i++) {
            struct st_object *o = &st.objects[i];
            if (o->key[0] && strncmp(o->key, prefix, strlen(prefix)) == 0 &&
                strcmp(o->key, after) > 0 && (!next || strcmp(o->key, next->key) < 0))
                next = o;
        }
        if (!next)
            break;
        zc_buf_addf(&b,
                    "<Contents><Key>%s</Key><Size>%" PRIu64 "</Size><ETag>%s</ETag><LastModified>"
                    "%s</LastModified><StorageClass>%s</StorageClass></Contents>",
                    next->key, next->size, next->etag, st_date(date, next->later_s),
                    next->class[0] ? next->class : "STANDARD");
        strcpy(after, next->key);
    }
    zc_buf_addf(&b, "<IsTruncated>%s</IsTruncated>", found == most ? "true" : "false");
    if (found == most)
        zc_buf_addf(&b, "<NextContinuationToken>%s</NextContinuationToken>", after);
    zc_buf_adds(&b, "</ListBucketResult>");
    return st_answer(r, 200, NULL, b.p, b.len);
}

/* Evaluates the request's precondition. Returns 0 if it holds, otherwise the HTTP status. */
static int st_condition(const struct st_request *r)
{
    char v[1024];
    const struct st_object *o = st_find(r->key);
    if (st.ignores_conditions)
        return 0;
    if (ht_header(r->http, "If-None-Match", v) && o)
        return 412;
    if (ht_header(r->http, "If-Match", v))
        return !o ? 404 : strcmp(v, o->etag) != 0 ? 412 : 0;
    return 0;
}

static struct st_object *st_source(const struct st_request *r, char text[1024])
{
    char v[1024];
    if (!ht_header(r->http, "x-amz-copy-source", text))
        return NULL;
    text[s3_text_urldecode(text, strlen(text))] = '\0';
    struct st_object *o = st_find(strchr(text, '/') + 1);
    return o && ht_header(r->http, "x-amz-copy-source-if-match", v) && strcmp(v, o->etag) != 0
               ? NULL
               : o;
}

static struct st_object *st_part(const struct st_request *r)
{
    const char *n = strstr(r->query, "partNumber=");
    return n ? &st.parts[strtoul(n + 11, NULL, 10) - 1] : NULL;
}

static bool st_copy(const struct st_request *r)
{
    char text[1024], range[1024], date[40];
    struct st_object *from = st_source(r, text), *part = st_part(r);
    if (part && !st.open)
        return st_refuse(r, 404, "NoSuchUpload");
    if (part && st.summed) /* like MinIO, whose copied parts have no checksum */
        return st_refuse(r, 400, "InvalidPart");
    if (!from)
        return st_refuse(r, 404, "NoSuchKey");
    uint64_t a = 0, b = from->size - 1;
    if (part && ht_header(r->http, "x-amz-copy-source-range", range))
        sscanf(range, "bytes=%" SCNu64 "-%" SCNu64, &a, &b);
    if (part)
        st_fill(part, r->query, from->body ? from->body + a : NULL, b - a + 1);
    else
        part = st_put(r->key, from->body, from->size);
    if (ht_header(r->http, "x-amz-storage-class", range))
        snprintf(part->class, sizeof(part->class), "%.23s", range);
    snprintf(text, sizeof(text), "<ETag>%s</ETag><LastModified>%s</LastModified>", part->etag,
             st_date(date, 0));
    return st_result(r, "CopyObjectResult", text);
}

/* Returns the letter for the body's protection, and appends it to st.guards. */
static char st_guard(const struct st_request *r, char sum[1024])
{
    char v[1024];
    bool is_signed = ht_header(r->http, "x-amz-content-sha256", v) && strlen(v) == 64;
    bool summed = ht_header(r->http, "x-amz-checksum-crc32c", sum);
    const char *guard = is_signed && summed ? "b" : summed ? "s" : is_signed ? "h" : "-";
    strncat(st.guards, guard, sizeof(st.guards) - strlen(st.guards) - 1);
    return *guard;
}

/* Verifies the body's hashes as Amazon does. Returns NULL, or the S3 error code. */
static const char *st_check_body(const struct st_request *r, bool part, char sum[1024])
{
    char guard = st_guard(r, sum), want[S3_CRC32C_TEXT], hash[S3_SHA256_HEX + 1], v[1024];
    struct s3_sum s;
    if (st.damages && r->http->body_len && st.damages--)
        r->http->body[r->http->body_len / 2] ^= 4;
    s3_sign_hash(r->http->body, r->http->body_len, hash);
    if ((guard == 'b' || guard == 'h') &&
        strcmp(ht_header(r->http, "x-amz-content-sha256", v), hash) != 0)
        return "XAmzContentSHA256Mismatch";
    if (st.knows_no_sums)
        return NULL;
    if (part && st.summed != (guard == 'b' || guard == 's'))
        return "InvalidRequest";
    s3_sum_crc32c(&s);
    s3_sum_add(&s, r->http->body, r->http->body_len);
    s3_sum_text(&s, want);
    bool good = (guard != 'b' && guard != 's') || strcmp(want, sum) == 0;
    return good ? NULL : st.mismatch ? st.mismatch : "BadDigest";
}

/* Responds to a write. The response repeats the request's checksum if the store verified it. */
static bool st_answer_written(const struct st_request *r, const struct st_object *o,
                              const char *sum)
{
    char h[300];
    snprintf(h, sizeof(h), "ETag: %s\r\n%s%.8s%s", o->etag,
             sum[0] && !st.knows_no_sums ? "x-amz-checksum-crc32c: " : "",
             st.knows_no_sums ? "" : sum, sum[0] && !st.knows_no_sums ? "\r\n" : "");
    return st_answer(r, 200, h, NULL, 0);
}

static bool st_write(const struct st_request *r)
{
    char v[1024], sum[1024] = "";
    int status = st_condition(r);
    if (status)
        return st_refuse(r, status, status == 404 ? "NoSuchKey" : "PreconditionFailed");
    if (ht_header(r->http, "x-amz-copy-source", v))
        return st_copy(r);
    if (st.wants_md5 && !ht_header(r->http, "Content-MD5", v)) {
        static const char why[] = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR "
                                  "x-amz-checksum- HTTP header is required</Message></Error>";
        return st_answer(r, 400, NULL, why, strlen(why));
    }
    struct st_object *o = st_part(r);
    if (o && !st.open)
        return st_refuse(r, 404, "NoSuchUpload");
    const char *wrong = st_check_body(r, o, sum);
    if (wrong)
        return st_refuse(r, 400, wrong);
    if (st.refuses && strchr(st.refuses, st.guards[strlen(st.guards) - 1]))
        return st_refuse(r, st.refuses_status, st.refuses_code);
    if (o)
        st_fill(o, "part", r->http->body, r->http->body_len);
    else
        o = st_put(r->key, r->http->body, r->http->body_len);
    st_note_mark(r, o->mark);
    snprintf(o->sum, sizeof(o->sum), "%.8s", sum);
    return st_answer_written(r, o, sum);
}

/* CompleteMultipartUpload: joins the listed parts into the object. */
static bool st_complete(const struct st_request *r)
{
    char lines[2000] = "", etag[ZC_VERSION_MAX + 1], text[400];
    uint64_t size = 0, at = 0;
    unsigned n = 0;
    int status = st_condition(r);
    r->http->body[r->http->body_len] = '\0';
    if (!st.open)
        return st_refuse(r, 404, "NoSuchUpload");
    if (status)
        return st_refuse(r, status, "PreconditionFailed");
    for (; n < ZC_ARRAY_SIZE(st.parts) && st.parts[n].key[0]; n++) {
        snprintf(text, sizeof(text), "<PartNumber>%u</PartNumber><ETag>%s</ETag>%s%s%s", n + 1,
                 st.parts[n].etag, st.summed ? "<ChecksumCRC32C>" : "",
                 st.summed ? st.parts[n].sum : "", st.summed ? "</ChecksumCRC32C>" : "</Part>");
        if (!strstr(r->http->body, text))
            return st_refuse(r, 400, "InvalidPart");
        strcat(strcat(lines, st.parts[n].etag), "\n");
        size += st.parts[n].size;
    }
    zc_autofree unsigned char *body = st.parts[0].body ? malloc(size + 1) : NULL;
    for (unsigned i = 0; body && i < n; at += st.parts[i++].size)
        memcpy(body + at, st.parts[i].body, st.parts[i].size);
    struct st_object *o = st_put(r->key, body, size);
    st_joined(lines, etag);
    snprintf(o->etag, sizeof(o->etag), "\"%.70s\"", etag);
    st_odd_etag(o);
    st.open = false;
    strcpy(o->mark, st.mark);
    snprintf(text, sizeof(text), "<ETag>%s</ETag>", o->etag);
    return st_result(r, "CompleteMultipartUploadResult", text);
}

static bool st_begin(const struct st_request *r)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(st.parts); i++)
        st_free(&st.parts[i]);
    char v[1024], body[200];
    static const char id[] = "<UploadId>up/1+</UploadId>", name[] = "InitiateMultipartUploadResult";
    bool sums = ht_header(r->http, "x-amz-checksum-algorithm", v);
    if (sums && st.refuses && strchr(st.refuses, 's'))
        return st_refuse(r, st.refuses_status, st.refuses_code);
    st.uploads++;
    st_note_mark(r, st.mark);
    st.open = true;
    st.summed = sums && (!st.knows_no_sums || st.claims_sums);
    int n = snprintf(body, sizeof(body), "<%s>%s</%s>", name, id, name);
    return st_answer(r, 200, st.summed ? "x-amz-checksum-algorithm: CRC32C\r\n" : NULL, body,
                     (uint64_t)n);
}

static bool st_delete(const struct st_request *r)
{
    if (strstr(r->query, "uploadId=")) {
        if (!st.open)
            return st_refuse(r, 404, "NoSuchUpload");
        st.open = false;
    } else if (st.heeds_removals && st_condition(r) == 412) {
        return st_refuse(r, 412, "PreconditionFailed");
    } else if (st_find(r->key)) {
        size_t n = strlen(r->key);
        for (size_t i = 0; i < ST_OBJECTS && r->key[n - 1] == '/'; i++)
            st.bared += strncmp(st.objects[i].key, r->key, n) == 0 && st.objects[i].key[n];
        st_free(st_find(r->key));
    }
    return st_answer(r, 204, NULL, NULL, 0);
}

static bool st_get(const struct st_request *r, const struct st_object *o)
{
    char etag[100];
    if (!o || !o->body)
        return st_refuse(r, 404, "NoSuchKey");
    snprintf(etag, sizeof(etag), "ETag: %s\r\n", o->etag);
    return st_answer(r, 200, etag, (const char *)o->body, o->size);
}

static bool st_do(const struct st_request *r)
{
    const char *m = r->http->method;
    const struct st_object *o = st_find(r->key);
    if (strcmp(m, "PUT") == 0)
        return st_write(r);
    if (strcmp(m, "DELETE") == 0)
        return st_delete(r);
    if (strcmp(m, "POST") == 0)
        return strncmp(r->query, "uploads", 7) == 0 ? st_begin(r) : st_complete(r);
    if (strcmp(m, "HEAD") == 0)
        return o ? st_answer_object(r, o, true) : st_refuse(r, 404, "NoSuchKey");
    return r->key[0] ? st_get(r, o) : st_list(r);
}

static bool st_hits(const char *line, const char *start, unsigned *times)
{
    if (!start || !*times || strncmp(line, start, strlen(start)) != 0)
        return false;
    --*times;
    return true;
}

/* Does the request write data, or start an upload, without an SSE-C key? */
static bool st_is_keyless(const struct st_request *r)
{
    char v[1024];
    const char *m = r->http->method;
    bool stores =
        strcmp(m, "PUT") == 0 || (strcmp(m, "POST") == 0 && strncmp(r->query, "uploads", 7) == 0);
    return stores && !ht_header(r->http, "x-amz-server-side-encryption-customer-key", v);
}

static bool st_serve_locked(int fd, const struct ht_request *req)
{
    struct st_request r = {.http = req, .fd = fd};
    const char *key = strchr(req->target + 1, '/'), *query = strchr(req->target, '?');
    size_t n = key ? strcspn(key + 1, "?") : 0;
    char line[5000];
    snprintf(r.key, sizeof(r.key), "%.*s", (int)n, key ? key + 1 : "");
    r.key[s3_text_urldecode(r.key, n)] = '\0';
    r.query = query ? query + 1 : "";
    st.keyless += st_is_keyless(&r);
    snprintf(line, sizeof(line), "%s %s%s\n", req->method, r.key, query ? query : "");
    strncat(st.log, line, sizeof(st.log) - strlen(st.log) - 1);
    if (st.rival && strncmp(line, st.rival, strlen(st.rival)) == 0)
        st_put(st.rival_key, "theirs", 6);
    if (st_hits(line, st.fail, &st.fail_times))
        return st_refuse(&r, st.fail_status, st.fail_code); /* a response to HEAD has no body */
    r.silent = st_hits(line, st.lose, &st.lose_times);
    return st_do(&r);
}

bool st_serve(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    char c;
    pthread_mutex_lock(&st_lock);
    bool hangs =
        st.hang && strcmp(st.hang, req->method) == 0 && (!st.hang_after || st_find(st.hang_after));
    bool more = !hangs && st_serve_locked(fd, req);
    pthread_mutex_unlock(&st_lock);
    while (hangs && read(fd, &c, 1) > 0)
        ;
    return more;
}

/* ---- blocking requests ---- */

static void st_on_done(struct zc_req *req, int err)
{
    struct st_call *c = zc_container_of(req, struct st_call, req);
    c->attr = req->result.attr;
    snprintf(c->version, sizeof(c->version), "%s", c->attr.version ? c->attr.version : "");
    snprintf(c->text, sizeof(c->text), "%s", req->result.text ? req->result.text : "");
    s3t_wait_end(&c->w, err);
}

int st_run_cancelled(struct s3t_fixture *f, struct st_call *c, unsigned requests)
{
    c->req.done = st_on_done;
    s3t_wait_init(&c->w);
    f->asked = 0;
    zc_backend_submit(f->be, &c->req);
    while (f->asked < requests)
        usleep(1000);
    zc_backend_cancel(f->be, &c->req);
    return s3t_wait_for(&c->w);
}

int st_run(struct s3t_fixture *f, struct st_call *c)
{
    int r;
    do {
        c->req.done = st_on_done;
        c->w = (struct s3t_wait){0};
        s3t_wait_init(&c->w);
        zc_backend_submit(f->be, &c->req);
        r = s3t_wait_for(&c->w);
    } while (r == -ECONNRESET);
    return r;
}
