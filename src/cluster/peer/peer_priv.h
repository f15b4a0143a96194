/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations shared by the files of the peer module.
 *
 * HACKING.md has the lock order. zc_server_suspend, zc_server_resume and
 * zc_object_waits_for_peer are called under peer_stream->lock; they invoke no callbacks.
 */
#ifndef ZC_PEER_PRIV_H
#define ZC_PEER_PRIV_H

#include "base/list.h"
#include "net/server/server.h"
#include "net/client/net.h"
#include "cluster/peer/client/body.h"
#include "cluster/peer/server/checked.h"
#include "cluster/peer/placement/directory.h"
#include "cluster/peer/client/health.h"
#include "cluster/peer/client/meter.h"
#include "cluster/peer/notice/mtime_sync.h"
#include "cluster/peer/peer.h"
#include "cluster/peer/placement/placement.h"
#include "cluster/peer/server/readers.h"
#include "cluster/peer/server/referral.h"
#include "cluster/peer/server/read_ahead.h"
#include "cluster/peer/server/reply.h"
#include "cluster/peer/tls/trust.h"
#include "cluster/peer/wire.h"
#include "cluster/peer/client/writers.h"

#include <pthread.h>
#include <stdatomic.h>

struct peer_server;
struct peer_tell;

struct zc_peer {
    struct zc_peer_config cfg;
    _Atomic(struct peer_trust *) trust; /* current certificates; always NULL without TLS */
    struct zc_net *net;
    unsigned idle_connections; /* size of the connection pools of all loops together */
    struct peer_health health;
    struct peer_meter intake;     /* all data, while other nodes send bulk ranges */
    struct peer_meter from_store; /* the store's data, while it sends bulk ranges */
    struct peer_writers writers;
    struct peer_directory directory;
    struct peer_placement placement;
    struct peer_spread spread;
    struct zc_tallies tallies;    /* those that this node keeps for the cluster */
    _Atomic unsigned tally_calls; /* changes in flight to other nodes */
    struct peer_tell *tell;
    struct peer_relay *relay;
    struct peer_listings *listings;
    struct zc_change_times *changes;
    struct zc_shared_mtimes *mtimes;
    struct peer_mtime_sync mtime_sync;
    struct peer_replies replies;
    struct peer_server *server;
    uint16_t port;
    _Atomic int64_t paced_ns; /* earliest start of the next background get */
    struct zc_peer_stats stats;
};

/* Rate limiting of background transfers (--max-peer-rate). peer_pace_ns returns the time that `len`
 * bytes take at that rate. peer_pace reserves that time and returns when the transfer may start;
 * *next_ns becomes the earliest start of the next transfer. */
static inline int64_t peer_pace_ns(const struct zc_peer *p, uint64_t len)
{
    return (int64_t)((double)len / (double)p->cfg.pace * ZC_NS_PER_S);
}
static inline int64_t peer_pace(const struct zc_peer *p, _Atomic int64_t *next_ns, uint64_t len)
{
    int64_t was = atomic_load(next_ns), at;
    do
        at = ZC_MAX(was, zc_now_ns());
    while (!atomic_compare_exchange_weak(next_ns, &was, at + peer_pace_ns(p, len)));
    return at;
}

/* Returns the bytes per second that this node's link can receive, or 0 if that is unknown.
 * Downloads from the store can only raise it, because a low rate may be the store's. */
static inline uint64_t peer_intake(const struct zc_peer *p, int64_t now_ns)
{
    if (p->intake.samples < PEER_METER_REPORT_SAMPLES)
        return 0;
    uint64_t intake = peer_meter_recent(&p->intake, now_ns);
    return intake ? ZC_MAX(intake, peer_meter_recent(&p->from_store, now_ns)) : 0;
}

/* ---- client ---- */

/* share.c: wraps a source's backend so that gets try other nodes before the store. On -ENOMEM the
 * caller still owns `inner`. */
int peer_share_new(struct zc_peer *p, struct zc_backend *inner, const char *identity,
                   struct zc_backend **out);

/* ---- client: one request to one node (attempt.c) ---- */

