/* SPDX-License-Identifier: Apache-2.0 */
/* The wrapper framework: forwards requests to the inner backend, and results to the caller. */
#include "backend/layers/layer.h"

#include "backend/layers/layers.h"
#include "base/buf.h"
#include "base/log.h"
#include "net/client/net.h"

#include <assert.h>
#include <errno.h>

static struct zc_layer *layer_of(struct zc_backend *be)
{
    return zc_container_of(be, struct zc_layer, be);
}

void zc_layer_release(struct zc_layer *layer)
{
    if (atomic_fetch_sub(&layer->refs, 1) != 1)
        return;
    if (layer->ops->free)
        layer->ops->free(layer);
    pthread_mutex_destroy(&layer->lock);
    free(layer);
}

void zc_layer_ref(struct zc_layer_req *req)
{
    atomic_fetch_add(&req->refs, 1);
}

void zc_layer_unref(struct zc_layer_req *req)
{
    struct zc_layer *layer = req->layer;
    if (atomic_fetch_sub(&req->refs, 1) != 1)
        return;
    if (layer->ops->release)
        layer->ops->release(req);
    free(req);
    zc_layer_release(layer);
}

/* ---- results and data, from the inner backend to the caller ---- */

void zc_layer_end_as(struct zc_layer_req *req, const struct zc_req *answer, int err)
{
    struct zc_req *outer = req->outer;
    outer->pause_ns = answer->pause_ns;
    outer->lost = answer->lost;
    outer->silence = answer->silence;
    outer->result.answered_locally = answer->result.answered_locally;
    if (err < 0)
        outer->err = answer->err;
    else
        outer->result = answer->result;
    pthread_mutex_lock(&req->layer->lock);
    outer->priv[req->layer->be.layer] = NULL;
    pthread_mutex_unlock(&req->layer->lock);
    outer->done(outer, err);
    zc_layer_unref(req);
}

void zc_layer_end(struct zc_layer_req *req, int err)
{
    zc_layer_end_as(req, &req->in, err);
}

static int layer_data(struct zc_req *in, const void *p, size_t n)
{
    struct zc_layer_req *req = zc_container_of(in, struct zc_layer_req, in);
    if (req->layer->ops->data)
        return req->layer->ops->data(req, p, n);
    return req->outer->data(req->outer, p, n);
}

static void layer_done(struct zc_req *in, int err)
{
    struct zc_layer_req *req = zc_container_of(in, struct zc_layer_req, in);
    if (req->layer->ops->done)
        req->layer->ops->done(req, err);
    else
        zc_layer_end(req, err);
}

/* ---- submission ---- */

static void layer_begin(struct zc_layer *layer, struct zc_layer_req *req, struct zc_req *outer)
{
    req->layer = layer;
    req->outer = outer;
    req->in.data = layer_data;
    req->in.done = layer_done;
    atomic_fetch_add(&layer->refs, 1);
    /* One reference is for this function, because another thread may end the request meanwhile. */
    atomic_store(&req->refs, 2);
    if (layer->ops->init)
        layer->ops->init(req);
    pthread_mutex_lock(&layer->lock);
    outer->priv[layer->be.layer] = req;
    /* A later cancellation, promotion or recall finds `req`; copy the flags of earlier ones. */
    atomic_store(&req->in.cancelled, atomic_load(&outer->cancelled));
    atomic_store(&req->in.promoted, atomic_load(&outer->promoted));
    atomic_store(&req->in.recalled, atomic_load(&outer->recalled));
    pthread_mutex_unlock(&layer->lock);
    if (layer->ops->begin)
        layer->ops->begin(req);
    else
        zc_backend_submit(layer->inner, &req->in);
    zc_layer_unref(req);
}

