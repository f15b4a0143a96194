/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bucket as it was at a time (--version-at). ListObjectVersions tells all versions of a key, the
 * newest first: of each key the first one counts that is not newer than the time, unless it says
 * that the object was deleted. Its id goes into the version token ("vID " before what it would be
 * otherwise), and reads ask for that id.
 *
 * HEAD knows nothing of times, so that a name is looked up by lists, too. S3 tells folders without
 * times: one is shown as soon as anything was ever below it, and may be empty.
 */
#include "aws/provider.h"
#include "backend/s3/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Between key and version in the token of a page. No version: all of the key have been seen. */
#define VERSIONS_ID '\x02'

int zc_s3_time(const char *text, int64_t *s)
{
    static const char *const ends[] = {"", "Z", "T00:00:00Z", ":00Z"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ends); i++) {
        char whole[64];
        int64_t ns;
        int n = snprintf(whole, sizeof(whole), "%s%s", text, ends[i]);
        if (n < (int)sizeof(whole) && s3_decode_time(whole, &ns) == 0 && ns > 0) {
            *s = ns / ZC_NS_PER_S;
            return 0;
        }
    }
    return -EINVAL;
}

/* ---- pages ---- */

void s3_versions_query(struct zc_buf *q, const char *token, bool delimiter, const char *prefix,
                       unsigned max)
{
    const char *key = token ? token + (*token == *S3_XML_MARKER) : "";
    const char *id = strrchr(key, VERSIONS_ID);
    size_t n = id ? (size_t)(id - key) : strlen(key);
    zc_buf_adds(q, delimiter ? "delimiter=%2F&encoding-type=url" : "encoding-type=url");
    if (n) {
        zc_buf_adds(q, "&key-marker=");
        zc_buf_add_urlenc(q, key, n, false);
    }
    zc_buf_addf(q, "&max-keys=%u&prefix=", max);
    zc_buf_add_urlenc(q, prefix, strlen(prefix), false);
    if (id && id[1]) {
        zc_query_add(q, "&version-id-marker=", id + 1);
    }
    zc_buf_adds(q, "&versions=");
}

/* The next page begins at the next key, or in the middle of one of which nothing has counted yet. */
static int versions_token(struct s3_xml_list *l, struct s3_xml_span last, bool decided)
{
    struct s3_xml_span key = l->token, id = l->version_marker;
    bool same =
        key.len == last.len && memcmp(l->text.p + key.at, l->text.p + last.at, key.len) == 0;
    size_t at = l->text.len;
    if (zc_buf_reserve(&l->text, key.len + id.len + 2) < 0)
        return -ENOMEM;
    zc_buf_add(&l->text, l->text.p + key.at, key.len);
    zc_buf_addc(&l->text, VERSIONS_ID);
    if (same && !decided)
        zc_buf_add(&l->text, l->text.p + id.at, id.len);
    l->token = (struct s3_xml_span){at, l->text.len - at};
    l->by_marker = false;
    return 0;
}

int s3_versions_pick(struct s3_xml_list *l, int64_t at_s, const char *token)
{
    const char *id = token ? strrchr(token, VERSIONS_ID) : NULL, *key = token;
    size_t len = id && !id[1] ? (size_t)(id - token) : 0, n = 0; /* of the key that is decided */
    struct s3_xml_span last = {0};
    bool decided = false;
    if (!l->versions)
        return -ENOTSUP;
    for (size_t i = 0; i < l->n_objects; i++) {
        const struct s3_xml_object *o = &l->objects[i];
        last = o->key;
        decided = len && len == last.len && memcmp(key, l->text.p + last.at, len) == 0;
        if (decided || o->mtime_ns / ZC_NS_PER_S > at_s)
            continue;
        decided = true;
        key = l->text.p + last.at;
        len = last.len;
        if (!o->deleted)
            l->objects[n++] = *o;
    }
    l->n_objects = n;
    return l->truncated ? versions_token(l, last, decided) : 0;
}

const char *s3_versions_id(const char *version, size_t *n)
{
    const char *end = *version == 'v' ? strchr(version, ' ') : NULL;
    *n = end ? (size_t)(end - version - 1) : 0;
    return end ? end + 1 : version;
}

/* ---- one name ---- */

#define VERSIONS_PAGE 100

struct versions_stat {
    struct s3_op op;
    struct s3_call call;
    struct s3_xml_list xml;
    char *key, *folder, *query, *token;
    bool file; /* nothing is below it: now the object itself is looked for */
};

