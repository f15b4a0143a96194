/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations shared by the files of the HTTP server. */
#ifndef ZC_HTTP_INTERNAL_H
#define ZC_HTTP_INTERNAL_H

#include "base/list.h"
#include "net/server/server.h"

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <microhttpd.h>
#include <pthread.h>

#define SERVER_IDLE_S 60 /* a connection without traffic for this long is closed */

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

/* listen.c: these return a listening socket, or a negative errno with a message. `name` identifies
 * the server in messages. */
int server_listen_unix(const struct zc_server_config *cfg, struct zc_error *err);
int server_listen_tcp(const struct sockaddr *bind_to, const char *name, uint16_t *port,
                      struct zc_error *err);

/* cert.c: stores the server's certificate chain and key in the output parameters of GnuTLS's
 * certificate callback. */
void server_cert_present(struct zc_server_cert *c, gnutls_session_t session,
                         gnutls_pcert_st **chain, unsigned *n_chain, gnutls_privkey_t *key);

/* dispatch.c: the callbacks of libmicrohttpd and GnuTLS. `cls` is the server. */
void server_connection_event(void *cls, struct MHD_Connection *conn, void **context,
                             enum MHD_ConnectionNotificationCode what);
int server_certificate(gnutls_session_t session, const gnutls_datum_t *authorities, int n,
                       const gnutls_pk_algorithm_t *algorithms, int n_algorithms,
                       gnutls_pcert_st **chain, unsigned *n_chain, gnutls_privkey_t *key);
void *server_line(void *cls, const char *target, struct MHD_Connection *conn);
enum MHD_Result server_request(void *cls, struct MHD_Connection *conn, const char *url,
                               const char *method, const char *version, const char *upload,
                               size_t *upload_size, void **con_cls);
void server_completed(void *cls, struct MHD_Connection *conn, void **con_cls,
                      enum MHD_RequestTerminationCode why);
/* Registers a blocking thread, which the server's shutdown waits for. Returns false if
 * the server is shutting down or has reached its limit of blocking threads. `streaming` marks a
 * thread that serves a partly transferred request body or response; only the number of connections
 * limits such threads. */
bool server_blocking_enter(struct zc_server *s, bool streaming);
void server_blocking_leave(struct zc_server *s, bool streaming);

/* loop.c: event loop threads that share the connections and support a handover to another
 * process. */
struct server_loop;
struct server_loops;
struct server_loop_conn {
    struct zc_list link;
    struct server_loop *loop; /* NULL if the connection has a dedicated thread */
    struct MHD_Connection *conn;
    int fd;
    gnutls_session_t tls;          /* NULL without TLS */
    struct zc_list handshake_link; /* in a list of struct server_handshakes, or unlinked */
    /* Two times (zc_now_ns); both are 0 while a request is in progress. */
    int64_t idle_ns;     /* the connection has been idle since this time */
    int64_t deadline_ns; /* deadline for the headers of the next request */
};
/* Allocates `threads` loops that serve up to `connections` connections in total. Returns NULL if
 * memory is exhausted. */
struct server_loops *server_loops_new(unsigned threads, unsigned connections,
                                      const char *thread_name);
/* Saves the listening socket (after server_loops_quiesce) or loads it (before
 * server_loops_start). */
void server_loops_state(struct server_loops *a, struct zc_state *s);
/* Starts the loop threads and takes ownership of `listener`. If listener is -1, the loops use the
 * socket loaded by server_loops_state and accept no clients until server_loops_resume. `make`
 * creates the libmicrohttpd instance of one thread, or returns NULL. */
int server_loops_start(struct server_loops *a, int listener, struct MHD_Daemon *(*make)(void *arg),
                       void *arg);
int server_loops_quiesce(struct server_loops *a, int64_t until_ns);
void server_loops_disconnect(struct server_loops *a);
void server_loops_resume(struct server_loops *a);
bool server_loops_quiescing(const struct server_loops *a);
void server_loops_free(struct server_loops *a); /* NULL is allowed */
/* Wakes a loop; any thread may call it. It must follow MHD_resume_connection, because libmicrohttpd
 * cannot wake a thread that it did not create. */
void server_loop_wake(struct server_loop *l);
/* These functions track a connection and must run on its loop's thread. `s` is the time limit, in
 * seconds, for the headers of the connection's next request. */
void server_loop_add(struct server_loops *a, struct server_loop_conn *c,
                     struct MHD_Connection *conn, unsigned s);
void server_loop_idle(struct server_loop_conn *c, unsigned s);
void server_loop_remove(struct server_loop_conn *c);

/* handshake.c: keeps handshakes that wait for their clients from using the CPU. The functions run on
 * the loop's thread, outside MHD_run. */
struct server_handshakes {
    struct zc_list running, suspended; /* struct server_loop_conn */
    int events; /* readable when the client of a suspended handshake has sent data or has left */
};
int server_handshakes_init(struct server_handshakes *all); /* 0 or a negative errno */
/* Suspends the running handshakes that wait for data, and unlinks the complete ones. */
void server_handshakes_suspend(struct server_handshakes *all);
/* Resumes the handshakes whose sockets are readable. */
void server_handshakes_resume(struct server_handshakes *all);
/* Resumes all handshakes, because libmicrohttpd cannot stop with a suspended connection. */
void server_handshakes_end(struct server_handshakes *all);

#endif
