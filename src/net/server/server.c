/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP server, built on libmicrohttpd.
 *
 * The library calls server_line after reading the request line. It then calls the access handler
 * several times: with the headers (server_begin), with each piece of the body (server_body), and
 * finally without data (server_answer). A response queued in the first call closes the connection
 * without reading another byte, which is the desired behavior for untrusted clients.
 *
 * Replaying a recorded TLS connection has no effect, because every handshake creates new keys.
 * GnuTLS issues no session tickets unless they are enabled, and without a ticket there is neither
 * session resumption nor early data (RFC 8446, section 8), the only data that could be replayed.
 */
#include "net/server/internal.h"

#include "base/log.h"
#include "base/state.h"
#include "base/thread.h"

#include <assert.h>
#include <errno.h>
#include <microhttpd.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#define SERVER_MEMORY (64U << 10) /* per connection; request targets can be long */
#define SERVER_STACK (256U << 10) /* stack size of a connection's thread */
#define SERVER_FILE_BLOCK (128U << 10)

struct zc_server {
    struct zc_server_config cfg;
    struct zc_server_tls tls;
    struct MHD_Daemon *mhd;     /* used if each connection has a dedicated thread */
    struct server_loops *loops; /* used with shared threads (cfg.threads > 0) */
    uint16_t port;
    char *path; /* path of the Unix socket; NULL once it is unlinked */
    dev_t dev;  /* identifies the socket file, to avoid unlinking a later server's socket */
    ino_t ino;
    _Atomic size_t bodies; /* total size of buffered request bodies */
    _Atomic bool stopping;
    pthread_mutex_t lock; /* protects the members below */
    pthread_cond_t idle;
    unsigned blocking;  /* threads that run blocking handlers */
    unsigned streaming; /* threads that serve a partly transferred body or response */
};

/* Per-connection state, which persists across requests. */
struct server_conn {
    struct server_loop_conn loop;
    struct zc_server *s;
    bool admitted;
    const struct zc_server_cert *cert; /* the server's certificate when the client was admitted */
};

/* ------------------------------------------------------------------ connections */

static struct server_conn *server_conn_of(struct MHD_Connection *conn)
{
    const union MHD_ConnectionInfo *info =
        conn ? MHD_get_connection_info(conn, MHD_CONNECTION_INFO_SOCKET_CONTEXT) : NULL;
    return info ? info->socket_context : NULL;
}

static void server_connection(void *cls, struct MHD_Connection *conn, void **context,
                              enum MHD_ConnectionNotificationCode what)
{
    struct zc_server *s = cls;
    struct server_conn *c = *context;
    if (what != MHD_CONNECTION_NOTIFY_STARTED) {
        if (c && s->loops)
            server_loop_remove(&c->loop);
        free(c);
        *context = NULL;
        return;
    }
    *context = c = calloc(1, sizeof(*c));
    if (c)
        c->s = s;
    if (c && s->loops)
        server_loop_add(s->loops, &c->loop, conn, s->cfg.first_request_s);
    if (s->loops)
        MHD_set_connection_option(conn, MHD_CONNECTION_OPTION_TIMEOUT, s->cfg.first_request_s);
}

/* GnuTLS callback that supplies the server's certificate during a handshake. */
static int server_certificate(gnutls_session_t session, const gnutls_datum_t *authorities, int n,
                              const gnutls_pk_algorithm_t *algorithms, int n_algorithms,
                              gnutls_pcert_st **chain, unsigned *n_chain, gnutls_privkey_t *key)
{
    struct server_conn *c = server_conn_of(gnutls_session_get_ptr(session));
    if (!c)
        return -1;
    server_cert_present(c->s->tls.current_cert(c->s->cfg.user), session, chain, n_chain, key);
    return 0;
}

static bool server_trusts(struct zc_server *s, struct MHD_Connection *conn)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(conn, MHD_CONNECTION_INFO_GNUTLS_SESSION);
    unsigned n = 0;
    const gnutls_datum_t *certs =
        info ? gnutls_certificate_get_peers((gnutls_session_t)info->tls_session, &n) : NULL;
    return certs && n > 0 && s->tls.trusts(s->cfg.user, certs[0].data, certs[0].size);
}

