/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is at a path: S3 has objects only, so that a directory is there when some key lies below it.
 * Both are asked at the same time, the object by HeadObject and the directory by a list of one key;
 * a directory hides an object of the same name. If the caller knows an object, the directory is asked for only
 * when that has gone. A page of a list may be empty and not the last one:
 * only the last one tells that there is no key.
 *
 * What packs answers on the way takes the length off that of a HEAD. Then a list of the object
 * itself tells it.
 */
#include "backend/s3/internal.h"

#include <errno.h>
#include <string.h>

struct s3_stat {
    struct s3_op op;
    struct s3_call head, list;
    struct s3_xml_list xml;
    char *key;
    char *query;
    char *token;      /* of the page that is asked for; NULL: the first */
    atomic_uint left; /* calls that have not ended */
    int head_err, list_err;
    bool dir;
    bool sized; /* the object has been listed for its size */
};

static void stat_free(struct s3_stat *st)
{
    s3_call_free(&st->head);
    s3_call_free(&st->list);
    s3_xml_list_free(&st->xml);
    free(st->key);
    free(st->query);
    free(st->token);
    free(st);
}

static int stat_file(struct s3_stat *st, struct zc_attr *attr, char version[ZC_VERSION_MAX + 1])
{
    const struct s3_call *c = &st->head;
    if (c->http.content_length < 0)
        return zc_error_set(&st->head.words, -EBADMSG,
                            "s3://%s/%.300s: the store does not tell its size", c->s3->bucket,
                            st->key);
    attr->kind = ZC_KIND_FILE;
    attr->size = (uint64_t)c->http.content_length;
    attr->mtime_ns = c->answer.modified_ns;
    attr->archived = c->s3->archives && c->answer.archived && !c->answer.restored;
    if (attr->archived)
        attr->mode = 0;
    const char *etag = c->answer.etag;
    s3_etags_note(c->s3->etags, etag, strlen(etag), attr->mtime_ns, attr->size, false);
    s3_etags_version(c->s3->etags, etag, strlen(etag), attr->mtime_ns, attr->size, version);
    /* Whoever knows the version by its ETag had seen what the store's ETags are worth. This process may not
       have seen another one yet. */
    char by_etag[ZC_VERSION_MAX + 1];
    s3_text_version(etag, strlen(etag), 0, 0, by_etag);
    if (c->req->version && strcmp(c->req->version, by_etag) == 0)
        strcpy(version, by_etag);
    if (!version[0])
        return zc_error_set(&st->head.words, -EBADMSG,
                            "s3://%s/%.300s: the store tells neither ETag nor time", c->s3->bucket,
                            st->key);
    return 0;
}

static bool stat_ask_size(struct s3_stat *st);

static void stat_finish(struct s3_stat *st)
{
    if (stat_ask_size(st))
        return;
    struct s3 *s = st->head.s3;
    struct zc_req *req = st->head.req;
    char version[ZC_VERSION_MAX + 1] = "";
    struct zc_attr *attr = &req->result.attr;
    *attr = (struct zc_attr){.kind = ZC_KIND_DIR,
                             .mode = ZC_ID_UNSET,
                             .uid = ZC_ID_UNSET,
                             .gid = ZC_ID_UNSET,
                             .version = version};
    int err = 0;
    if (st->list_err == 0 && st->dir) {
        ; /* a directory, whatever the object is */
    } else if (st->list_err < 0 && st->list_err != -EACCES && st->list_err != -ENOENT) {
        err = st->list_err; /* it may be a directory: there is no telling */
        req->err = st->list.words;
    } else if (st->head_err < 0) {
        err = st->head_err;
        req->err = st->head.words;
        /* No bucket, or no right to list: the list's words are the better ones. */
        if (err == -ENOENT && st->list_err < 0) {
            err = st->list_err;
            req->err = st->list.words;
        }
    } else {
        err = stat_file(st, attr, version);
        if (err < 0)
            req->err = st->head.words;
    }
    s3_op_end(s, req, err);
    req->done(req, err);
    stat_free(st);
}

static void stat_call_ended(struct s3_stat *st)
{
    if (atomic_fetch_sub(&st->left, 1) == 1)
        stat_finish(st);
}

static void stat_head_done(struct s3_call *c, int err)
{
    struct s3_stat *st = zc_container_of(c, struct s3_stat, head);
    st->head_err = err;
    if (err == -ENOENT && c->req->version)
        s3_call_start(&st->list);
    else
        stat_call_ended(st);
}

static int stat_list_data(struct s3_call *c, const void *p, size_t n)
{
    struct s3_stat *st = zc_container_of(c, struct s3_stat, list);
    return s3_xml_list_feed(&st->xml, p, n);
}

/* end: what follows the key in the prefix, encoded. */
static int stat_query(struct s3_stat *st, const char *end)
{
    zc_autobuf struct zc_buf q = {0};
    s3_query_page(&q, st->token, false, false);
    zc_query_add(&q, "&max-keys=1&prefix=", st->key);
    zc_buf_adds(&q, end);
    free(st->query);
    st->query = zc_buf_steal(&q);
    st->list.query = st->query;
    return st->query ? s3_xml_list_init(&st->xml) : -ENOMEM;
}

