/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP client, through which all requests to stores and peers go. It runs a few event loops;
 * each loop is a thread with one curl multi handle on epoll and its own timers.
 *
 * Threads: any thread may call zc_net_start, zc_net_cancel and zc_net_timer. All callbacks of a
 * request or timer run on its loop, one at a time. They may write to a local file, but must not
 * block on the network or on another request.
 */
#ifndef ZC_NET_H
#define ZC_NET_H

#include "base/base.h"
#include "base/buf.h"
#include "base/error.h"
#include "base/silence.h"
#include "base/thread.h"

#include <pthread.h>

struct zc_net;

struct zc_net_config {
    unsigned loops;       /* threads; 0 = one per core, at most 4 */
    unsigned connections; /* keep-alive connections of all loops together; 0 = 256 */
    unsigned idle;        /* connections that may stay open, if that is more than `connections` */
    bool no_resend;       /* ignore zc_http.read */
};

int zc_net_new(const struct zc_net_config *cfg, struct zc_net **out);
/* Returns a second client with twice the connections, for requests that wait for the local disk, so
 * that a hung disk blocks none of this client's loops. It starts at the first call, and is stopped and
 * freed with `net`. Returns `net` itself if it cannot start. */
struct zc_net *zc_net_for_uploads(struct zc_net *net);
/* Stops the client without waiting: in-flight requests fail with -ECANCELED and later requests with
 * -ESHUTDOWN. Any thread may call it. zc_net_free must still be called. */
void zc_net_stop(struct zc_net *net);
/* Returns true once the client has been stopped. Code that waits for something other than the
 * network polls this to notice a shutdown. */
bool zc_net_stopped(const struct zc_net *net);
/* Cancels in-flight requests, whose done callbacks run with -ECANCELED, joins the threads and frees
 * the client. */
void zc_net_free(struct zc_net *net);

/* TLS settings, shared by all requests to one store and freed after the last request. A connection
 * is reused only by requests with identical settings. */
struct zc_net_tls {
    const char *ca_bundle; /* PEM file with the only trusted CAs; NULL: the system's CAs */
    /* PEM texts, or NULL: CA certificates that replace ca_bundle, and a client certificate with its
     * key. They must stay valid until the request's done callback. */
    const char *ca_pem, *cert_pem, *key_pem;
    const char *pinned; /* hash of the server's public key, "sha256//BASE64"; NULL: any key */
    bool tls13;         /* require TLS 1.3 or later */
    bool no_name;       /* accept a trusted certificate for any host name */
    bool no_verify;
};

/* The kinds of reads, whose usual waits may differ on one server. */
enum zc_http_read {
    ZC_HTTP_READ_NONE,
    ZC_HTTP_READ_DATA,
    ZC_HTTP_READ_METADATA,
    ZC_HTTP_READ_LISTING,
    ZC_HTTP_READ_KINDS
};

struct zc_http {
    /* --- set by the caller before zc_net_start; strings must stay valid until done() --- */
    const char *method; /* "GET", "HEAD", ... */
    const char *url;
    const char *const *headers;   /* NULL-terminated "Name: value" lines; may be NULL */
    const struct zc_net_tls *tls; /* may be NULL */
    const void *body;             /* request body or NULL */
    size_t body_len;              /* length of the request body, in memory or in the file */
    /* Read the request body from body_fd, starting at body_off. If the file is too short, the
     * request fails with -EAGAIN. */
    bool body_in_file;
    /* If the file is too short by at most this many bytes, the body is padded with zeros, so that
     * the server can finish the request. The request still fails with -EAGAIN, but only after the
     * response, when the server has stopped working on it. */
    size_t body_fills;
    int body_fd;
    uint64_t body_off;
    /* Texts that precede and follow the file's bytes, and count in body_len: both or neither. */
    const char *body_before, *body_after;
    struct zc_progress *progress; /* of the request body (base/progress.h); may be NULL */
    uint64_t expect; /* approximate size of the response body, only for sizing buffers; 0 = small */
    int64_t connect_timeout_ns; /* 0 = 10 s */
    /* Stall timeout: the request fails if it transfers no byte for this long. While it waits for a
     * connection, a byte of any request on its loop counts as progress. Time for which the loop is
     * blocked does not count. 0 = 15 s. */
    int64_t stall_ns;
    /* If not NULL, the stall timeout restarts whenever the server answers a request that was queued
     * ahead of this one (backlog.h), and the request's waits are added to this record. */
    struct zc_silence *silence;
    /* Called before such a restart; may be NULL. Returns true if the request should time out
     * nevertheless, because another server would answer sooner. */
    bool (*leaves_queue)(struct zc_http *);
    /* Count response bytes as progress only at 1 KiB/s or more. A slower response then times out,
     * because another connection may be faster. */
    bool steady;
    /* Set for a request that may be sent twice. If later reads overtake it (overtaking.h), a copy is
     * sent, and the callbacks see only the response that arrives first. */
    enum zc_http_read read;
    void (*resent)(struct zc_http *); /* called when the copy is sent; may be NULL */
    int64_t deadline_ns; /* zc_now_ns() value by which the request must be done; 0 = none */
    bool direct;         /* ignore the proxy environment variables */
    unsigned loop;       /* index of the event loop, modulo the number of loops */