static bool server_admits(struct server_conn *c, struct MHD_Connection *conn)
{
    struct zc_server *s = c->s;
    const struct zc_server_cert *cert = s->cfg.tls ? s->tls.current_cert(s->cfg.user) : NULL;
    if (c->admitted && c->cert == cert)
        return true;
    if (s->cfg.tls && s->tls.trusts && !server_trusts(s, conn))
        return false;
    c->admitted = true;
    c->cert = cert;
    MHD_set_connection_option(conn, MHD_CONNECTION_OPTION_TIMEOUT, (unsigned)SERVER_IDLE_S);
    return true;
}

/* ------------------------------------------------------------------ requests */

static bool server_has_path(const struct zc_server_route *r, const char *url)
{
    size_t n = strlen(r->path);
    return strncmp(url, r->path, n) == 0 && (!url[n] || r->path[n - 1] == '/');
}

/* Returns true if the route accepts the method. A GET route also accepts HEAD, for which
 * libmicrohttpd omits the body. */
static bool server_has_method(const struct zc_server_route *r, const char *method)
{
    return !r->method || strcmp(method, r->method) == 0 ||
           (strcmp(method, "HEAD") == 0 && strcmp(r->method, "GET") == 0);
}

/* Adds an Allow header with the methods that the request's path accepts. A route that matches all
 * methods is listed as "GET, HEAD", because it returns 405 only for methods that write. */
static void server_allow(const struct zc_server_req *q, struct MHD_Response *response)
{
    zc_autobuf struct zc_buf b = {0}, path = {0};
    zc_buf_add(&path, q->target, strcspn(q->target, "?"));
    for (const struct zc_server_route *r = q->s->cfg.routes; r->path && !path.failed; r++)
        if (server_has_path(r, path.p))
            zc_buf_addf(&b, "%s%s", b.len ? ", " : "",
                        !r->method || strcmp(r->method, "GET") == 0 ? "GET, HEAD" : r->method);
    if (b.len)
        MHD_add_response_header(response, MHD_HTTP_HEADER_ALLOW, b.p);
}

static enum MHD_Result server_send(struct zc_server_req *q)
{
    struct MHD_Response *r = q->response;
    if (!r)
        return MHD_NO; /* no response could be allocated */
    q->response = NULL;
    if (q->s->loops &&
        server_loops_quiescing(q->s->loops)) /* close the connection for the handover */
        MHD_add_response_header(r, MHD_HTTP_HEADER_CONNECTION, "close");
    if (q->status == MHD_HTTP_METHOD_NOT_ALLOWED)
        server_allow(q, r);
    enum MHD_Result ok = MHD_queue_response(q->conn, q->status, r);
    MHD_destroy_response(r);
    return ok;
}

static enum MHD_Result server_refuse(struct zc_server_req *q, unsigned status)
{
    q->s->cfg.refuse(q->s->cfg.user, q, status);
    return server_send(q);
}

/* Finds the request's route. If there is none, sets q->status to 404 or 405. */
static void server_route(struct zc_server_req *q, const char *url, const char *method)
{
    q->status = MHD_HTTP_NOT_FOUND;
    for (const struct zc_server_route *r = q->s->cfg.routes; r->path; r++) {
        if (!server_has_path(r, url))
            continue;
        if (server_has_method(r, method)) {
            q->status = 0;
            q->route = r;
            q->rest = url + strlen(r->path);
            return;
        }
        q->status = MHD_HTTP_METHOD_NOT_ALLOWED;
    }
}

/* Returns true if the client's user may use the route. On a shared Unix socket, routes not marked
 * `shared` are restricted to root and the server's user. */
static bool server_user_allowed(const struct zc_server_req *q)
{
    const union MHD_ConnectionInfo *info;
    struct ucred peer;
    socklen_t n = sizeof(peer);
    if (!q->s->cfg.shared || !q->route || q->route->shared)
        return true;
    info = MHD_get_connection_info(q->conn, MHD_CONNECTION_INFO_CONNECTION_FD);
    return info && getsockopt(info->connect_fd, SOL_SOCKET, SO_PEERCRED, &peer, &n) == 0 &&
           (peer.uid == 0 || peer.uid == geteuid());
}

/* Returns the start of the path in a request target, which may be a full URL (RFC 9112, 3.2.2). */
static const char *server_path(const char *target)
{
    size_t n = 0;
    if (strncasecmp(target, "http://", 7) == 0)
        n = 7;
    else if (strncasecmp(target, "https://", 8) == 0)
        n = 8;
    return n ? target + n + strcspn(target + n, "/?") : target;
}