static void layer_submit(struct zc_backend *be, struct zc_req *outer)
{
    struct zc_layer *layer = layer_of(be);
    if (layer->ops->wants && !layer->ops->wants(layer, outer)) {
        zc_backend_submit(layer->inner, outer);
        return;
    }
    struct zc_layer_req *req =
        zc_req_copy(outer, layer->ops->req_size, offsetof(struct zc_layer_req, in));
    if (req)
        layer_begin(layer, req, outer);
    else
        outer->done(outer, zc_error_set(&outer->err, -ENOMEM, "%s: out of memory", be->url));
}

/* ---- waiting ---- */

static bool layer_is_withdrawn(const struct zc_layer_req *req)
{
    return atomic_load(&req->in.cancelled) || atomic_load(&req->in.recalled);
}

static void layer_wake(void *arg, bool net_ends)
{
    struct zc_layer_req *req = arg;
    pthread_mutex_lock(&req->layer->lock);
    void (*wake)(struct zc_layer_req *) = zc_steal_ptr(&req->wake);
    pthread_mutex_unlock(&req->layer->lock);
    if (wake && (net_ends || layer_is_withdrawn(req)))
        zc_layer_end(req, zc_error_set(&req->in.err, -ECANCELED, "cancelled"));
    else if (wake)
        wake(req);
    zc_layer_unref(req);
}

void zc_layer_wait(struct zc_layer_req *req, int64_t delay_ns, void (*wake)(struct zc_layer_req *))
{
    struct zc_layer *layer = req->layer;
    pthread_mutex_lock(&layer->lock);
    req->wake = wake;
    /* for the timer: a cancellation may end the request once the lock is released */
    zc_layer_ref(req);
    bool withdrawn = layer_is_withdrawn(req);
    pthread_mutex_unlock(&layer->lock);
    unsigned lane = atomic_fetch_add_explicit(&layer->lane, 1, memory_order_relaxed);
    if (zc_net_timer(layer->net, lane, withdrawn ? 0 : delay_ns, layer_wake, req) < 0)
        layer_wake(req, true);
}

bool zc_layer_timer(struct zc_layer *layer, int64_t delay_ns, void (*fn)(void *, bool net_ends))
{
    atomic_fetch_add(&layer->refs, 1);
    bool set = zc_net_timer(layer->net, 0, delay_ns, fn, layer) == 0;
    if (!set)
        atomic_fetch_sub(&layer->refs, 1); /* never the last reference: the caller holds one */
    return set;
}

/* ---- cancel, promote and recall ---- */

enum layer_event { LAYER_CANCEL, LAYER_PROMOTE, LAYER_RECALL };

static void layer_forward(struct zc_backend *inner, struct zc_req *req, enum layer_event event)
{
    switch (event) {
    case LAYER_CANCEL:
        zc_backend_cancel(inner, req);
        break;
    case LAYER_PROMOTE:
        zc_backend_promote(inner, req);
        break;
    case LAYER_RECALL:
        zc_backend_recall(inner, req);
        break;
    }
}

static void layer_set_flag(struct zc_req *req, enum layer_event event)
{
    switch (event) {
    case LAYER_CANCEL:
        atomic_store(&req->cancelled, true);
        break;
    case LAYER_PROMOTE:
        atomic_store(&req->promoted, true);
        break;
    case LAYER_RECALL:
        atomic_store(&req->recalled, true);
        break;
    }
}

/* Finds this layer's state for a request, sets the flag for the event, and returns the state with a
 * new reference. Returns NULL if this layer does not track the request. *waits is set if the event
 * must interrupt zc_layer_wait. */
static struct zc_layer_req *layer_find(struct zc_layer *layer, struct zc_req *outer,
                                       enum layer_event event, bool *waits)
{
    pthread_mutex_lock(&layer->lock);
    struct zc_layer_req *req = outer->priv[layer->be.layer];
    if (req) {
        zc_layer_ref(req);
        layer_set_flag(&req->in, event);
        *waits = req->wake && event != LAYER_PROMOTE;
    }
    pthread_mutex_unlock(&layer->lock);
    return req;
}