    /* Called for each response header line, without its CR LF, starting with the status line. May
     * be NULL. */
    void (*header)(struct zc_http *, const char *line, size_t n);
    /* Called with response body bytes as they arrive. Returns 0 to continue, or a negative errno,
     * which aborts the request and is passed to done(). May be NULL. */
    int (*data)(struct zc_http *, const void *p, size_t n);
    /* The final callback, called exactly once; afterwards the caller owns the request again. `err`
     * is 0 if a complete response arrived, whatever its status. Otherwise it is -ECANCELED,
     * -ETIMEDOUT, -ECONNREFUSED, -ECONNRESET (also for a truncated body), -EHOSTUNREACH (name
     * resolution failed), -EPROTO (TLS error; see `why`), -EBADMSG (not an HTTP response), -EAGAIN
     * (out of file descriptors; see `why`), -ENOMEM, or the error that data() returned. */
    void (*done)(struct zc_http *, int err);
    void *user;

    /* --- readable in the callbacks --- */
    int status;             /* HTTP status; 0 until the status line arrives */
    int64_t content_length; /* -1 if the response has no Content-Length */
    char date[32];          /* the Date header, or "" */
    char why[256];          /* curl's error message */

    /* --- private to the module --- */
    struct zc_http_priv *priv;
    struct zc_caller *caller;
};

/* Tests whether a line passed to header() is the header `name` (case-insensitive, given without the
 * colon). If so, returns true and stores the value without surrounding whitespace. */
bool zc_http_header_is(const char *line, size_t n, const char *name, const char **value,
                       size_t *len);

/* Starts a request without blocking. There are no retries, except that a GET or HEAD is resent if a
 * reused connection breaks, and as `read` allows. Returns 0, -ENOMEM, or -ESHUTDOWN during shutdown;
 * done() is not called after an error return. */
int zc_net_start(struct zc_net *net, struct zc_http *req);
/* Cancels a request. done() still runs on the loop, with -ECANCELED unless the request had already
 * completed. Must not be called after done() has run. */
void zc_net_cancel(struct zc_net *net, struct zc_http *req);

/* Runs fn(arg) on the event loop `loop` after delay_ns (0: in the loop's next iteration). If the
 * client is freed first, fn runs with cancelled = true. If zc_net_timer returns -ENOMEM or
 * -ESHUTDOWN, fn does not run. */
typedef void zc_net_fn(void *arg, bool cancelled);
int zc_net_timer(struct zc_net *net, unsigned loop, int64_t delay_ns, zc_net_fn *fn, void *arg);

/* Returns the total time that this loop's thread has been runnable but waiting for a CPU, from
 * /proc/PID/task/TID/schedstat, or 0 if the kernel does not record it. Call it only on that loop's
 * thread. */
int64_t zc_net_starved_ns(struct zc_net *net, unsigned loop);

/* ---- synchronous requests: for small responses, and never on a loop's thread ---- */

/* Context for synchronous requests, one at a time, which another thread can cancel. */
struct zc_caller {
    struct zc_net *net;
    pthread_mutex_t lock; /* a leaf lock; protects the members below */
    pthread_cond_t cond;
    bool stopped;
    struct zc_http *http; /* the in-flight request */
    struct zc_buf *body;
    int err;
};
#define ZC_CALLER(n) {.net = (n), .lock = PTHREAD_MUTEX_INITIALIZER, .cond = zc_cond_initializer()}

/* Runs a request to completion and appends the response body to `body`. It overwrites the request's
 * data() and done() callbacks. Returns the error code that done() would get, or -EMSGSIZE if the
 * buffer is full. */
int zc_caller_run(struct zc_caller *c, struct zc_http *req, struct zc_buf *body);
/* Sleeps for `ns`. Returns false if zc_caller_stop was called. */
bool zc_caller_pause(struct zc_caller *c, int64_t ns);
/* Cancels the in-flight request and waits until it has finished. Later requests fail with
 * -ECANCELED without accessing the zc_net. Any thread may call this. */
void zc_caller_stop(struct zc_caller *c);

/* Runs a synchronous request that needs no cancellation. Stores the NUL-terminated response body,
 * of at most `max` bytes, which the caller frees. */
int zc_net_wait(struct zc_net *net, struct zc_http *req, size_t max, char **body, size_t *len);

#endif
