/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the HTTP client, shared by net.c (the API), loop.c (the event loop),
 * sockets.c (its sockets), transfer.c (one request on one curl handle), connect.c (silent
 * addresses), resend.c (overtaken reads), sendfile.c (sendfile uploads) and tls_buffer.c (buffered
 * reception of TLS records).
 *
 * A loop has no locks. Other threads communicate with it only through its message queue (`posts`);
 * all its other state belongs to its thread.
 */
#ifndef ZC_NET_PRIV_H
#define ZC_NET_PRIV_H

#include "base/list.h"
#include "net/client/backlog.h"
#include "net/client/net.h"
#include "net/client/overtaking.h"
#include "net/client/system_ca.h"
#include "net/client/timers.h"

#include <curl/curl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/epoll.h>

#define NET_SWEEP_NS (100 * ZC_NS_PER_MS) /* interval between checks for timeouts */
#define NET_IDLE_MAX 128                  /* idle curl handles that a loop keeps for reuse */
#define NET_HEADERS 24                    /* request header lines that fit without an allocation */
#define NET_SILENT_ADDRESSES 64

enum net_post_kind { NET_POST_START, NET_POST_CANCEL, NET_POST_TIMER };

/* A message to an event loop, embedded in the request or timer that it concerns. */
struct net_post {
    struct net_post *next;
    enum net_post_kind kind;
};

struct net_timer_post {
    struct net_post post;
    struct net_timer timer;
};

/* A curl easy handle, preconfigured with the options common to all requests. Each loop keeps a pool
 * of these handles. */
struct net_easy {
    struct zc_list link; /* loop->idle */
    CURL *curl;
    struct zc_http_priv *p; /* the current request, or NULL */
    char err[CURL_ERROR_SIZE];
    /* The options most recently set on the handle, so that unchanged options are not set again. */
    const char *method; /* points to a literal, or "" for any other method */
    long buffer, connect_ms;
    bool verbose;
    bool direct;
    bool tls_changed;
    long names_s; /* how old a cached DNS answer may be */
};

struct zc_http_priv {
    struct net_post start, cancel;
    atomic_uint refs; /* one for the request until done() returns, one for a queued cancel */
    atomic_bool cancel_posted;
    struct net_loop *loop;
    /* Only the loop's thread uses the remaining members. */
    struct zc_http *req;   /* NULL once done() was called */
    struct zc_list link;   /* loop->active or loop->waiting */
    struct net_easy *easy; /* the curl handle while the request is active */
    int fd;                /* the socket that curl last waited on for this request, or -1 */
    bool tls_buffered;     /* OpenSSL may hold records that curl does not know of */
    bool system_ca;        /* the request trusts the cached certificate authorities */
    bool cancelled;
    bool no_system_ca;   /* the system's CA bundle could not be loaded */
    bool begun;          /* curl has started to send the request */
    bool got_dead;       /* curl has chosen a dead connection, on which nothing was sent */
    unsigned skips;      /* for connect.c: silent addresses that were given up */
    bool avoided;        /* for connect.c: an address was given up or left out */
    bool restarted;      /* for connect.c: the transfer has started again after that */
    int64_t started_ns;  /* when the request became active */
    int err;             /* reason for aborting: an error from data(), a stall or the deadline */
    int64_t progress_ns; /* time of the last progress; for a queued request, its arrival */
    int64_t excused_ns;  /* the part of the time since then that does not count as a stall */
    uint64_t slow_bytes; /* bytes received since then, too few to count as progress */
    size_t sent;         /* request body bytes sent */
    bool filled;         /* the body was padded with zeros because the file was too short */
    bool pushes;         /* sendfile.c sends the body with sendfile */
    bool headers_sent;   /* for sendfile.c: curl has sent the request headers */
    char length[40];     /* for sendfile.c: the Content-Length header line */
    uint64_t received;   /* response body bytes received */
    bool plain;          /* the response body has a known length and is not chunked */
    bool chunked;        /* the response uses chunked transfer coding */
    const char *block;   /* data that curl has received and will deliver next, in smaller pieces */
    size_t block_len;
    const char *ahead; /* the remainder of that block, which data() has already been given */
    size_t ahead_len;
    /* For resend.c. A copy holds a reference to its original. */
    struct zc_http_priv *original, *copy;
    uint64_t number; /* of a read, in the order of the starts */
    bool answered;   /* the status line has arrived */
    bool resent;     /* the request has had its one copy */
    bool spare;      /* the other transfer serves the request */
    struct curl_slist headers[NET_HEADERS];
    struct curl_slist *more; /* allocated instead if there are more than NET_HEADERS lines */
};