/* Splits the request target into q->target and q->host. `text` holds the n bytes of the target,
 * followed by n bytes of space for the copy of the host. */
static void server_target(struct zc_server_req *q, char *text, size_t n)
{
    char *path = text + (server_path(text) - text);
    q->target = path;
    if (path == text)
        return;
    q->host = strstr(memcpy(text + n, text, (size_t)(path - text)), "://") + 3;
    if (*path != '/') { /* "http://host?query" */
        path[-1] = '/';
        q->target = path - 1;
    }
}

/* libmicrohttpd callback for a received request line. The returned pointer becomes the request's
 * context in all later callbacks. */
static void *server_line(void *cls, const char *target, struct MHD_Connection *conn)
{
    size_t n = strlen(target) + 1;
    struct zc_server_req *q = calloc(1, sizeof(*q) + 2 * n);
    struct server_conn *c = server_conn_of(conn);
    if (c)
        c->loop.idle_ns = 0;
    if (!q)
        return NULL;
    q->s = cls;
    q->conn = conn;
    server_target(q, memcpy(q + 1, target, n), n);
    q->body.max = ZC_SERVER_BODY_MAX;
    return q;
}

/* Streaming threads do not count toward the limit on blocking handlers, so uploads that wait for
 * free space cannot starve other requests. */
bool server_blocking_enter(struct zc_server *s, bool streaming)
{
    pthread_mutex_lock(&s->lock);
    bool admitted = (streaming || s->blocking < s->cfg.blocking) && !s->stopping;
    *(streaming ? &s->streaming : &s->blocking) += admitted;
    pthread_mutex_unlock(&s->lock);
    return admitted;
}

void server_blocking_leave(struct zc_server *s, bool streaming)
{
    pthread_mutex_lock(&s->lock);
    --*(streaming ? &s->streaming : &s->blocking);
    if (s->blocking + s->streaming == 0)
        pthread_cond_broadcast(&s->idle);
    pthread_mutex_unlock(&s->lock);
}

/* The request may be freed as soon as the connection is resumed, so look up its loop first. */
void zc_server_resume(struct zc_server_req *q)
{
    const struct server_conn *c = server_conn_of(q->conn);
    struct server_loop *l = c ? c->loop.loop : NULL;
    MHD_resume_connection(q->conn);
    if (l)
        server_loop_wake(l);
}

static void *server_blocking_main(void *arg)
{
    struct zc_server_req *q = arg;
    struct zc_server *s = q->s;
    bool ends = q->blocking_handler == q->route->answer,
         stores = q->blocking_handler == q->route->store;
    q->may_block = true;
    q->blocking_handler(s->cfg.user, q);
    q->answered = ends || q->response;
    if (!ends) /* a thread that the last handler has started may still read the flag */
        q->may_block = false;
    zc_server_resume(q);
    server_blocking_leave(s, stores);
    return NULL;
}

/* Suspends the connection and runs the handler `fn` on a dedicated thread. The caller has already
 * called server_blocking_enter. When the connection resumes, libmicrohttpd repeats the callback
 * that suspended it. */
static void server_run_blocking(struct zc_server_req *q,
                                void (*fn)(void *user, struct zc_server_req *q))
{
    struct zc_server *s = q->s;
    pthread_t thread;
    q->blocking_handler = fn;
    MHD_suspend_connection(q->conn);
    if (pthread_create(&thread, NULL, server_blocking_main, q) == 0) {
        pthread_detach(thread);
        return;
    }
    bool stores = fn == q->route->store;
    s->cfg.refuse(s->cfg.user, q, MHD_HTTP_SERVICE_UNAVAILABLE);
    q->answered = true;
    zc_server_resume(q);
    server_blocking_leave(s, stores);
}

static enum MHD_Result server_answer_blocking(struct zc_server_req *q)
{
    if (!server_blocking_enter(q->s, false))
        return server_refuse(q, MHD_HTTP_SERVICE_UNAVAILABLE);
    server_run_blocking(q, q->opens ? q->route->open : q->route->answer);
    return MHD_YES;
}

