/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Health tracking of peers: circuit breakers, response time estimates and the budget for hedged
 * requests. It reacts within milliseconds to failures that gossip needs seconds to detect.
 *
 * Circuit breaker. It opens after three late responses in a row, or after one refused or broken
 * connection. The node is then skipped for a period that doubles up to 5 s, after which one request
 * serves as a trial. For late responses the first period is only one second: a busy machine
 * occasionally stalls for half a second, which delays all its requests at once, and the fallback
 * node reads that data from the store a second time. A node that sends corrupt data is skipped for
 * a minute.
 *
 * Hedging. A request is also sent to a second node after four times the usual time to first byte
 * (mean and deviation as in RFC 6298), clamped to between 50 ms and 250 ms. The budget is one hedge
 * per fifty requests, with a burst of 8 (Dean and Barroso, "The Tail at Scale", CACM 2013). That is
 * enough to open the breaker, after which using the next node needs no budget. A delay below 50 ms
 * is counterproductive: hedged data may be read from the store twice, and an overloaded machine
 * occasionally delays any thread by 10 ms, so three such delays would exclude a healthy node. For
 * the same reason, a node whose own threads are starved of CPU does not hedge (share_turn.c).
 *
 * Slow transfers. If a node delivers less than 1 MiB/s over all its transfers to this node, and
 * sends no ticks to show that it is waiting itself, the transfer is abandoned for the next node.
 * The slow node is skipped for 5 s, doubling up to a minute. The real cause may be this node's own
 * link or highly contended data, so this is limited to a small burst and then once every five
 * seconds; a slow network must not send all nodes to the store.
 */
#ifndef ZC_PEER_HEALTH_H
#define ZC_PEER_HEALTH_H

#include "base/base.h"

#include <pthread.h>

#define PEER_HEDGE_MIN_NS (50 * ZC_NS_PER_MS)
#define PEER_HEDGE_NEW_NS (100 * ZC_NS_PER_MS) /* minimum for a node that has not responded yet */
#define PEER_HEDGE_MAX_NS (250 * ZC_NS_PER_MS)
#define PEER_STATUS_NS ZC_NS_PER_S /* a request without response headers fails after this time */
#define PEER_LATE_NS ZC_NS_PER_S   /* first exclusion period for late responses */
#define PEER_EXCLUDE_NS (5 * ZC_NS_PER_S)
#define PEER_CORRUPT_NS (60 * ZC_NS_PER_S)
#define PEER_SLOW_BYTES ((uint64_t)1 << 20) /* minimum throughput, per second */
#define PEER_SLOW_NS (5 * ZC_NS_PER_S)
#define PEER_SLOW_MAX_NS (60 * ZC_NS_PER_S)
#define PEER_SLOW_BURST 4
#define PEER_BURST 8
#define PEER_SHARE 50 /* one hedge is allowed per this many requests */

struct peer_node_health {
    unsigned late;           /* consecutive late responses */
    int64_t excluded_ns;     /* length of the last exclusion; 0 if the node is healthy */
    int64_t until_ns;        /* the node is excluded until this time */
    bool trial;              /* a trial request is in flight */
    int64_t grace_ns;        /* see peer_health_may_recover; 0 if the node is healthy */
    int64_t mean_ns, dev_ns; /* its time to first byte; 0 before the first sample */
    uint64_t bytes;          /* total bytes received from the node */
    int64_t slow_ns;         /* length of the last exclusion for low throughput */
    int64_t slow_until_ns;
    int64_t corrupt_until_ns; /* excluded until then for corrupt data, even if it recovers */
};

struct peer_health {
    pthread_mutex_t lock;
    struct peer_node_health *nodes; /* indexed by zc_cluster_node.index */
    unsigned n;
    int64_t mean_ns, dev_ns; /* time to first byte over all nodes */
    double hedges;           /* remaining budget for hedged requests */
    /* Rate limiter: earliest next exclusion for slowness, ignoring the burst. */
    int64_t slow_ns;
};

void peer_health_init(struct peer_health *h);
void peer_health_free(struct peer_health *h);

/* Returns true if a request may be sent to the node. For a node whose exclusion has expired, that
 * request is its trial. */
bool peer_health_allows(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that the node's response headers arrived after `took_ns`. */
void peer_health_responded(struct peer_health *h, unsigned node, int64_t took_ns);
/* Records that the node did not respond in time. */
void peer_health_late(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that a connection to the node was refused or broke. */
void peer_health_failed(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that n bytes were received from the node. */
void peer_health_got(struct peer_health *h, unsigned node, size_t n);
/* Returns the total number of bytes received from the node. */
uint64_t peer_health_bytes(struct peer_health *h, unsigned node);
/* Excludes a node for low throughput. Returns false if the rate limit forbids that, so the caller
 * must tolerate the slow transfer. */
bool peer_health_slow(struct peer_health *h, unsigned node, int64_t now_ns);
void peer_health_corrupt(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that the node's trial request was cancelled without a result. */
void peer_health_trial_cancelled(struct peer_health *h, unsigned node);
/* Returns the delay after which a request to this node is hedged. A node without samples gets the
 * estimate over all nodes. */
int64_t peer_health_hedge_ns(struct peer_health *h, unsigned node);
/* Adds to the hedging budget. Call it when a get of another node's data starts. */
void peer_health_earn(struct peer_health *h);
/* Returns true if the node is currently excluded. */
bool peer_health_is_excluded(struct peer_health *h, unsigned node, int64_t now_ns);
/* Returns true during a node's first exclusion for late responses, and the trial that follows it.
 * Such a node has often only stalled for a moment. */
bool peer_health_may_recover(struct peer_health *h, unsigned node, int64_t now_ns);
/* Takes one token from the hedging budget. Returns false if none is left. */
bool peer_health_hedge(struct peer_health *h);
/* Returns the number of currently excluded nodes. */
unsigned peer_health_count_excluded(struct peer_health *h, int64_t now_ns);

#endif