struct net_sock {
    bool ours;                   /* opened by net_socket_open, so curl also reports its close */
    unsigned char in_epoll;      /* events that epoll watches */
    unsigned char wanted;        /* events that curl wants */
    struct zc_http_priv *pushes; /* the socket's request, if sendfile.c sends its body */
    /* The request that last waited on the socket, until it ends. It is only compared. */
    const struct zc_http_priv *request;
    uint16_t dead_port; /* the local port, if the server has closed the idle connection; else 0 */
    int64_t opened_ns;
    uint64_t address; /* a hash of the server's address and port */
};

struct net_loop {
    struct zc_net *net;
    pthread_t thread;
    int epfd, evfd;
    int schedfd;                      /* the thread's schedstat file; -1 if unavailable */
    _Atomic(struct net_post *) posts; /* message queue, newest first; &net_sealed after shutdown */
    atomic_uint posters;              /* threads in net_loop_post */
    CURLM *multi;
    CURLSH *share;
    int64_t now_ns;
    int64_t curl_at_ns; /* when curl's timer expires; INT64_MAX: no timer */
    int64_t moved_ns;   /* time of the last progress of any request */
    int64_t sweep_ns;   /* time of the next check for stalls */
    struct net_timers timers;
    struct zc_list active, waiting, idle;
    unsigned n_active, n_idle;
    unsigned n_long;        /* active requests with a large body */
    bool batch;             /* the thread's class is SCHED_BATCH */
    struct net_sock *socks; /* indexed by descriptor */
    size_t n_socks;
    unsigned n_dead;    /* sockets with a dead_port */
    int64_t lookups_ns; /* start of the period that `lookups` counts */
    unsigned lookups;   /* DNS lookups started in that period */
    int no_socket;      /* errno if the last socket() call failed, else 0 */
};

/* An address that has not answered a TCP handshake. A race between two loops only loses an entry. */
struct net_silent_address {
    _Atomic uint64_t address; /* as in struct net_sock */
    _Atomic int64_t until_ns;
};

struct zc_net {
    unsigned n_loops;
    unsigned per_loop;  /* connection limit of each loop */
    unsigned pool_size; /* connections that each loop keeps open; at least per_loop */
    bool no_resend;
    atomic_bool closing;
    pthread_mutex_t lock;   /* covers `uploads` */
    struct zc_net *uploads; /* see zc_net_for_uploads; NULL until it is needed */
    struct net_ca_cache system_ca;
    /* Points to own_backlog, or to that of the client whose uploads this one sends. */
    struct net_backlog *backlog;
    struct net_backlog own_backlog;
    struct net_silent_address *silent; /* shared like `backlog` */
    struct net_silent_address own_silent[NET_SILENT_ADDRESSES];
    struct net_overtaking overtaking;
    struct net_loop loops[];
};

static inline int64_t net_stall_ns(const struct zc_http *req)
{
    return req->stall_ns ? req->stall_ns : 15 * ZC_NS_PER_S;
}

/* Returns the rest of an active request's connect timeout, which may be negative. */
static inline int64_t net_connect_left_ns(const struct zc_http_priv *p)
{
    int64_t timeout_ns = p->req->connect_timeout_ns ? p->req->connect_timeout_ns : 10 * ZC_NS_PER_S;
    return p->started_ns + timeout_ns - p->loop->now_ns;
}

/* Returns an active request's wait for its next progress. */
static inline struct net_wait net_wait_of(const struct zc_http_priv *p)
{
    return (struct net_wait){p->req->url, p->progress_ns, net_stall_ns(p->req)};
}

/* Notes that an active request has made progress. */
static inline void net_moved(struct zc_http_priv *p)
{
    struct net_loop *l = p->loop;
    if (p->req->silence) {
        struct net_wait wait = net_wait_of(p);
        zc_silence_note(p->req->silence, l->now_ns - wait.since_ns, wait.timeout_ns);
        net_backlog_answered(l->net->backlog, &wait, l->now_ns);
    }
    p->excused_ns = 0;
    p->progress_ns = l->moved_ns = l->now_ns;
}

