/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The callbacks of libmicrohttpd, which admit a connection and pass its requests to their routes.
 *
 * The library calls server_line after reading the request line. It then calls the access handler
 * several times: with the headers (server_begin), with each piece of the body (server_body), and
 * finally without data (server_answer). A response queued in the first call closes the connection
 * without reading another byte, which is the desired behavior for untrusted clients.
 */
#include "net/server/internal.h"

#include <stdatomic.h>
#include <string.h>
#include <strings.h>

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

void server_connection_event(void *cls, struct MHD_Connection *conn, void **context,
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
int server_certificate(gnutls_session_t session, const gnutls_datum_t *authorities, int n,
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
void *server_line(void *cls, const char *target, struct MHD_Connection *conn)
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

enum MHD_Result server_request(void *cls, struct MHD_Connection *conn, const char *url,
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

void server_completed(void *cls, struct MHD_Connection *conn, void **con_cls,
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
