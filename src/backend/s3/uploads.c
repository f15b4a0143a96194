/* SPDX-License-Identifier: Apache-2.0 */
/* ListMultipartUploads and ListParts: one page, as the store sends it. */
#include "backend/s3/body.h"
#include "backend/s3/write.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define UPLOADS_BODY (4 * ZC_MIB)
#define UPLOADS_MOST 1000

struct s3_uploads {
    struct s3_op op;
    struct s3_call call;
    struct zc_buf text;
    char *key, *query;
};

static void uploads_end(struct s3_uploads *u, int err)
{
    struct s3_call *c = &u->call;
    struct zc_req *req = c->req;
    req->result.text = u->text.p ? u->text.p : "";
    req->result.n = strlen(c->s3->prefix);
    if (err < 0)
        req->err = c->words;
    s3_op_end(c->s3, req, err);
    req->done(req, err);
    s3_call_free(c);
    zc_buf_free(&u->text);
    free(u->key);
    free(u->query);
    free(u);
}

static int uploads_data(struct s3_call *c, const void *p, size_t n)
{
    return zc_buf_add(&zc_container_of(c, struct s3_uploads, call)->text, p, n) < 0 ? -EBADMSG : 0;
}

static void uploads_done(struct s3_call *c, int err)
{
    uploads_end(zc_container_of(c, struct s3_uploads, call), err);
}

static void uploads_param(struct zc_buf *q, const char *name, const char *before, const char *value)
{
    zc_buf_addf(q, "&%s=", name);
    zc_buf_add_urlenc(q, before, strlen(before), false);
    zc_buf_add_urlenc(q, value, strlen(value), false);
}

/* Names and values in the order that signing asks for. */
static char *uploads_query(const struct s3 *s, const struct zc_req *req)
{
    zc_autobuf struct zc_buf q = {0};
    unsigned max = req->max ? ZC_MIN(req->max, (unsigned)UPLOADS_MOST) : UPLOADS_MOST;
    const char *token = req->token ? req->token : "", *key = strchr(token, ' ');
    if (req->path[0]) {
        zc_buf_addf(&q, "max-parts=%u", max);
        uploads_param(&q, "part-number-marker", "", *token ? token : "0");
        uploads_param(&q, "uploadId", "", s3_upload_id(req->upload));
        return zc_buf_steal(&q);
    }
    zc_buf_adds(&q, "encoding-type=url&"); /* XML has no control characters */
    if (key) {
        zc_query_add(&q, "key-marker=", s->prefix);
        zc_buf_add_urlenc(&q, key + 1, strlen(key + 1), false);
        zc_buf_addc(&q, '&');
    }
    zc_buf_addf(&q, "max-uploads=%u", max);
    uploads_param(&q, "prefix", s->prefix, req->from ? req->from : "");
    if (key && key > token) {
        zc_autofree char *id = strndup(token, (size_t)(key - token));
        uploads_param(&q, "upload-id-marker", "", id ? id : "");
    }
    zc_buf_adds(&q, "&uploads=");
    return zc_buf_steal(&q);
}

void s3_uploads(struct s3 *s, struct zc_req *req)
{
    struct s3_uploads *u = calloc(1, sizeof(*u));
    if (u) {
        u->key = req->path[0] ? s3_key(s, req->path) : NULL;
        u->query = uploads_query(s, req);
    }
    if (!u || !u->query || (req->path[0] && !u->key)) {
        if (u) {
            free(u->key);
            free(u->query);
        }
        free(u);
        req->done(req, zc_error_set(&req->err, -ENOMEM, "%s: out of memory", s->be.url));
        return;
    }
    u->text.max = UPLOADS_BODY;
    u->call.s3 = s;
    u->call.req = req;
    u->call.method = "GET";
    u->call.key = u->key;
    u->call.query = u->query;
    u->call.lane = atomic_fetch_add_explicit(&s->lane, 1, memory_order_relaxed);
    u->call.data = uploads_data;
    u->call.done = uploads_done;
    u->op.n = 1;
    u->op.calls[0] = &u->call;
    s3_op_begin(s, req, &u->op);
    s3_call_start(&u->call);
}