/* loop.c */
int net_loop_init(struct net_loop *l, struct zc_net *net);
int net_loop_start(struct net_loop *l);
void net_loop_wake(struct net_loop *l);
/* Queues a message for the loop. Returns 0, or -ESHUTDOWN if the loop has exited and the message
 * was not queued. */
int net_loop_post(struct net_loop *l, struct net_post *post);
/* Frees the resources of a loop that was never started or whose thread has been joined. */
void net_loop_fini(struct net_loop *l);
int64_t net_loop_starved_ns(struct net_loop *l);

/* sockets.c */
/* curl callbacks that open a socket, close it, and set the events that curl waits for. */
curl_socket_t net_socket_open(void *easy, curlsocktype purpose, struct curl_sockaddr *addr);
int net_socket_close(void *loop, curl_socket_t fd);
int net_socket_wanted(CURL *curl, curl_socket_t fd, int what, void *loop, void *unused);
/* Passes a socket's epoll event on to curl. */
void net_socket_event(struct net_loop *l, const struct epoll_event *ev);
/* Returns true if the server has closed the idle connection that has this local port. */
bool net_socket_is_dead(const struct net_loop *l, int own_port);
/* Clears all references from the loop's sockets to a finished request, whose connection is idle from
 * now on. */
void net_sockets_forget(struct net_loop *l, const struct zc_http_priv *p);

/* connect.c */
/* Makes curl take the host's next address if the TCP handshake of an active request has failed, or
 * has had no answer. */
void net_connect_check(struct net_loop *l, struct zc_http_priv *p);
/* Returns true if the request is not to connect to this address, because it was silent recently. */
bool net_connect_avoids(struct zc_http_priv *p, uint64_t address);
/* Returns true if a transfer that curl has ended must be restarted, because no other address worked. */
bool net_connect_starts_again(struct zc_http_priv *p, CURLcode result);

/* resend.c */
/* Queues a copy of an active read if later reads have overtaken it. */
void net_resend_check(struct net_loop *l, struct zc_http_priv *p);
/* Notes a status line. Returns false if the response is not the one that serves the request. */
bool net_resend_answered(struct zc_http_priv *p, int status);
/* Returns the request's other transfer, or NULL if it has none any more. */
struct zc_http_priv *net_resend_rival(const struct zc_http_priv *p);

/* sendfile.c */
/* Returns true if the request's body is to be sent with sendfile. */
bool net_push_applies(const struct zc_http *req);
/* Prepares a sendfile upload before curl starts the request. Fills in p->length, which is one of
 * the request's header lines. */
void net_push_prepare(struct zc_http_priv *p);
/* Called with request header bytes that curl has sent, to detect the end of the headers. */
void net_push_head(struct zc_http_priv *p, const char *text, size_t n);
/* Returns true if curl has sent the headers and body bytes remain to be sent. */
bool net_push_is_due(const struct zc_http_priv *p);
/* Sends as much of the body as the socket accepts without blocking. */
void net_push(struct zc_http_priv *p, int fd);

/* tls_buffer.c */
/* Sizes the receive buffer of a new connection, whose SSL_CTX is `ssl_ctx`. */
void net_tls_buffer_prepare(void *ssl_ctx);
/* Turns buffering on or off for the connection on which the request is about to be sent. */
void net_tls_buffer_start(struct zc_http_priv *p);
/* Makes curl read buffered records. Returns true if there were any. Requests may then have ended
 * and records may remain, so the loop must not sleep. */
bool net_tls_buffer_drain(struct net_loop *l);

/* transfer.c */
/* Adds the request to curl. Returns 0 or -errno; after an error the caller must still call the
 * request's done(). */
int net_transfer_start(struct net_loop *l, struct zc_http_priv *p);
/* Starts a transfer again that has got no working connection. Returns false if curl refuses. */
bool net_transfer_restart(struct net_loop *l, struct zc_http_priv *p);
/* Removes the request from curl. `result` is curl's result code. Returns the error code for
 * done(). */
int net_transfer_end(struct net_loop *l, struct zc_http_priv *p, CURLcode result);
/* Removes a transfer from curl, and leaves its request as it is. */
void net_transfer_remove(struct net_loop *l, struct zc_http_priv *p, CURLcode result);
struct net_easy *net_easy_new(struct net_loop *l);
void net_easy_free(struct net_easy *e);
void net_priv_unref(struct zc_http_priv *p);

#endif
