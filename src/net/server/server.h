/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An HTTP/1.1 server. It listens on a Unix socket or a TCP port, with or without TLS, and calls the
 * handler of the route that matches each request. The handler sets one response: a buffer, a range
 * of a file, or a stream. The server sends the response after the handler has returned.
 *
 * Threads: if `threads` is 0, each connection has a dedicated thread, and every handler may block.
 * Otherwise all connections share `threads` threads, and handlers may block only on local disk I/O.
 * For a route marked `blocks`, the server suspends the connection and calls the handler on a new
 * thread.
 */
#ifndef ZC_HTTP_SERVER_H
#define ZC_HTTP_SERVER_H

#include "base/base.h"
#include "base/buf.h"
#include "base/error.h"
#include <sys/socket.h>

struct zc_server;
struct zc_server_cert;
struct zc_state;

/* The maximum size of a buffered request body. */
#define ZC_SERVER_BODY_MAX (16 * ZC_MIB)

/* One request. It exists from the arrival of its headers until its response is sent or aborted. */
struct zc_server_req {
    const char *method; /* "GET" */
    const char *target; /* path and query as the client sent them, percent-encoded */
    const char *host;   /* host of an absolute-form target (a full URL), else NULL */
    const char *rest;   /* the decoded part of the path after the route's prefix */
    struct zc_buf body; /* the body of a POST; other bodies are discarded */
    void *own;          /* private data of the route's handlers; see zc_server_on_end */
    bool may_block;     /* the current handler runs on a dedicated thread */
    const struct zc_server_route *route;
    /* The remaining members are private to the server. */
    struct zc_server *s;
    bool begun, defers;
    bool opens; /* route->open was called, and libmicrohttpd has not called back since */
    /* The route's handler that the dedicated thread calls. */
    void (*blocking_handler)(void *user, struct zc_server_req *q);
    struct MHD_Connection *conn;
    struct MHD_Response *response;
    unsigned status; /* response status; before that, the routing error or 0 */
    bool answered;   /* a handler on a dedicated thread has set the response */
    void (*ended)(void *user, void *arg);
    void *ended_arg;
};

struct zc_server_route {
    const char *method; /* such as "GET"; NULL matches all methods */
    const char *path;   /* with a trailing slash, matches every path with this prefix */
    void (*answer)(void *user, struct zc_server_req *q);
    bool blocks;
    /* On a shared Unix socket, allow all users instead of only the server's user and root. */
    bool shared;
    /* Optional handler, called when the headers have arrived. If it sets a response, the server
     * reads no body and sends no "100 Continue". */
    void (*begin)(void *user, struct zc_server_req *q);
    /* If `begin` calls zc_server_defer, the server calls this handler on a dedicated thread before
     * it reads the body. If the handler sets a response, the server discards the body. */
    void (*open)(void *user, struct zc_server_req *q);
    /* Optional handler that receives the request body piece by piece, for any method, instead of
     * q->body. It returns the number of bytes consumed. If that is less than n, the server calls
     * `store` on a dedicated thread and then calls `take` again with the remaining bytes. */
    size_t (*take)(void *user, struct zc_server_req *q, const void *p, size_t n);
    void (*store)(void *user, struct zc_server_req *q);
};

struct zc_server_tls {
    /* CA certificates for client authentication, in PEM; only zc_server_new reads them. NULL if
     * `trusts` is NULL. */
    const char *ca;
    /* Returns the certificate to present on a new connection. The certificate must stay valid until
     * zc_server_free. */
    struct zc_server_cert *(*current_cert)(void *user);
    /* Returns true if the client certificate (DER) is trusted. Called once per connection, and
     * again whenever the server's own certificate has changed. If NULL, clients need no
     * certificate. */
    bool (*trusts)(void *user, const void *der, size_t n);
};

