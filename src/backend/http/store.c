/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of an HTTP store and of its operations. */
#include "backend/http/store.h"

#include "base/errtext.h"
#include "net/client/text.h"
#include "net/client/url.h"

#include <errno.h>

int http_store_init(struct http_store *s, const struct http_protocol *protocol, struct zc_net *net,
                    const struct http_store_config *cfg, struct zc_error *err)
{
    struct zc_url url;
    pthread_mutex_init(&s->lock, NULL);
    s->protocol = protocol;
    s->net = net;
    s->be.stats = &s->stats;
    s->be.traits = (struct zc_traits){.part_size = 16 * ZC_MIB,
                                      .part_size_max = 64 * ZC_MIB,
                                      .part_limit = 64,
                                      .pages_cheap = true,
                                      .networked = true};
    /* The message omits the endpoint, because a password or a query in it may be secret. */
    if (zc_url_parse(cfg->endpoint, &url) < 0 || strpbrk(cfg->endpoint, "?#"))
        return zc_error_set(err, -EINVAL,
                            "the endpoint is not a URL like https://host or http://host:port, "
                            "without a user or a query: check %s",
                            protocol->endpoint_setting);
    if (cfg->ca_bundle && access(cfg->ca_bundle, R_OK) < 0)
        return zc_error_set(err, -errno, "the CA bundle %s cannot be read: %s", cfg->ca_bundle,
                            zc_errtext(errno));
    size_t n = strlen(cfg->endpoint);
    while (cfg->endpoint[n - 1] == '/')
        n--;
    s->endpoint = strndup(cfg->endpoint, n);
    s->ca_bundle = cfg->ca_bundle ? strdup(cfg->ca_bundle) : NULL;
    s->redirect_endpoints = cfg->redirect_endpoints ? strdup(cfg->redirect_endpoints) : NULL;
    if (!s->endpoint || (cfg->ca_bundle && !s->ca_bundle) ||
        (cfg->redirect_endpoints && !s->redirect_endpoints))
        return zc_error_set(err, -ENOMEM, "out of memory");
    s->tls = (struct zc_net_tls){.ca_bundle = s->ca_bundle, .no_verify = cfg->no_verify_ssl};
    return 0;
}

void http_store_destroy(struct http_store *s)
{
    s3_creds_free(s->creds);
    free(s->endpoint);
    free(s->ca_bundle);
    free(s->redirect_endpoints);
    free(s->be.url);
    pthread_mutex_destroy(&s->lock);
}

void http_store_cancel(struct zc_backend *be, struct zc_req *req)
{
    struct http_store *s = zc_container_of(be, struct http_store, be);
    pthread_mutex_lock(&s->lock);
    struct http_op *op = req->priv[0];
    if (op && op->waits_in)
        zc_waiters_cancel(op->waits_in, op);
    for (struct http_call *c = op ? op->calls : NULL; c; c = c->next) {
        if (c->active)
            zc_net_cancel(op->net, &c->http);
        else if (s->creds)
            s3_creds_cancel(s->creds, c);
    }
    pthread_mutex_unlock(&s->lock);
}

void *http_op_new(struct http_store *s, struct zc_req *req, size_t size,
                  void (*free_rest)(struct http_op *))
{
    struct http_op *op = calloc(1, size);
    if (!op) {
        req->done(req, zc_error_set(&req->err, -ENOMEM, "%s: out of memory", s->be.url));
        return NULL;
    }
    op->store = s;
    op->req = req;
    /* The long copies of a directory rename could take all connections of a loop that readers use. */
    bool uploads = zc_req_is_upload(req) || req->op == ZC_OP_COPY;
    op->net = uploads ? zc_net_for_uploads(s->net) : s->net;
    op->lane = req->op == ZC_OP_GET ? req->lane : atomic_fetch_add(&s->next_lane, 1);
    op->free = free_rest;
    atomic_fetch_add_explicit(&s->stats.in_flight, 1, memory_order_relaxed);
    pthread_mutex_lock(&s->lock);
    req->priv[0] = op;
    pthread_mutex_unlock(&s->lock);
    return op;
}

static void op_free(struct http_op *op)
{
    for (struct http_call *c = op->calls; c; c = c->next) {
        s3_keys_unref(c->keys);
        zc_secret_free(&c->target);
        zc_secret_free(&c->headers);
        free(c->lines);
        zc_buf_free(&c->url);
        zc_buf_free(&c->text);
        zc_buf_free(&c->trailer);
        zc_buf_free(&c->body);
        zc_buf_free(&c->response_headers);
    }
    if (op->free)
        op->free(op);
    free(op);
}

void http_op_end(struct http_op *op, int err, const struct zc_error *why)
{
    struct http_store *s = op->store;
    struct zc_req *req = op->req;
    if (err < 0) {
        zc_error_set(&req->err, err, "%s%s%.300s: %s", s->be.url, req->path[0] ? "/" : "",
                     req->path, why && why->code ? why->text : zc_errtext(-err));
        zc_text_one_line(req->err.text);
    }
    pthread_mutex_lock(&s->lock);
    req->priv[0] = NULL;
    if (err < 0 && op->calls)
        req->pause_ns = 0;
    for (const struct http_call *c = op->calls; c && err < 0; c = c->next)
        req->pause_ns = ZC_MAX(req->pause_ns, c->pause_ns);
    pthread_mutex_unlock(&s->lock);
    atomic_fetch_sub_explicit(&s->stats.in_flight, 1, memory_order_relaxed);
    /* The retry wrapper counts retryable errors when it gives up. */
    if (err == -EACCES || err == -EIO || err == -EPROTO)
        zc_stat_count(&s->stats.errors, 1);
    req->result.answered_locally = !atomic_load(&op->answered);
    req->done(req, err);
    op_free(op);
}
