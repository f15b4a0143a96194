/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The skeleton of a backend over HTTP.
 *
 * Each backend request becomes an operation (struct http_op), which makes any number of calls
 * (struct http_call). A call follows redirects, renews credentials, and checks the range of a
 * download. The backend supplies URLs, authorization, and the meaning of responses.
 *
 * The responses of one operation arrive on one network loop. http_store.lock is never held during a
 * callback.
 */
#ifndef ZC_BACKEND_HTTP_STORE_H
#define ZC_BACKEND_HTTP_STORE_H

#include "backend/aws/cred.h"
#include "backend/backend.h"
#include "backend/http/redirect.h"
#include "net/client/net.h"

struct http_call;

struct http_protocol {
    const char *response_name;    /* completes "which is not ...": "a Blob Storage response" */
    const char *endpoint_setting; /* completes "check ..." in network errors: "--endpoint-url" */
    /* Adds credentials to a request, with http_call_header or by appending to call->target. It is
     * called before each request to the origin of the store's endpoint, and for no other. Returns 0
     * or a negative errno. */
    int (*authorize)(struct http_call *);
};

/* The strings are copied. */
struct http_store_config {
    const char *endpoint;
    const char *ca_bundle; /* may be NULL */
    bool no_verify_ssl;
    const char *redirect_endpoints; /* see struct http_redirects */
};

/* The first member of the backend's struct. */
struct http_store {
    struct zc_backend be;
    struct zc_backend_stats stats;
    const struct http_protocol *protocol;
    struct zc_net *net;
    char *endpoint; /* without a trailing slash */
    char *ca_bundle, *redirect_endpoints;
    struct zc_net_tls tls;
    /* Renewable credentials, or NULL. The backend sets and loads them before its first call. */
    struct s3_creds *creds;
    atomic_uint next_lane;
    pthread_mutex_t lock; /* protects cancellation; the backend may use it for its wait lists */
};

/* Initializes a zeroed store, including the traits for reading. The backend sets be.ops and be.url.
 * Call http_store_destroy even after a failure; it also frees be.url and the credentials. */
int http_store_init(struct http_store *s, const struct http_protocol *protocol, struct zc_net *net,
                    const struct http_store_config *cfg, struct zc_error *err);
void http_store_destroy(struct http_store *s);
/* Implements zc_backend_ops.cancel. */
void http_store_cancel(struct zc_backend *be, struct zc_req *req);

/* ---- operations ---- */

/* The first member of every operation's struct. */
struct http_op {
    struct http_store *store;
    struct zc_req *req;
    struct zc_net *net; /* an upload has loops of its own, because it waits for the local disk */
    unsigned lane;      /* its network loop */
    /* The wait list (net/client/waiters.h) that has a waiter with this operation as its argument, or
     * NULL. A cancellation ends that wait. Under the store's lock, as is the list. */
    struct zc_list *waits_in;

    /* --- private --- */
    struct http_call *calls; /* under the store's lock */
    atomic_bool answered;
    void (*free)(struct http_op *);
};

/* Allocates a zeroed operation of `size` bytes. free_rest() frees its resources other than its calls,
 * must not use the store, and may be NULL. If out of memory, it ends the request and returns NULL. */
void *http_op_new(struct http_store *s, struct zc_req *req, size_t size,
                  void (*free_rest)(struct http_op *));
/* Ends the request and frees the operation, none of whose calls may be running. The message of a
 * failure is the file's URL followed by `why`, or by the text of the errno if `why` is NULL or unset. */
void http_op_end(struct http_op *op, int err, const struct zc_error *why);

/* ---- calls ---- */

/* The kind of a call selects its method, its counter, and the destination of its body. */
enum http_call_kind {
    HTTP_CALL_DOWNLOAD, /* a GET of the request's range, which is passed to req->data */
    HTTP_CALL_LIST,     /* a GET of a listing */
    HTTP_CALL_METADATA, /* a GET of a document that describes one name */
    HTTP_CALL_HEAD,
    HTTP_CALL_OTHER, /* any other GET */
    /* The remaining kinds write, and follow no redirects. */
    HTTP_CALL_PUT,
    HTTP_CALL_POST,
    HTTP_CALL_DELETE,
};

/* One HTTP request with its redirects, embedded in an operation. */
struct http_call {
    /* --- set by the operation, after http_call_init --- */
    struct zc_buf url;
    /* The body of a PUT or POST is `text`. With sends_file, it is the request's range of req->fd;
     * if `text` is not empty, it then precedes that range, and `trailer` follows. */
    struct zc_buf text, trailer;
    bool sends_file;
    bool slow; /* the store may copy data for minutes before it responds */
    /* Judges each response, including redirects: a successful download before its first byte, and
     * any other response at its end. It returns 0 to accept the response or follow the redirect, or
     * a negative errno with `message`. -EKEYREJECTED repeats the call if new credentials exist.
     * -EBUSY repeats a write after a pause, until its stall timeout turns that into -EAGAIN. */
    int (*check)(struct http_call *);
    /* Sees a download's bytes before the reader does, and may fail like check(). Optional. */
    int (*inspect)(struct http_call *, const void *p, size_t n);
    /* Ends the call, with 0 or one of the errors in backend.h. It may reuse the call. */
    void (*done)(struct http_call *, int err);

    /* --- readable in the callbacks --- */
    struct http_op *op;
    enum http_call_kind kind;
    struct zc_buf target;  /* the URL of the current request; it may contain a signature */
    struct zc_buf headers; /* its header lines, each terminated by a NUL */
    struct s3_keys *keys;  /* its credentials; NULL if there are none, or for another origin */
    struct http_redirects redirects;
    struct zc_http http;
    struct zc_buf response_headers; /* lines, each terminated by a NUL */
    struct zc_buf body;             /* NUL-terminated; only the first 64 KiB of an error */
    uint64_t received;              /* bytes passed to req->data */
    struct zc_error message;
    int64_t pause_ns; /* the delay before a retry, from Retry-After; check() may change it */

    /* --- private --- */
    struct http_call *next;
    size_t common_headers; /* the length of `headers` without credentials */
    const char **lines;
    size_t lines_capacity;
    unsigned renewals, postponements;
    int64_t started_ns;
    int stopped;   /* why the transfer was aborted: a negative errno, or 1 after the last byte */
    bool accepted; /* the download has passed its checks */
    bool active;   /* the network module owns `http`; under the store's lock */
};

static inline bool http_call_writes(const struct http_call *c)
{
    return c->kind >= HTTP_CALL_PUT;
}

/* Prepares a zeroed or finished call for a new request. It keeps the callbacks. */
void http_call_init(struct http_call *c, struct http_op *op, enum http_call_kind kind);
/* Adds a header line. One that is added before http_call_start also goes to redirect targets. */
void http_call_header(struct http_call *c, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Sends the request. done() follows, possibly before this function returns. */
void http_call_start(struct http_call *c);

/* ---- for the callbacks ---- */

/* These return the value of a header, or "". */
const char *http_request_header(const struct http_call *c, const char *name);
const char *http_response_header(const struct http_call *c, const char *name);
/* Sets the message for a response that lacks the store's evidence, and returns its errno. */
int http_response_foreign(struct http_call *c);
/* Sets the message for a request that got no complete response, and returns `err`. */
int http_response_missing(struct http_call *c, int err);

#endif