/* After an empty page: 1 when there is another, which has been asked for. */
static int stat_go_on(struct s3_stat *st)
{
    if (!st->xml.truncated || st->xml.n_objects + st->xml.n_prefixes > 0)
        return 0;
    int r = s3_xml_next_token(&st->xml, &st->token);
    if (r < 0)
        return r;
    s3_xml_list_free(&st->xml);
    r = stat_query(st, "%2F");
    if (r < 0)
        return r;
    s3_call_start(&st->list);
    return 1;
}

/* ---- a size that HEAD does not tell ---- */

static bool stat_same(const struct s3_stat *st, const struct s3_xml_object *o)
{
    const char *head = st->head.answer.etag, *text = st->xml.text.p, *etag = text + o->etag.at;
    size_t n = strlen(head), m = o->etag.len;
    s3_text_etag(&head, &n);
    s3_text_etag(&etag, &m);
    return o->key.len == strlen(st->key) && memcmp(text + o->key.at, st->key, o->key.len) == 0 &&
           n == m && memcmp(head, etag, n) == 0;
}

static void stat_size_done(struct s3_call *c, int err)
{
    struct s3_stat *st = zc_container_of(c, struct s3_stat, list);
    if (err == 0)
        err = s3_xml_list_end(&st->xml);
    if (err == 0 && st->xml.n_objects && stat_same(st, st->xml.objects))
        st->head.http.content_length = (int64_t)st->xml.objects[0].size;
    stat_finish(st);
}

/* Is there a file without a size, and the first question for it on its way? */
static bool stat_ask_size(struct s3_stat *st)
{
    if (st->sized || st->dir || st->head_err < 0 || st->head.http.content_length >= 0)
        return false;
    st->sized = true;
    s3_xml_list_free(&st->xml);
    free(zc_steal_ptr(&st->token));
    if (stat_query(st, "") < 0)
        return false;
    st->list.done = stat_size_done;
    s3_call_start(&st->list);
    return true;
}

static void stat_list_done(struct s3_call *c, int err)
{
    struct s3_stat *st = zc_container_of(c, struct s3_stat, list);
    if (err == 0)
        err = s3_xml_list_end(&st->xml);
    if (err == 0)
        err = stat_go_on(st);
    if (err == 1)
        return;
    if (err == -EBADMSG && st->list.words.code == 0)
        zc_error_set(&st->list.words, err, "s3://%s/%.300s: the answer to a list is not S3's XML",
                     c->s3->bucket, st->key);
    st->list_err = err;
    st->dir = st->xml.n_objects + st->xml.n_prefixes > 0;
    stat_call_ended(st);
}

static int stat_build(struct s3_stat *st, char *key)
{
    st->key = key;
    return key ? stat_query(st, "%2F") : -ENOMEM;
}

void s3_stat(struct s3 *s, struct zc_req *req)
{
    if (!req->path[0] && (!req->version || !s->prefix[0])) {
        /* The root is there as long as its bucket is; an empty prefix is an empty directory. */
        req->result.attr = (struct zc_attr){.kind = ZC_KIND_DIR,
                                            .mode = ZC_ID_UNSET,
                                            .uid = ZC_ID_UNSET,
                                            .gid = ZC_ID_UNSET,
                                            .version = ""};
        req->result.unasked = true;
        req->done(req, 0);
        return;
    }
    /* The probe asks whether the prefix itself is an object. */
    char *key = req->path[0] ? s3_key(s, req->path) : strndup(s->prefix, strlen(s->prefix) - 1);
    if (s->at_s) {
        s3_versions_stat(s, req, key);
        return;
    }
    struct s3_stat *st = calloc(1, sizeof(*st));
    int r = st ? stat_build(st, key) : -ENOMEM;
    if (r < 0) {
        if (st)
            stat_free(st);
        else
            free(key);
        req->done(req, zc_error_set(&req->err, r, "%s/%s: out of memory", s->be.url, req->path));
        return;
    }
    st->left = req->version ? 1 : 2;
    /* Both on one loop: they end one after the other. */
    unsigned lane = atomic_fetch_add_explicit(&s->lane, 1, memory_order_relaxed);
    st->head.s3 = st->list.s3 = s;
    st->head.lane = st->list.lane = lane;
    st->head.req = st->list.req = req;
    st->head.method = "HEAD";
    st->head.key = st->key;
    st->head.done = stat_head_done;
    st->list.method = "GET";
    st->list.data = stat_list_data;
    st->list.done = stat_list_done;
    st->op.n = 2;
    st->op.calls[0] = &st->head;
    st->op.calls[1] = &st->list;
    s3_op_begin(s, req, &st->op);
    bool both = !req->version; /* the request may end meanwhile */
    s3_call_start(&st->head);
    if (both)
        s3_call_start(&st->list);
}