struct zc_server_config {
    const char *name; /* for messages: "the control socket" */
    /* Set either `path` (a Unix socket) or `bind` (TCP). The server creates the Unix socket with
     * mode 0600 and, if necessary, its directory with mode 0700. It replaces a stale socket left by
     * a dead process, and atomically that of the process `replaces`. */
    const char *path;
    bool shared;                     /* every user may connect to the Unix socket */
    pid_t replaces;                  /* process whose Unix socket this server may replace, or 0 */
    const struct sockaddr *bind;     /* port 0 selects any free port */
    const struct zc_server_tls *tls; /* NULL: plain HTTP */
    const struct zc_server_route *routes; /* ends with a route without a path; not copied */
    /* Sets the response for a rejected request. `status` is 403 (untrusted client certificate, or
     * the user may not use the route), 404 (unknown path), 405 (method not allowed), 413 (body too
     * large) or 503 (too many blocking requests, or the server is shutting down). */
    void (*refuse)(void *user, struct zc_server_req *q, unsigned status);
    void *user;
    unsigned threads;
    const char *thread_name; /* of the shared threads; NULL: "zc-http" */
    unsigned blocking;       /* with shared threads: limit on concurrent blocking handlers */
    unsigned connections;    /* connection limit */
    unsigned per_address;    /* approximate connection limit per client address; 0: none */
    /* With shared threads: the time limit, in seconds, for the headers of a connection's first
     * request. Later requests get one minute. With dedicated threads, the server closes a
     * connection only after a minute without traffic. */
    unsigned first_request_s;
    size_t bodies; /* limit on the total size of buffered request bodies; 0: none */
    /* With shared threads: the state that zc_server_state saved in the previous daemon, or NULL.
     * The server takes over the listening socket from it and accepts no clients until
     * zc_server_start_accepting. */
    struct zc_state *state;
};

/* Starts listening and starts the threads. Returns 0, or a negative errno such as -EADDRINUSE or
 * -EPERM with a message. */
int zc_server_new(const struct zc_server_config *cfg, struct zc_server **out, struct zc_error *err);
uint16_t zc_server_port(const struct zc_server *s);
/* Unlinks the Unix socket, so that a new server can listen at its path. Open connections continue
 * to work. */
void zc_server_unlink(struct zc_server *s);
/* Rejects new requests, waits for running handlers, closes all connections and frees the server.
 * The caller must first ensure that no stream suspends its request any more. NULL is allowed. */
void zc_server_free(struct zc_server *s);

/* ------------------------------------------------------------------ handover */

/* Quiesces a server with shared threads. Returns once all requests in progress have been answered
 * and every connection has been closed between two requests. New clients wait in the listen queue.
 * If the deadline passes first, the server resumes and the result is -EINPROGRESS. */
int zc_server_quiesce(struct zc_server *s, int64_t until_ns);
/* Makes the next zc_server_quiesce close all connections, even in the middle of a request. */
void zc_server_disconnect(struct zc_server *s);
void zc_server_start_accepting(struct zc_server *s);
/* Saves the listening socket for a handover. The server must be quiesced. */
void zc_server_state(struct zc_server *s, struct zc_state *st);

/* ------------------------------------------------------------------ responses */

/* Responds with a copy of `text`. Each request gets exactly one response; if none could be
 * allocated, the server closes the connection. */
void zc_server_text(struct zc_server_req *q, unsigned status, const char *text);
/* Responds with the n bytes at p, and frees p after sending them. `type` is the Content-Type, or
 * NULL. */
void zc_server_bytes(struct zc_server_req *q, unsigned status, const char *type, char *p, size_t n);
/* Responds with a range of a file, using sendfile(2) unless the connection is encrypted. Takes
 * ownership of the descriptor. If it returns -ENOMEM, no response is set. */
