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

#define STAT_VERSIONS 100 /* of a page */

struct s3_stat {
    struct s3_op op;
    struct s3_call head;
    struct s3_page list;
    char *folder;     /* the key and a slash */
    atomic_uint left; /* calls that have not ended */
    int head_err, list_err;
    bool dir;
};

static struct s3_stat *stat_of(struct s3_page *p)
{
    return zc_container_of(p, struct s3_stat, list);
}

static void stat_free(struct s3_op *op)
{
    struct s3_stat *st = zc_container_of(op, struct s3_stat, op);
    s3_page_free(&st->list);
    free(st->folder);
}

static void stat_end_dir(struct s3_stat *st)
{
    st->op.req->result.attr = http_attr(NULL, 0, 0, false);
    s3_op_end(&st->op, 0, NULL);
}

static void stat_fail(struct s3_stat *st, int err, const char *what)
{
    zc_error_set(&st->op.req->err, err, "s3://%s/%.300s%s", st->op.s3->bucket, st->op.key, what);
    s3_op_end(&st->op, err, NULL);
}

/* Lists the object itself, which comes before all keys that begin with its key. */
static void stat_list_object(struct s3_stat *st, unsigned max, void (*done)(struct s3_page *, int))
{
    st->list.prefix = st->op.key;
    st->list.max = max;
    st->list.done = done;
    s3_page_request_at(&st->list, NULL);
}

/* ---- the bucket as it is ---- */

static void stat_end_file(struct s3_stat *st)
{
    struct s3 *s = st->op.s3;
    struct zc_req *req = st->op.req;
    const struct s3_response *a = &st->head.response;
    char version[ZC_VERSION_MAX + 1], by_etag[ZC_VERSION_MAX + 1];
    if (st->head.http.content_length < 0) {
        stat_fail(st, -EBADMSG, ": the response has no size");
        return;
    }
    uint64_t size = (uint64_t)st->head.http.content_length;
    s3_etags_record(s->etags, a->etag, strlen(a->etag), a->modified_ns, size, false);
    s3_etags_version(s->etags, a->etag, strlen(a->etag), a->modified_ns, size, version);
    /* Whoever knows the version by its ETag had seen what the store's ETags are worth. This process
       may not have seen another one yet. */
    s3_text_version(a->etag, strlen(a->etag), 0, 0, by_etag);
    if (req->version && by_etag[0] && strcmp(req->version, by_etag) == 0)
        strcpy(version, by_etag);
    req->result.attr =
        http_attr(version, size, a->modified_ns, s->archives && a->archived && !a->restored);
    if (version[0])
        s3_op_end(&st->op, 0, NULL);
    else
        stat_fail(st, -EBADMSG, ": the response has neither ETag nor time");
}

static void stat_size_done(struct s3_page *p, int err)
{
    struct s3_stat *st = stat_of(p);
    const struct s3_xml_object *o = err == 0 ? s3_page_find(p, st->op.key) : NULL;
    if (o && s3_same_etag(p->xml.text.p + o->etag.at, o->etag.len, st->head.response.etag))
        st->head.http.content_length = (int64_t)o->size;
    stat_end_file(st);
}

static void stat_call_ended(struct s3_stat *st)
{
    if (atomic_fetch_sub(&st->left, 1) != 1)
        return;
    /* It may be a directory, and there is no telling. Or there is no bucket, or no right to list,
       and the list's message is the better one. */
    bool unknown = st->list_err != -EACCES && st->list_err != -ENOENT;
    /* No retry follows -EIO, and a server with real directories may refuse to list below a file. */
    if (st->list_err == -EIO && st->head_err == 0)
        unknown = false;
    if (st->dir) /* whatever the object is */
        stat_end_dir(st);
    else if (st->list_err < 0 && (unknown || st->head_err == -ENOENT))
        s3_op_end(&st->op, st->list_err, &st->list.call.message);
    else if (st->head_err < 0)
        s3_op_end(&st->op, st->head_err, &st->head.message);
    else if (st->head.http.content_length < 0)
        stat_list_object(st, 1, stat_size_done);
    else
        stat_end_file(st);
}

static void stat_head_done(struct s3_call *c, int err)
{
    struct s3_stat *st = zc_container_of(c, struct s3_stat, head);
    st->head_err = err;
    if (err == -ENOENT && c->req->version)
        s3_page_request(&st->list);
    else
        stat_call_ended(st);
}

static void stat_list_done(struct s3_page *p, int err)
{
    struct s3_stat *st = stat_of(p);
    st->list_err = err;
    st->dir = err == 0 && s3_page_has_match(p);
    if (err == 0 && !st->dir && p->xml.truncated)
        s3_page_next(p);
    else
        stat_call_ended(st);
}

static void stat_now(struct s3_stat *st)
{
    bool both = !st->op.req->version;
    st->left = both ? 2 : 1;
    st->list.done = stat_list_done;
    st->head = (struct s3_call){.method = "HEAD", .key = st->op.key, .done = stat_head_done};
    s3_op_add(&st->op, &st->head);
    s3_call_start(&st->head);
    if (both)
        s3_page_request(&st->list);
}

/* ---- the bucket as it was (versions.c) ---- */

static void stat_versions_done(struct s3_page *p, int err)
{
    struct s3_stat *st = stat_of(p);
    char version[ZC_VERSION_MAX + 1];
    if (err == 0)
        err = s3_versions_pick(&p->xml, st->op.s3->at_s, p->token);
    const struct s3_xml_object *o = err == 0 ? s3_page_find(p, st->op.key) : NULL;
    if (err < 0 || (o && s3_page_attr(p, o, version, &st->op.req->result.attr)))
        s3_op_end(&st->op, err, &p->call.message);
    else if (o)
        stat_fail(st, -EBADMSG, ": the response has no version");
    else if (s3_versions_continue(&p->xml, st->op.key))
        s3_page_next(p);
    else
        stat_fail(st, -ENOENT, " did not exist");
}

static void stat_ever_done(struct s3_page *p, int err)
{
    struct s3_stat *st = stat_of(p);
    if (err < 0)
        s3_op_end(&st->op, err, &p->call.message);
    else if (s3_page_has_match(p))
        stat_end_dir(st);
    else
        stat_list_object(st, STAT_VERSIONS, stat_versions_done);
}

void s3_stat(struct s3 *s, struct zc_req *req)
{
    if (!req->path[0] && (!req->version || !s->prefix[0])) {
        /* The root is there as long as its bucket is; an empty prefix is an empty directory. */
        req->result =
            (struct zc_result){.attr = http_attr(NULL, 0, 0, false), .answered_locally = true};
        req->done(req, 0);
        return;
    }
    struct s3_stat *st = s3_op_new(s, req, sizeof(*st), false, stat_free);
    if (!st)
        return;
    if (!req->path[0]) /* the probe asks whether the prefix itself is an object */
        st->op.key[strlen(st->op.key) - 1] = '\0';
    st->folder = zc_text_format("%s/", st->op.key);
    st->list = (struct s3_page){.prefix = st->folder, .max = 1, .done = stat_ever_done};
    s3_op_add(&st->op, &st->list.call);
    if (!st->folder)
        s3_op_end(&st->op, -ENOMEM, &st->list.call.message);
    else if (s->at_s)
        s3_page_request(&st->list);
    else
        stat_now(st);
}