static enum MHD_Result server_begin(struct zc_server_req *q, const char *url, const char *method)
{
    struct zc_server *s = q->s;
    struct server_conn *c = server_conn_of(q->conn);
    if (!c)
        return MHD_NO;
    c->loop.deadline_ns = 0;
    q->begun = true;
    q->method = method;
    q->may_block = s->cfg.threads == 0;
    if (q->host)
        url = server_path(url);
    server_route(q, *url ? url : "/", method);
    if (s->stopping)
        return server_refuse(q, MHD_HTTP_SERVICE_UNAVAILABLE);
    if (!server_admits(c, q->conn) || !server_user_allowed(q))
        return server_refuse(q, MHD_HTTP_FORBIDDEN);
    if (q->route && q->route->begin)
        q->route->begin(s->cfg.user, q);
    if (q->response || !q->defers)
        return q->response ? server_send(q) : MHD_YES;
    q->defers = false;
    q->opens = true;
    return server_answer_blocking(q);
}

/* Passes body bytes to the route's `take` handler. Returns the number of bytes not yet consumed. */
static size_t server_take(struct zc_server_req *q, const char *p, size_t n)
{
    struct zc_server *s = q->s;
    size_t left = n - q->route->take(s->cfg.user, q, p, n);
    if (left && server_blocking_enter(s, true)) {
        server_run_blocking(q, q->route->store);
    } else if (left) { /* the server is shutting down */
        s->cfg.refuse(s->cfg.user, q, MHD_HTTP_SERVICE_UNAVAILABLE);
        q->answered = true;
        left = 0;
    }
    return left;
}

/* Buffers a piece of a POST body. An oversized body is still read to its end and discarded, so that
 * the client gets an error response instead of a broken pipe. */
static void server_body(struct zc_server_req *q, const char *p, size_t n)
{
    struct zc_server *s = q->s;
    if (!q->route || strcmp(q->method, "POST") != 0 || q->body.failed)
        return;
    size_t all = atomic_fetch_add(&s->bodies, n) + n;
    if ((s->cfg.bodies && all > s->cfg.bodies) || zc_buf_add(&q->body, p, n) < 0) {
        atomic_fetch_sub(&s->bodies, n);
        q->body.failed = true;
    }
}

static enum MHD_Result server_answer(struct zc_server_req *q)
{
    if (q->answered)
        return server_send(q);
    if (!q->route)
        return server_refuse(q, q->status);
    if (q->body.failed)
        return server_refuse(q, 413); /* libmicrohttpd has renamed this status */
    if (q->route->blocks && q->s->cfg.threads)
        return server_answer_blocking(q);
    q->route->answer(q->s->cfg.user, q);
    return q->defers && !q->response ? server_answer_blocking(q) : server_send(q);
}

static enum MHD_Result server_request(void *cls, struct MHD_Connection *conn, const char *url,
                                      const char *method, const char *version, const char *upload,
                                      size_t *upload_size, void **con_cls)
{
    struct zc_server_req *q = *con_cls;
    if (!q)
        return MHD_NO; /* server_line could not allocate the request */
    if (!q->begun)
        return server_begin(q, url, method);
    /* libmicrohttpd repeats the callback that was suspended for route->open. */
    bool again = q->opens && *upload_size == 0;
    q->opens = false;
    if (again)
        return q->answered ? server_send(q) : MHD_YES;
    if (*upload_size == 0)
        return server_answer(q);
    if (!q->answered && q->route && q->route->take) {
        *upload_size = server_take(q, upload, *upload_size);
        return MHD_YES;
    }
    if (!q->answered)
        server_body(q, upload, *upload_size);
    *upload_size = 0;
    return MHD_YES;
}

static void server_completed(void *cls, struct MHD_Connection *conn, void **con_cls,
                             enum MHD_RequestTerminationCode why)
{
    struct zc_server *s = cls;
    struct zc_server_req *q = *con_cls;
    struct server_conn *c = server_conn_of(conn);
    if (c)
        server_loop_idle(&c->loop, SERVER_IDLE_S);
    if (!q)
        return;
    if (q->response)
        MHD_destroy_response(q->response);
    if (q->ended)
        q->ended(s->cfg.user, q->ended_arg);
    atomic_fetch_sub(&s->bodies, q->body.len);
    zc_buf_free(&q->body);
    free(q);
    *con_cls = NULL;
}

/* ------------------------------------------------------------------ responses */

static int server_set(struct zc_server_req *q, unsigned status, struct MHD_Response *r)
{
    assert(!q->response);
    q->status = status;
    q->response = r;
    return r ? 0 : -ENOMEM;
}

void zc_server_text(struct zc_server_req *q, unsigned status, const char *text)
{
    server_set(q, status,
               MHD_create_response_from_buffer(strlen(text), (void *)text, MHD_RESPMEM_MUST_COPY));
}