static void layer_dispatch(struct zc_layer *layer, struct zc_req *outer, enum layer_event event,
                           void (*hook)(struct zc_layer_req *))
{
    bool waits;
    struct zc_layer_req *req = layer_find(layer, outer, event, &waits);
    if (!req) { /* the caller's request may have been passed down without a copy */
        layer_forward(layer->inner, outer, event);
        return;
    }
    if (hook)
        hook(req);
    layer_forward(layer->inner, &req->in, event);
    if (!waits || zc_net_timer(layer->net, 0, 0, layer_wake, req) < 0)
        zc_layer_unref(req);
}

static void layer_cancel(struct zc_backend *be, struct zc_req *outer)
{
    struct zc_layer *layer = layer_of(be);
    layer_dispatch(layer, outer, LAYER_CANCEL, layer->ops->cancel);
}

static void layer_promote(struct zc_backend *be, struct zc_req *outer)
{
    struct zc_layer *layer = layer_of(be);
    layer_dispatch(layer, outer, LAYER_PROMOTE, layer->ops->promote);
}

static void layer_recall(struct zc_backend *be, struct zc_req *outer)
{
    struct zc_layer *layer = layer_of(be);
    layer_dispatch(layer, outer, LAYER_RECALL, layer->ops->recall);
}

/* ---- probe, creation and destruction ---- */

static int layer_probe(struct zc_backend *be, struct zc_error *err)
{
    struct zc_layer *layer = layer_of(be);
    int r = layer->ops->probe ? layer->ops->probe(layer, err) : zc_backend_probe(layer->inner, err);
    be->traits = layer->inner->traits;
    return r;
}

static int layer_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind,
                         struct zc_error *err)
{
    return zc_backend_name_ok(layer_of(be)->inner, path, kind, err);
}

static uint64_t layer_local_principal(struct zc_backend *be)
{
    return zc_backend_local_principal(layer_of(be)->inner);
}

static uint64_t layer_principal(struct zc_backend *be)
{
    return zc_backend_principal(layer_of(be)->inner);
}

static bool layer_accept_page(struct zc_backend *be, const struct zc_result *page)
{
    return zc_backend_accept_page(layer_of(be)->inner, page);
}

static void layer_free(struct zc_backend *be)
{
    struct zc_layer *layer = layer_of(be);
    if (layer->ops->close)
        layer->ops->close(layer);
    zc_backend_free(layer->inner);
    zc_layer_release(layer);
}

static const struct zc_backend_ops layer_backend = {
    .probe = layer_probe,
    .name_ok = layer_name_ok,
    .principal = layer_principal,
    .local_principal = layer_local_principal,
    .accept_page = layer_accept_page,
    .submit = layer_submit,
    .cancel = layer_cancel,
    .promote = layer_promote,
    .recall = layer_recall,
    .free = layer_free,
};

void *zc_layer_new(const struct zc_layer_ops *ops, struct zc_backend *inner, struct zc_net *net)
{
    assert(inner->layer + 1 < ZC_LAYERS);
    struct zc_layer *layer = calloc(1, ops->size);
    if (!layer)
        return NULL;
    layer->be = *inner;
    layer->be.ops = &layer_backend;
    layer->be.layer = inner->layer + 1;
    layer->inner = inner;
    layer->net = net;
    layer->ops = ops;
    pthread_mutex_init(&layer->lock, NULL);
    atomic_store_explicit(&layer->refs, 1, memory_order_relaxed);
    return layer;
}

void zc_layers_log(struct zc_backend *be)
{
    zc_autobuf struct zc_buf names = {0};
    for (; be->ops == &layer_backend; be = layer_of(be)->inner) {
        if (zc_buf_addf(&names, " %s", layer_of(be)->ops->name) < 0)
            return;
    }
    if (names.len)
        zc_debug("%s has the layers%s", be->url, names.p);
}