int zc_server_file(struct zc_server_req *q, unsigned status, int fd, uint64_t off, uint64_t len);
/* zc_server_stream responds with a stream. The server calls read(arg) whenever the connection can
 * accept more bytes, and free(arg) at the end. `read` stores up to max bytes and returns their
 * number, 0 after suspending the request, ZC_SERVER_END or ZC_SERVER_BREAK. `len` is the length of
 * the response, or ZC_SERVER_UNKNOWN_LENGTH if unknown. `block` is the preferred buffer size for
 * `read`. If the function returns -ENOMEM, it has called `free` and no response is set. */
#define ZC_SERVER_UNKNOWN_LENGTH UINT64_MAX
#define ZC_SERVER_END ((ssize_t)-1)   /* the response is complete */
#define ZC_SERVER_BREAK ((ssize_t)-2) /* error: the server closes the connection */
int zc_server_stream(struct zc_server_req *q, unsigned status, uint64_t len, size_t block,
                     ssize_t (*read)(void *arg, uint64_t pos, char *buf, size_t max),
                     void (*free)(void *arg), void *arg);
/* Responds with the buffer `first`, of which it takes ownership, followed by the pieces that `fill`
 * appends to an empty buffer. Requires shared threads. `fill` runs on a dedicated thread and may
 * block. It returns 1 if another piece follows, 0 after the last piece, or a negative errno to
 * close the connection. If this function returns -ENOMEM, it has called `free` and no response is
 * set. */
int zc_server_pages(struct zc_server_req *q, unsigned status, struct zc_buf *first,
                    int (*fill)(void *arg, struct zc_buf *piece), void (*free)(void *arg),
                    void *arg);
/* Responds to a HEAD request with the headers for a body of `len` bytes. */
void zc_server_head(struct zc_server_req *q, unsigned status, uint64_t len);
/* Defers the request to a dedicated thread instead of setting a response. On that thread the server
 * calls the route's `answer` again or, if `begin` deferred the request, the route's `open`. */
void zc_server_defer(struct zc_server_req *q);
/* Adds a header to the response that has been set. */
void zc_server_header(struct zc_server_req *q, const char *name, const char *value);
/* Registers ended(user, arg) to be called when the response has been sent or aborted. */
void zc_server_on_end(struct zc_server_req *q, void (*ended)(void *user, void *arg), void *arg);

/* With shared threads, a stream's read callback suspends the request while it has nothing to send.
 * Any thread may resume the request, and the server then calls the callback again. */
void zc_server_suspend(struct zc_server_req *q);
void zc_server_resume(struct zc_server_req *q);

/* Returns the connection's socket, which the server still owns. */
int zc_server_socket(struct zc_server_req *q);
/* Returns the value of a request header (the name is case-insensitive), or NULL if it is absent. */
const char *zc_server_request_header(struct zc_server_req *q, const char *name);
/* Calls fn for each request header until fn returns false. */
void zc_server_headers(struct zc_server_req *q,
                       bool (*fn)(void *arg, const char *name, size_t name_len, const char *value,
                                  size_t value_len),
                       void *arg);
/* Calls fn for each trailer of a chunked request body, which must be complete, until fn returns
 * false. */
void zc_server_trailers(struct zc_server_req *q,
                        bool (*fn)(void *arg, const char *name, size_t name_len, const char *value,
                                   size_t value_len),
                        void *arg);
/* Calls fn for each decoded query parameter until fn returns false. `value` is NULL for a parameter
 * without "=". */
void zc_server_params(struct zc_server_req *q,
                      bool (*fn)(void *arg, const char *key, size_t key_len, const char *value,
                                 size_t value_len),
                      void *arg);

/* ------------------------------------------------------------------ certificates */

/* Creates a server certificate from a certificate chain and a private key in PEM. Returns 0, or
 * -EINVAL or -ENOMEM with a message. */
int zc_server_cert_new(const char *cert, const char *key, struct zc_server_cert **out,
                       struct zc_error *err);
void zc_server_cert_free(struct zc_server_cert *c); /* NULL is allowed */

#endif