void zc_server_bytes(struct zc_server_req *q, unsigned status, const char *type, char *p, size_t n)
{
    if (server_set(q, status, MHD_create_response_from_buffer(n, p, MHD_RESPMEM_MUST_FREE)) < 0)
        free(p);
    else if (type)
        zc_server_header(q, MHD_HTTP_HEADER_CONTENT_TYPE, type);
}

_Static_assert(ZC_SERVER_END == (ssize_t)MHD_CONTENT_READER_END_OF_STREAM, "passed on as it is");
_Static_assert(ZC_SERVER_BREAK == (ssize_t)MHD_CONTENT_READER_END_WITH_ERROR, "passed on as it is");

_Static_assert(ZC_SERVER_UNKNOWN_LENGTH == MHD_SIZE_UNKNOWN, "likewise");

int zc_server_stream(struct zc_server_req *q, unsigned status, uint64_t len, size_t block,
                     ssize_t (*read)(void *arg, uint64_t pos, char *buf, size_t max),
                     void (*free)(void *arg), void *arg)
{
    int r = server_set(q, status, MHD_create_response_from_callback(len, block, read, arg, free));
    if (r < 0)
        free(arg);
    return r;
}

struct server_file {
    int fd;
    uint64_t off;
};

static ssize_t server_file_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    const struct server_file *f = arg;
    ssize_t n = pread(f->fd, buf, max, (off_t)(f->off + pos));
    return n > 0 ? n : ZC_SERVER_BREAK;
}

static void server_file_free(void *arg)
{
    struct server_file *f = arg;
    close(f->fd);
    free(f);
}

/* Returns a copy of a range of a file, or NULL. */
static char *server_file_copy(int fd, uint64_t off, size_t len)
{
    zc_autofree char *p = malloc(len);
    return p && pread(fd, p, len, (off_t)off) == (ssize_t)len ? zc_steal_ptr(&p) : NULL;
}

/* Responds with a file range over TLS, in large blocks. It cannot use sendfile(2), and
 * libmicrohttpd's own fallback would read, encrypt and send only 4 KiB at a time. */
static int server_file_tls(struct zc_server_req *q, unsigned status, int fd, uint64_t off,
                           uint64_t len)
{
    /* A single block needs no stream, whose buffer libmicrohttpd would first fill with zeros. */
    char *block = len <= SERVER_FILE_BLOCK ? server_file_copy(fd, off, len) : NULL;
    if (block) {
        close(fd);
        zc_server_bytes(q, status, NULL, block, len);
        return q->response ? 0 : -ENOMEM;
    }
    struct server_file *f = malloc(sizeof(*f));
    if (!f) {
        close(fd);
        return -ENOMEM;
    }
    *f = (struct server_file){fd, off};
    return zc_server_stream(q, status, len, (size_t)ZC_MIN(len, (uint64_t)SERVER_FILE_BLOCK),
                            server_file_read, server_file_free, f);
}

int zc_server_file(struct zc_server_req *q, unsigned status, int fd, uint64_t off, uint64_t len)
{
    if (q->s->cfg.tls && len)
        return server_file_tls(q, status, fd, off, len);
    int r = server_set(q, status, MHD_create_response_from_fd_at_offset64(len, fd, off));
    if (r < 0)
        close(fd);
    return r;
}

static ssize_t server_no_body(void *arg, uint64_t pos, char *buf, size_t max)
{
    return ZC_SERVER_BREAK;
}

void zc_server_head(struct zc_server_req *q, unsigned status, uint64_t len)
{
    server_set(q, status, MHD_create_response_from_callback(len, 1, server_no_body, NULL, NULL));
}

void zc_server_defer(struct zc_server_req *q)
{
    assert(!q->may_block);
    q->defers = true;
}

void zc_server_header(struct zc_server_req *q, const char *name, const char *value)
{
    if (q->response)
        MHD_add_response_header(q->response, name, value);
}

void zc_server_on_end(struct zc_server_req *q, void (*ended)(void *user, void *arg), void *arg)
{
    q->ended = ended;
    q->ended_arg = arg;
}

void zc_server_suspend(struct zc_server_req *q)
{
    MHD_suspend_connection(q->conn);
}

struct server_params {
    bool (*fn)(void *arg, const char *key, size_t key_len, const char *value, size_t value_len);
    void *arg;
};