/* All callbacks of an attempt run on the event loop on which it was started. */
struct peer_attempt;
struct peer_attempt_ops {
    /* Called when response headers that announce data have arrived. Returns false to abandon the
     * attempt. */
    bool (*headers)(struct peer_attempt *);
    /* Called with data whose checksum has been verified. Returns 0, or a negative errno to
     * abort. */
    int (*bytes)(struct peer_attempt *, const void *p, size_t n);
    /* The final callback; the attempt is freed afterwards. `err` is 0 if all announced data arrived
     * (`answer` has its length), -ENOENT for 404, -EBUSY for 409 and 503, -EXDEV for a referral,
     * -EBADMSG for an invalid response, or a network error. */
    void (*done)(struct peer_attempt *, int err);
    /* The caller cancels the attempt if its node is late. Otherwise a short silence ends it. */
    bool watches;
};

struct peer_attempt {
    struct zc_http http;
    struct zc_peer *p;
    const struct peer_attempt_ops *ops;
    void *user;
    struct zc_cluster_node node;
    struct peer_answer answer;
    struct zc_digest object;
    uint64_t off, len; /* the requested range */
    int64_t started_ns;
    int64_t first_byte_ns; /* time until the response headers arrived; 0 if they did not */
    bool bad;              /* the response was invalid or corrupt */
    bool doubts;           /* the outcome must not affect the node's health record */
    bool stopped;          /* the consumer no longer wants the data */
    bool active;           /* see peer_meter_note */
    struct zc_net_tls net_tls;
    char pinned[64];
    char *url;
    struct peer_body body; /* valid once the response headers have arrived */
    uint64_t received;     /* bytes of the body so far, including ticks */
    uint64_t intake;       /* the last one that the node reported in this response */
    uint64_t moved;        /* bytes received as of moved_ns */
    int64_t moved_ns;
};

/* Sends the data request `req`, which is copied, to the node `to`. Returns 0, or a negative errno
 * if nothing was started. */
int peer_attempt_start(struct zc_peer *p, const struct zc_cluster_node *to,
                       const struct peer_request *req, struct zc_digest object, unsigned loop,
                       const struct peer_attempt_ops *ops, void *user, struct peer_attempt **out);
/* Cancels the attempt; done() follows with -ECANCELED. Call it on the attempt's loop. */
void peer_attempt_cancel(struct peer_attempt *a);
/* Builds a node's base URL, such as "http://10.0.0.1:7947", and its TLS settings. `pinned` is the
 * buffer for the hash of the node's pinned public key. */
int peer_url(struct zc_peer *p, const struct zc_cluster_node *to, struct zc_buf *url,
             struct zc_net_tls *tls, char pinned[64]);

/* ---- notices (notice_sender.c) ---- */

/* A writer's request to notify the other nodes of up to eight changes. */
struct peer_notification {
    struct zc_list link; /* private */
    struct peer_tell *t; /* private */
    struct zc_peer_change of[8];
    unsigned n;
    bool waits;      /* delay done() until the other nodes have acknowledged or timed out */
    bool joins_next; /* start no round, because another notification follows */
    void (*done)(struct peer_notification *);
};

struct peer_tell *peer_notifier_new(struct zc_peer *p); /* NULL if memory is exhausted */
/* Call after the network has stopped; NULL is allowed. */
void peer_notifier_free(struct peer_tell *t);
/* Notifies all other nodes of the changes in `w`. The strings must stay valid until w->done(),
 * which runs on a thread of the peer network, or inside this call if that network has stopped. */
void peer_tell(struct peer_tell *t, struct peer_notification *w);

/* ---- server (server.c, stream.c) ---- */

int peer_server_new(struct zc_peer *p, struct peer_server **out, struct zc_error *err);
void peer_server_free(struct peer_server *s);

struct peer_server {
    struct zc_peer *p;
    struct zc_server *http;
    pthread_mutex_t lock; /* protects `children` and `streams` */
    struct zc_list children;
    _Atomic int64_t paced_ns; /* earliest response to the next background get */
    struct zc_list streams;   /* struct peer_stream entries whose connection is suspended */
    _Atomic unsigned filling;
    _Atomic bool stopping;
    struct peer_readers readers;
};

void peer_child_free(struct peer_server *s, struct peer_child *c);
/* Adds the headers common to all responses that carry data. */
void peer_answer_head(struct peer_server *s, struct zc_server_req *q, struct zc_object *o,
                      const struct peer_request *r, const char *state, uint64_t len);

/* Responds with a stream of data that is still being downloaded. Takes ownership of the object and
 * of `child`, which may be NULL. */
void peer_stream_answer(struct peer_server *s, struct zc_server_req *q, struct zc_object *o,
                        const struct peer_request *r, struct peer_child *child);
/* Wakes all suspended streams so that they terminate; none suspends again. Call it after setting
 * `stopping`. */
void peer_streams_end(struct peer_server *s);

#endif