static void versions_end(struct versions_stat *v, int err, const struct s3_xml_object *o)
{
    struct s3 *s = v->call.s3;
    struct zc_req *req = v->call.req;
    char version[ZC_VERSION_MAX + 1] = "";
    if (err == 0 && o && !s3_list_attr(s, &v->xml, o, version, &req->result.attr))
        err = zc_error_set(&v->call.words, -EBADMSG, "s3://%s/%.300s: the store tells no version",
                           s->bucket, v->key);
    else if (err == 0 && !o)
        req->result.attr = (struct zc_attr){.kind = ZC_KIND_DIR,
                                            .mode = ZC_ID_UNSET,
                                            .uid = ZC_ID_UNSET,
                                            .gid = ZC_ID_UNSET,
                                            .version = version};
    if (err < 0)
        req->err = v->call.words;
    s3_op_end(s, req, err);
    req->done(req, err);
    s3_call_free(&v->call);
    s3_xml_list_free(&v->xml);
    free(v->key);
    free(v->folder);
    free(v->query);
    free(v->token);
    free(v);
}

static void versions_ask(struct versions_stat *v)
{
    zc_autobuf struct zc_buf q = {0};
    s3_versions_query(&q, v->token, false, v->file ? v->key : v->folder,
                      v->file ? VERSIONS_PAGE : 1);
    free(v->query);
    v->query = zc_buf_steal(&q);
    v->call.query = v->query;
    s3_xml_list_free(&v->xml);
    if (!v->query || s3_xml_list_init(&v->xml) < 0)
        versions_end(v, zc_error_set(&v->call.words, -ENOMEM, "out of memory"), NULL);
    else
        s3_call_start(&v->call);
}

/* The object's own versions come before those of all keys that begin with its key. */
static void versions_file(struct versions_stat *v)
{
    size_t n = strlen(v->key);
    const struct s3_xml_object *o = v->xml.objects;
    bool more = v->xml.truncated && v->xml.token.len > n + 1 &&
                memcmp(v->xml.text.p + v->xml.token.at, v->key, n) == 0 &&
                v->xml.text.p[v->xml.token.at + n] == VERSIONS_ID;
    if (v->xml.n_objects && o->key.len == n && memcmp(v->xml.text.p + o->key.at, v->key, n) == 0)
        versions_end(v, 0, o);
    else if (!more)
        versions_end(v,
                     zc_error_set(&v->call.words, -ENOENT, "s3://%s/%.300s did not exist",
                                  v->call.s3->bucket, v->key),
                     NULL);
    else if (s3_xml_next_token(&v->xml, &v->token) < 0)
        versions_end(v, zc_error_set(&v->call.words, -EIO, "the list of versions does not end"),
                     NULL);
    else
        versions_ask(v);
}

static void versions_done(struct s3_call *c, int err)
{
    struct versions_stat *v = zc_container_of(c, struct versions_stat, call);
    if (err == 0)
        err = s3_xml_list_end(&v->xml);
    bool below = err == 0 && !v->file && v->xml.n_objects + v->xml.n_prefixes > 0;
    if (err == 0 && !below)
        err = s3_versions_pick(&v->xml, c->s3->at_s, v->token);
    if (err < 0) {
        if (c->words.code == 0)
            zc_error_set(&c->words, err, "s3://%s/%.300s: its versions cannot be listed: %s",
                         c->s3->bucket, v->key, strerror(-err));
        versions_end(v, err, NULL);
    } else if (below) {
        versions_end(v, 0, NULL);
    } else if (v->file) {
        versions_file(v);
    } else {
        v->file = true;
        versions_ask(v);
    }
}

static int versions_data(struct s3_call *c, const void *p, size_t n)
{
    return s3_xml_list_feed(&zc_container_of(c, struct versions_stat, call)->xml, p, n);
}

void s3_versions_stat(struct s3 *s, struct zc_req *req, char *key)
{
    struct versions_stat *v = calloc(1, sizeof(*v));
    if (!v || !key || asprintf(&v->folder, "%s/", key) < 0) {
        free(v);
        free(key);
        req->done(req,
                  zc_error_set(&req->err, -ENOMEM, "%s/%s: out of memory", s->be.url, req->path));
        return;
    }
    v->key = key;
    v->call.s3 = s;
    v->call.req = req;
    v->call.method = "GET";
    v->call.lane = atomic_fetch_add_explicit(&s->lane, 1, memory_order_relaxed);
    v->call.data = versions_data;
    v->call.done = versions_done;
    v->op.n = 1;
    v->op.calls[0] = &v->call;
    s3_op_begin(s, req, &v->op);
    versions_ask(v);
}