static enum MHD_Result server_param(void *cls, enum MHD_ValueKind kind, const char *key,
                                    size_t key_len, const char *value, size_t value_len)
{
    const struct server_params *p = cls;
    return p->fn(p->arg, key, key_len, value, value_len) ? MHD_YES : MHD_NO;
}

int zc_server_socket(struct zc_server_req *q)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(q->conn, MHD_CONNECTION_INFO_CONNECTION_FD);
    return info ? info->connect_fd : -1;
}

const char *zc_server_request_header(struct zc_server_req *q, const char *name)
{
    if (q->host && strcasecmp(name, MHD_HTTP_HEADER_HOST) == 0)
        return q->host;
    return MHD_lookup_connection_value(q->conn, MHD_HEADER_KIND, name);
}

void zc_server_headers(struct zc_server_req *q,
                       bool (*fn)(void *arg, const char *name, size_t name_len, const char *value,
                                  size_t value_len),
                       void *arg)
{
    struct server_params p = {fn, arg};
    MHD_get_connection_values_n(q->conn, MHD_HEADER_KIND, server_param, &p);
}

void zc_server_trailers(struct zc_server_req *q,
                        bool (*fn)(void *arg, const char *name, size_t name_len, const char *value,
                                   size_t value_len),
                        void *arg)
{
    struct server_params p = {fn, arg};
    MHD_get_connection_values_n(q->conn, MHD_FOOTER_KIND, server_param, &p);
}

void zc_server_params(struct zc_server_req *q,
                      bool (*fn)(void *arg, const char *key, size_t key_len, const char *value,
                                 size_t value_len),
                      void *arg)
{
    struct server_params p = {fn, arg};
    MHD_get_connection_values_n(q->conn, MHD_GET_ARGUMENT_KIND, server_param, &p);
}

/* ------------------------------------------------------------------ startup and shutdown */

static void server_log(void *cls, const char *fmt, va_list ap)
{
    const struct zc_server *s = cls;
    char line[512];
    vsnprintf(line, sizeof(line), fmt, ap);
    line[strcspn(line, "\n")] = 0;
    zc_debug("server for %s: %s", s->cfg.name, line);
}

static int server_listen(struct zc_server *s, struct zc_error *err)
{
    struct stat st;
    if (!s->cfg.path)
        return server_listen_tcp(s->cfg.bind, s->cfg.name, &s->port, err);
    int fd = server_listen_unix(&s->cfg, err);
    if (fd < 0)
        return fd;
    s->path = lstat(s->cfg.path, &st) == 0 ? strdup(s->cfg.path) : NULL;
    if (!s->path) {
        close(fd);
        return zc_error_set(err, -ENOMEM, "no memory");
    }
    s->dev = st.st_dev;
    s->ino = st.st_ino;
    return fd;
}

/* Starts a libmicrohttpd instance and takes ownership of the listening socket `fd`, even on
 * failure. If fd is -1, loop.c runs the instance and accepts its clients. */
static struct MHD_Daemon *server_start(struct zc_server *s, int fd)
{
    const struct zc_server_config *cfg = &s->cfg;
    /* Peers, which authenticate with certificates, must use TLS 1.3. Other clients may be older and
     * may use TLS 1.2. */
    struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)server_certificate},
        {MHD_OPTION_HTTPS_PRIORITIES, 0,
         s->tls.trusts ? "NORMAL:-VERS-ALL:+VERS-TLS1.3"
                       : "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2"},
        {s->tls.trusts ? MHD_OPTION_HTTPS_MEM_TRUST : MHD_OPTION_END, 0, (void *)s->tls.ca},
        {MHD_OPTION_END, 0, NULL},
    };
    struct MHD_OptionItem threads[] = {
        {MHD_OPTION_LISTEN_SOCKET, fd, NULL},
        {MHD_OPTION_THREAD_STACK_SIZE, SERVER_STACK, NULL},
        {MHD_OPTION_END, 0, NULL},
    };
    /* When it runs on the application's threads, libmicrohttpd uses sendfile(2) only if it is told
     * that SIGPIPE is handled. */
    struct MHD_OptionItem ours[] = {
#if MHD_VERSION >= 0x00097300
        {MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, NULL},
#endif
        {MHD_OPTION_END, 0, NULL},
    };
    struct MHD_OptionItem none[] = {{MHD_OPTION_END, 0, NULL}};
    unsigned flags = MHD_USE_ITC | MHD_USE_ERROR_LOG | (cfg->tls ? MHD_USE_TLS : 0);
    if (fd < 0)
        flags |= MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME;
    else
        flags |= MHD_USE_THREAD_PER_CONNECTION | MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_POLL;
    return MHD_start_daemon(
        flags, 0, NULL, NULL, server_request, s, MHD_OPTION_EXTERNAL_LOGGER, server_log, s,
        MHD_OPTION_CONNECTION_LIMIT, cfg->connections, MHD_OPTION_PER_IP_CONNECTION_LIMIT,
        cfg->threads ? cfg->per_address / cfg->threads : cfg->per_address,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)SERVER_MEMORY, MHD_OPTION_CONNECTION_TIMEOUT,
        (unsigned)SERVER_IDLE_S, MHD_OPTION_NOTIFY_CONNECTION, server_connection, s,
        MHD_OPTION_NOTIFY_COMPLETED, server_completed, s, MHD_OPTION_URI_LOG_CALLBACK, server_line,
        s, MHD_OPTION_ARRAY, fd < 0 ? ours : threads, MHD_OPTION_ARRAY, cfg->tls ? tls : none,
        MHD_OPTION_END);
}

