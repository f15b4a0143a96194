/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The common framework of backend wrappers.
 *
 * A layer is a backend that holds another backend, `inner`, and forwards a copy of each request to
 * it. The framework tracks each request until it ends, passes data and results up, and passes
 * cancellations and promotions down. A wrapper implements only the hooks in which it differs, and
 * needs to know only the operations that it treats specially.
 *
 * The hooks of one request run one at a time, except cancel(), promote() and recall(). Any thread
 * may call those once init() has returned, even before begin() or after the request has ended.
 */
#ifndef ZC_BACKEND_LAYER_H
#define ZC_BACKEND_LAYER_H

#include "backend/backend.h"

#include <pthread.h>
#include <stdatomic.h>

struct zc_net;
struct zc_layer;
struct zc_layer_req;

/* The hooks of a wrapper. Every function may be NULL, which selects the pass-through default. */
struct zc_layer_ops {
    const char *name; /* as in the table of layers in docs/design/backends.md */
    size_t size;      /* size of the wrapper's struct; its first member is a struct zc_layer */
    size_t req_size;  /* size of its per-request struct, which starts with a struct zc_layer_req */
    /* Returns true if the wrapper handles this request. Otherwise `inner` receives the caller's
     * request directly. */
    bool (*wants)(struct zc_layer *, const struct zc_req *);
    /* Initializes the per-request struct, before any other thread can see it. */
    void (*init)(struct zc_layer_req *);
    /* Starts the request. The default is zc_backend_submit(inner, &req->in). */
    void (*begin)(struct zc_layer_req *);
    /* Receives data for the inner request. The default is outer->data(outer, p, n). */
    int (*data)(struct zc_layer_req *, const void *p, size_t n);
    /* Called when the inner request has ended. The default is zc_layer_end(req, err). */
    void (*done)(struct zc_layer_req *, int err);
    /* Called before the inner request is cancelled, promoted or recalled. The corresponding flag is
     * already set. */
    void (*cancel)(struct zc_layer_req *);
    void (*promote)(struct zc_layer_req *);
    void (*recall)(struct zc_layer_req *);
    /* Frees the resources of the per-request struct, just before the struct itself. */
    void (*release)(struct zc_layer_req *);
    /* Probes the store. The default is zc_backend_probe(inner, err). */
    int (*probe)(struct zc_layer *, struct zc_error *err);
    /* Ends the requests that the wrapper has started itself, before `inner` is freed. May block. */
    void (*close)(struct zc_layer *);
    /* Frees the wrapper's resources, after its last request and timer have ended. */
    void (*free)(struct zc_layer *);
};

struct zc_layer {
    struct zc_backend be;
    struct zc_backend *inner;
    struct zc_net *net; /* runs timers; may be NULL if the wrapper needs none */
    const struct zc_layer_ops *ops;
    /* Also protects the wrapper's own state. Never held during a call into `inner` or a
     * callback. */
    pthread_mutex_t lock;
    atomic_uint refs; /* private: one for the backend, and one per request and timer */
    /* private: round-robin counter that spreads timers over the network loops */
    atomic_uint lane;
};

struct zc_layer_req {
    struct zc_layer *layer;
    struct zc_req *outer; /* the caller's request; valid until zc_layer_end */
    struct zc_req in;     /* the copy that goes to `inner`; it owns its strings */
    /* private: one until the request ends, plus zc_layer_ref */
    atomic_uint refs;
    void (*wake)(struct zc_layer_req *); /* private: set during zc_layer_wait; under the lock */
};

/* Allocates a wrapper that takes ownership of `inner`. Returns NULL if out of memory. */
void *zc_layer_new(const struct zc_layer_ops *ops, struct zc_backend *inner, struct zc_net *net);

/* Ends the caller's request with the outcome of req->in. This may free `req`. */
void zc_layer_end(struct zc_layer_req *req, int err);
/* Like zc_layer_end, but takes the outcome from another request that the wrapper has sent. */
void zc_layer_end_as(struct zc_layer_req *req, const struct zc_req *answer, int err);
/* Calls wake() after delay_ns. If the request is cancelled or recalled meanwhile, or the network
 * shuts down, the request ends with -ECANCELED instead. */
void zc_layer_wait(struct zc_layer_req *req, int64_t delay_ns, void (*wake)(struct zc_layer_req *));

/* Keeps the struct allocated until zc_layer_unref. The request itself may still end. */
void zc_layer_ref(struct zc_layer_req *req);
void zc_layer_unref(struct zc_layer_req *req);

/* Starts a timer that belongs to the wrapper instead of a request. fn receives the struct zc_layer
 * and must call zc_layer_release. Returns false if the timer could not be started. The caller may
 * hold the layer's lock. */
bool zc_layer_timer(struct zc_layer *layer, int64_t delay_ns, void (*fn)(void *, bool net_ends));
void zc_layer_release(struct zc_layer *layer);

#endif
