/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Health tracking of peers. It reacts to failures that gossip needs seconds to detect, or cannot see.
 *
 * Progress. A node makes progress when it completes a response or has sent PEER_PROGRESS_BYTES, on any
 * connection. It is late if it makes none for three times as long as the store needs for the same, and
 * for eight times as long as most other nodes need. All of them are reached through the same link and
 * the same processors, so whatever delays all transfers makes no node late. The larger factor allows
 * for requests of many nodes that collide on one uplink.
 *
 * Circuit breaker. It opens when a node is late, or a connection is refused or breaks. The node is
 * then skipped for a period that doubles up to 5 s, after which one request serves as a trial. A node
 * that sends corrupt data is skipped for a minute.
 */
#ifndef ZC_PEER_HEALTH_H
#define ZC_PEER_HEALTH_H

#include "base/base.h"

#include <pthread.h>

#define PEER_PROGRESS_BYTES (256 * ZC_KIB)
#define PEER_STORE_FACTOR 3
#define PEER_NODES_FACTOR 8
#define PEER_PACE_VALID_NS (10 * ZC_NS_PER_S)
#define PEER_REPORT_NS (3 * ZC_NS_PER_S) /* a bypassed node is then asked, and reports again */
#define PEER_LATE_NS ZC_NS_PER_S         /* first exclusion period of a late node */
#define PEER_EXCLUDE_NS (5 * ZC_NS_PER_S)
#define PEER_CORRUPT_NS (60 * ZC_NS_PER_S)

/* The time that a node or the store has recently needed to make progress with a request. */
struct peer_pace {
    int64_t mean_ns;
    int64_t valid_until_ns;
};

struct peer_node_health {
    int64_t excluded_ns;  /* length of the last exclusion; 0 if the node is healthy */
    int64_t until_ns;     /* the node is excluded until this time */
    bool trial;           /* a trial request is in flight */
    int64_t grace_ns;     /* see peer_health_may_recover; 0 if the node is healthy */
    int64_t late_ns;      /* length of the last exclusion for lateness */
    int64_t probation_ns; /* until then, lateness doubles that length */
    struct peer_pace pace;
    uint64_t intake;          /* bytes per second that it can receive, by its own report */
    int64_t intake_until_ns;  /* that report is valid until then */
    uint64_t bytes;           /* total bytes received from the node */
    uint64_t responses;       /* total responses that it has completed */
    int64_t corrupt_until_ns; /* excluded until then for corrupt data, even if it recovers */
};

struct peer_health {
    pthread_mutex_t lock;
    struct peer_node_health *nodes; /* indexed by zc_cluster_node.index */
    unsigned n;
    struct peer_pace store;
    int64_t store_least_ns; /* the store's best time, which applies if `store` has expired */
};

void peer_health_init(struct peer_health *h);
void peer_health_free(struct peer_health *h);

/* Returns true if a request may be sent to the node. For a node whose exclusion has expired, that
 * request is its trial. */
bool peer_health_allows(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that the node has completed a response. */
void peer_health_responded(struct peer_health *h, unsigned node);
/* Records that the node did not respond in time. */
void peer_health_late(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that a connection to the node was refused or broke. */
void peer_health_failed(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that n bytes were received from the node. */
void peer_health_got(struct peer_health *h, unsigned node, size_t n);
/* Records the intake that the node has reported; see Zcache-Intake in wire.h. */
void peer_health_reported(struct peer_health *h, unsigned node, uint64_t intake, int64_t now_ns);
/* Returns the node's recently reported intake, or 0. */
uint64_t peer_health_intake(struct peer_health *h, unsigned node, int64_t now_ns);
/* Returns a number that grows whenever the node makes progress. */
uint64_t peer_health_progress(struct peer_health *h, unsigned node);
void peer_health_corrupt(struct peer_health *h, unsigned node, int64_t now_ns);
/* Records that the node's trial request was cancelled without a result. */
void peer_health_trial_cancelled(struct peer_health *h, unsigned node);
/* Records how long the store took to complete a get, or to send its first PEER_PROGRESS_BYTES. A
 * `background` get may have been held back, so it can only show that the store is fast. */
void peer_health_store_took(struct peer_health *h, int64_t took_ns, bool background,
                            int64_t now_ns);
/* Records the same for a node. */
void peer_health_took(struct peer_health *h, unsigned node, int64_t took_ns, int64_t now_ns);
/* Records that a node is sending, but has made no progress for `waited_ns`. If a job fills the link,
 * the first requests thereby vouch for each other before any of them completes. */
void peer_health_trickles(struct peer_health *h, unsigned node, int64_t waited_ns, int64_t now_ns);
/* Returns the time that the store needs to make progress; 0 if it has not been used. */
int64_t peer_health_store_ns(struct peer_health *h, int64_t now_ns);
/* Returns true if a node that has made no progress for `waited_ns` is late. */
bool peer_health_is_late(struct peer_health *h, unsigned node, int64_t waited_ns, int64_t now_ns);
/* Returns true if the node is currently excluded. */
bool peer_health_is_excluded(struct peer_health *h, unsigned node, int64_t now_ns);
/* Returns true during a node's first exclusion for late responses, and the trial that follows it.
 * Such a node has often only stalled for a moment. */
bool peer_health_may_recover(struct peer_health *h, unsigned node, int64_t now_ns);
/* Returns the number of currently excluded nodes. */
unsigned peer_health_count_excluded(struct peer_health *h, int64_t now_ns);

#endif