static struct MHD_Daemon *server_start_loop(void *s)
{
    return server_start(s, -1);
}

/* Starts listening and serves clients, either on the shared threads of loop.c or on libmicrohttpd's
 * per-connection threads. */
static int server_serve(struct zc_server *s, struct zc_error *err)
{
    const struct zc_server_config *cfg = &s->cfg;
    if (cfg->threads &&
        !(s->loops = server_loops_new(cfg->threads, cfg->connections, cfg->thread_name)))
        return zc_error_set(err, -ENOMEM, "no memory");
    int fd = cfg->state ? -1 : server_listen(s, err), r = 0;
    if (!cfg->state && fd < 0)
        return fd;
    if (cfg->state) {
        server_loops_state(s->loops, cfg->state);
        r = cfg->state->err;
    }
    if (!s->loops)
        r = (s->mhd = server_start(s, fd)) ? 0 : -EIO;
    else if (r == 0)
        r = server_loops_start(s->loops, fd, server_start_loop, s);
    return r < 0 ? zc_error_set(err, r, "cannot start the server for %s", cfg->name) : 0;
}

int zc_server_new(const struct zc_server_config *cfg, struct zc_server **out, struct zc_error *err)
{
    struct zc_server *s = calloc(1, sizeof(*s));
    if (!s)
        return zc_error_set(err, -ENOMEM, "no memory");
    s->cfg = *cfg;
    if (cfg->tls)
        s->tls = *cfg->tls;
    pthread_mutex_init(&s->lock, NULL);
    zc_cond_init(&s->idle);
    int r = server_serve(s, err);
    if (r < 0) {
        zc_server_free(s);
        return r;
    }
    *out = s;
    return 0;
}

int zc_server_quiesce(struct zc_server *s, int64_t until_ns)
{
    return server_loops_quiesce(s->loops, until_ns);
}

void zc_server_disconnect(struct zc_server *s)
{
    server_loops_disconnect(s->loops);
}

void zc_server_start_accepting(struct zc_server *s)
{
    server_loops_resume(s->loops);
}

void zc_server_state(struct zc_server *s, struct zc_state *st)
{
    server_loops_state(s->loops, st);
}

uint16_t zc_server_port(const struct zc_server *s)
{
    return s->port;
}

void zc_server_unlink(struct zc_server *s)
{
    struct stat st;
    if (s->path && lstat(s->path, &st) == 0 && st.st_dev == s->dev && st.st_ino == s->ino)
        unlink(s->path);
    free(s->path);
    s->path = NULL;
}

void zc_server_free(struct zc_server *s)
{
    if (!s)
        return;
    s->stopping = true;
    zc_server_unlink(s);
    pthread_mutex_lock(&s->lock);
    while (s->blocking + s->streaming)
        pthread_cond_wait(&s->idle, &s->lock);
    pthread_mutex_unlock(&s->lock);
    if (s->mhd)
        MHD_stop_daemon(s->mhd); /* closes the listening socket, and joins the threads */
    server_loops_free(s->loops);
    pthread_cond_destroy(&s->idle);
    pthread_mutex_destroy(&s->lock);
    free(s);
}
