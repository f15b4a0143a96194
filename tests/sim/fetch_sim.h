/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulation, in virtual time, of nodes that fetch data from each other and from a store.
 *
 * The real code under test is the peer client (peer/client/share*.c), health tracking (cluster/peer/client/health.c),
 * referrals (cluster/peer/server/referral.c) and ownership (cluster, ring). It is compiled with the simulator's
 * clock, timers and requests instead of the network's. The links, the store, CPU time, and the
 * parts of the server and the fetcher that track cached and in-flight data are models.
 *
 * Links: 10 Gb/s per node in each direction, with a round trip of 0.2 ms. A sender serves its
 * connections round-robin in segments of 64 KiB, with at most 8 in flight per connection; a
 * receiver processes segments in arrival order. Connections are already established.
 *
 * Store: the time to first byte is log-normal, with a median of 30 ms and a 99th percentile of 121
 * ms. Each request then gets 90 MB/s, with no limit on concurrency.
 *
 * With sim_set.link_factor, the links are slower than the store, and limit its requests.
 *
 * CPUs: each node has two receiving and two sending threads; see SIM_CPU_*.
 *
 * There is one thread and one simulation at a time; all state is in `sim`.
 */
#ifndef ZC_TESTS_FETCH_SIM_H
#define ZC_TESTS_FETCH_SIM_H

#include "cluster/peer/peer_priv.h"

#define SIM_NODES 64
#define SIM_CHUNKS 64
#define SIM_CHUNK ((uint64_t)4 << 20)
#define SIM_SEGMENT ((uint64_t)64 << 10)
#define SIM_WINDOW 8
#define SIM_HALF_RTT_NS 100000
#define SIM_SEGMENT_NS 52429 /* at 10 Gb/s */
#define SIM_SLOW_NS (500 * ZC_NS_PER_MS)
#define SIM_CPU_ASKED_NS 50000 /* to parse a request */
#define SIM_CPU_SAID_NS 30000  /* to process its response headers */
#define SIM_CPU_OUT_NS 120000  /* to read, checksum and encrypt a frame */
#define SIM_CPU_IN_NS 150000   /* to decrypt, verify and write a frame */
#define SIM_CPU_STORE_NS 40000 /* to decrypt and write a segment from the store */
#define SIM_SETTLE_NS 1000000  /* from a chunk's last byte until it is recorded */
#define SIM_STORE_SEGMENT_NS ((int64_t)(SIM_SEGMENT * 1000 / 90))

enum { SIM_IN, SIM_OUT };

struct sim_attempt;

struct sim_flow {
    struct zc_list link; /* in sim_node.turns */
    unsigned from, to;
    uint64_t queued; /* bytes waiting to be sent */
    unsigned under_way;
    bool closed;
    void (*arrived)(void *arg); /* called for each delivered segment */
    void (*acked)(void *arg);
    void *arg;
};

struct sim_chunk { /* the state of one chunk on one node */
    struct sim_node *node;
    unsigned number;
    bool in_flight, settled, reading;
    uint64_t present;
    int64_t asked_ns;
    struct zc_req req;
    struct zc_peering peering;
    char path[24];
    struct zc_list streams;      /* streams that forward the arriving data to other nodes */
    struct sim_attempt *attempt; /* the latest request to another node */
};

struct sim_node {
    unsigned number;
    bool dead, slow;
    int64_t segment_ns; /* the time of a segment on its link */
    int64_t resumes_ns; /* until then the node is paused */
    struct zc_peer peer;
    struct zc_backend store, *share;
    struct zc_list children;
    struct sim_chunk chunks[SIM_CHUNKS];
    unsigned order[SIM_CHUNKS], n_order, next;
    struct zc_list turns;
    bool sending;
    int64_t sent_ns, received_ns; /* when each direction of the link becomes free */
    int64_t cpu_ns[2][2];         /* when each thread becomes free */
};

/* A node stops once the store has sent some segments, and resumes later. */
struct sim_fault {
    unsigned node, segments;
    int64_t pause_ns; /* 0: there is no fault */
    bool resets;      /* its connections are reset, as after a kill */
};

struct sim_set { /* the parameters of one simulation */
    unsigned nodes, chunks, window;
    struct sim_fault fault;
    unsigned link_factor; /* all links are this many times slower; 0 means 1 */
    unsigned narrow;      /* 1 + the node that has a fifth of that; its reads are not timed */
    bool model; /* the chunks stand for the pieces of one large file that all nodes load */
    bool no_peers, no_referral, shuffled;
    unsigned dead, slow;
    unsigned store_ms; /* the store's median time to first byte, if it is not 30 ms */
    uint64_t seed;
};

struct sim_result {
    unsigned gets, most, reads, failed, circles;
    uint64_t referred, late, direct, asked, former;
    double p50, p99, last, total; /* ms */
    double downloads;             /* bytes from the store, relative to the data */
};

struct sim {
    struct sim_set set;
    struct sim_node nodes[SIM_NODES];
    unsigned gets[SIM_CHUNKS], n_reads, failed;
    unsigned segments; /* sent by the store */
    unsigned circles;  /* requests that would have made a node wait for itself */
    int64_t reads_ns[SIM_NODES * SIM_CHUNKS];
    int64_t last_ns; /* when the last chunk was read */
    uint64_t events;
};
extern struct sim sim;

/* ---- fetch_links.c: time, links, CPUs ---- */
int64_t sim_now(void);
void sim_after(int64_t delay_ns, zc_net_fn *fn, void *arg);
/* Like sim_after, but a paused node calls fn only when it resumes. */
void sim_on_node(struct sim_node *n, int64_t delay_ns, zc_net_fn *fn, void *arg);
void sim_run(void); /* runs until no event is left */
/* Allocates zeroed memory that lives until sim_reset. */
void *sim_alloc(size_t n);
void sim_reset(void);
uint64_t sim_random(uint64_t a, uint64_t b);
/* Sends a small message between two nodes. It waits for at most one segment at the sender, and for
 * the data queued on the receiver's link. */
void sim_message(unsigned from, unsigned to, zc_net_fn *fn, void *arg);
/* Delivers one segment from the store to a node. */
void sim_from_store(unsigned to, zc_net_fn *fn, void *arg);
struct sim_flow *sim_flow(unsigned from, unsigned to, void (*arrived)(void *arg),
                          void (*acked)(void *arg), void *arg);
void sim_send(struct sim_flow *f, uint64_t n);
/* Charges CPU time to one of a node's threads and then calls fn. The work on one thread runs in
 * sequence. */
void sim_cpu(unsigned node, int which, unsigned key, int64_t cost_ns, zc_net_fn *fn, void *arg);

/* ---- fetch_server.c: a node's chunks and its responses ---- */
struct sim_stream;
struct sim_attempt {
    struct peer_attempt a;
    struct peer_request req;
    struct sim_node *asker, *asked;
    struct sim_chunk *chunk; /* the chunk on the responding node */
    struct sim_stream *stream;
    struct sim_flow *flow;
    uint64_t arrived, got;
    bool hit, over, closed; /* closed: the responding node knows that the request has ended */
    int status, err;        /* the result of a response without data */
};
void sim_read(struct sim_node *n);
void sim_server_asked(void *arg, bool ends);
void sim_server_closed(void *arg, bool ends);
void sim_store_init(struct sim_node *n);

/* ---- fetch_attempt.c: requests ---- */
void sim_attempt_spoke(void *arg, bool ends);
void sim_attempt_tick(void *arg, bool ends);
void sim_attempt_said(void *arg, bool ends);
void sim_attempt_segment(void *arg);

#endif
