/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of an S3 operation. */
#include "backend/s3/internal.h"

#include <errno.h>
#include <string.h>

char *s3_key(const struct s3 *s, const char *path)
{
    return zc_text_format("%s%s", s->prefix, path);
}

void *s3_op_new(struct s3 *s, struct zc_req *req, size_t size, bool dir,
                void (*free_rest)(struct s3_op *))
{
    char *key = zc_text_format("%s%s%s", s->prefix, req->path, dir && req->path[0] ? "/" : "");
    struct s3_op *op = key ? calloc(1, size) : NULL;
    if (!op) {
        free(key);
        req->done(req,
                  zc_error_set(&req->err, -ENOMEM, "%s/%s: out of memory", s->be.url, req->path));
        return NULL;
    }
    *op = (struct s3_op){.s3 = s, .req = req, .key = key, .free = free_rest};
    atomic_fetch_add_explicit(&s->stats.in_flight, 1, memory_order_relaxed);
    return op;
}

void s3_op_add(struct s3_op *op, struct s3_call *c)
{
    struct s3 *s = op->s3;
    c->s3 = s;
    c->req = op->req;
    c->settle = s3_settle;
    /* The long copies of a directory rename could take all connections of a loop that readers use. */
    bool uploads = zc_req_is_upload(op->req) || op->req->op == ZC_OP_COPY;
    if (op->calls)
        c->net = op->calls->net;
    else
        c->net = uploads ? zc_net_for_uploads(s->net) : s->net;
    c->lane = op->calls ? op->calls->lane
              : op->req->op == ZC_OP_GET
                  ? op->req->lane
                  : atomic_fetch_add_explicit(&s->lane, 1, memory_order_relaxed);
    c->next = op->calls;
    pthread_mutex_lock(&s->lock);
    op->calls = c;
    op->req->priv[0] = op;
    pthread_mutex_unlock(&s->lock);
}

static bool op_has_response(const struct s3_op *op)
{
    for (const struct s3_call *c = op->calls; c; c = c->next) {
        if (c->http.status)
            return true;
    }
    return false;
}

void s3_op_end(struct s3_op *op, int err, const struct zc_error *why)
{
    struct s3 *s = op->s3;
    struct zc_req *req = op->req;
    if (err < 0 && why && why->code)
        req->err = *why;
    else if (err < 0 && why)
        zc_error_set(&req->err, err, "s3://%s/%.300s: %s", s->bucket, op->key, strerror(-err));
    pthread_mutex_lock(&s->lock);
    req->priv[0] = NULL;
    pthread_mutex_unlock(&s->lock);
    atomic_fetch_sub_explicit(&s->stats.in_flight, 1, memory_order_relaxed);
    /* Retryable errors are counted by the retry wrapper when it gives up. */
    if (err == -EACCES || err == -EIO || err == -EPROTO)
        zc_stat_count(&s->stats.errors, 1);
    req->result.answered_locally = !op_has_response(op);
    req->done(req, err);
    for (struct s3_call *c = op->calls; c; c = c->next)
        s3_call_free(c);
    if (op->free)
        op->free(op);
    free(op->key);
    free(op);
}
