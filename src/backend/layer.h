/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What all wrappers share. A layer is a backend that holds another one, `inner`, and passes a copy
 * of each request on to it. Most of a wrapper is the same for all: it keeps a request until it has
 * ended, hands bytes and the answer up, and a cancel or a promotion down. So a wrapper defines only
 * the functions below in which it differs, and knows no operation by name unless it treats that one
 * differently.
 *
 * The functions of one request run one at a time, except cancel(), promote() and recall(): these may
 * come from any thread once init() has returned, also before begin() and after the end.
 */
#ifndef ZC_BACKEND_LAYER_H
#define ZC_BACKEND_LAYER_H

#include "backend/backend.h"

#include <pthread.h>
#include <stdatomic.h>

struct zc_net;
struct zc_layer;
struct zc_layer_req;

/* All but the sizes may be NULL: the request then passes through. */
struct zc_layer_ops {
    size_t size;     /* of the wrapper's struct, which begins with a struct zc_layer */
    size_t req_size; /* of its struct for a request, which begins with a struct zc_layer_req */
    /* Does the wrapper want this request? Otherwise `inner` gets the caller's own. */
    bool (*wants)(struct zc_layer *, const struct zc_req *);
    /* Fills in the wrapper's struct for a request. No other thread sees it yet. */
    void (*init)(struct zc_layer_req *);
    /* Starts the request. Instead of: zc_backend_submit(inner, &req->in). */
    void (*begin)(struct zc_layer_req *);
    /* Bytes have come for `in`. Instead of: outer->data(outer, p, n). */
    int (*data)(struct zc_layer_req *, const void *p, size_t n);
    /* `in` has ended. Instead of: zc_layer_end(req, err). */
    void (*done)(struct zc_layer_req *, int err);
    /* Called before `in` is cancelled, promoted or recalled; its flag is set already. */
    void (*cancel)(struct zc_layer_req *);
    void (*promote)(struct zc_layer_req *);
    void (*recall)(struct zc_layer_req *);
    /* Instead of: zc_backend_probe(inner, err). */
    int (*probe)(struct zc_layer *, struct zc_error *err);
    /* Frees what the wrapper's struct holds, after the last request and timer. */
    void (*free)(struct zc_layer *);
};

struct zc_layer {
    struct zc_backend be;
    struct zc_backend *inner;
    struct zc_net *net; /* for timers; NULL where the wrapper can do without */
    const struct zc_layer_ops *ops;
    pthread_mutex_t lock; /* the wrapper's own state, too; never held over a call into `inner` or a
                             callback */
    atomic_uint refs;     /* private: the backend's own, one for each request and timer */
    atomic_uint lane;     /* private */
};

struct zc_layer_req {
    struct zc_layer *layer;
    struct zc_req *outer;                /* the caller's request, until zc_layer_end */
    struct zc_req in;                    /* the copy; its texts outlive the caller's */
    atomic_uint refs;                    /* private: one until the end, and zc_layer_ref */
    void (*wake)(struct zc_layer_req *); /* private: after a wait; under the lock */
};

/* Allocates a wrapper around `inner`, which it owns from now on. NULL without memory. */
void *zc_layer_new(const struct zc_layer_ops *ops, struct zc_backend *inner, struct zc_net *net);

/* Ends the caller's request with the answer that is in `in`. The request may be gone afterwards. */
void zc_layer_end(struct zc_layer_req *req, int err);
/* The same with the answer of another request that the wrapper has made. */
void zc_layer_end_as(struct zc_layer_req *req, const struct zc_req *answer, int err);
/* Calls wake() after delay_ns. A cancel, a recall, or the end of the network ends the request instead,
   with -ECANCELED. */
void zc_layer_wait(struct zc_layer_req *req, int64_t delay_ns, void (*wake)(struct zc_layer_req *));

/* Keeps the struct, not the request, until zc_layer_unref. */
void zc_layer_ref(struct zc_layer_req *req);
void zc_layer_unref(struct zc_layer_req *req);

/* Starts a timer of the wrapper itself: fn gets the struct zc_layer, and ends with
   zc_layer_release. False: there is none. The lock may be held. */
bool zc_layer_timer(struct zc_layer *layer, int64_t delay_ns, void (*fn)(void *, bool net_ends));
void zc_layer_release(struct zc_layer *layer);

#endif
