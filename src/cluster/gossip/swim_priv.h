/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the SWIM core, shared by:
 *
 *   swim.c         creation, timers, the public API
 *   swim_node.c    node descriptions and the member table
 *   swim_state.c   state transitions (alive, suspect, dead), suspicion and refutation
 *   swim_claim.c   verification of claims with the node concerned
 *   swim_probe.c   direct and indirect probes, acks, local health
 *   swim_rumour.c  the queue of rumors to gossip, and packet assembly
 *   swim_packet.c  handling of received packets
 *   swim_stream.c  full state exchanges (push/pull) and joining
 *
 * Each member has a stable slot, so rumors, claims and probes refer to members by slot number. Node
 * descriptions are reference-counted and immutable.
 */
#ifndef ZC_MEMBER_SWIM_PRIV_H
#define ZC_MEMBER_SWIM_PRIV_H

#include "base/list.h"
#include "cluster/gossip/swim.h"

#define NONE UINT32_MAX
#define NEVER INT64_MAX

/* With these settings, all nodes learn of a dead node within 2.7 s (5 nodes) or 3.8 s (50
 * nodes). */
#define PROBE_INTERVAL (500 * ZC_NS_PER_MS)  /* one member is probed per interval */
#define PROBE_TIMEOUT (200 * ZC_NS_PER_MS)   /* wait for an ack before indirect probes */
#define GOSSIP_INTERVAL (200 * ZC_NS_PER_MS) /* between gossip rounds, while rumors exist */
#define SYNC_INTERVAL (15 * ZC_NS_PER_S)     /* minimum time between full state exchanges */
#define REJOIN_INTERVAL (30 * ZC_NS_PER_S)   /* between retries of seeds that are not members */
#define DEAD_TIME (30 * ZC_NS_PER_S)         /* dead members are kept and gossiped to this long */
#define SUSPICION_MULT 3  /* suspicion timeout in probe intervals, times max(1, log10 N) */
#define SUSPICION_ALONE 6 /* factor for that timeout while no other node confirms the suspicion */
#define HEALTH_WORST 7    /* maximum of Lifeguard's health score */
#define RETRANSMIT_MULT 4 /* transmissions of a rumor, times ceil(log10(N + 1)) */
#define RETRANSMIT_MIN 8  /* minimum number of transmissions of a rumor */

#define PROBE_HISTORY 16 /* recent probes whose acks are timed */

#define INCARNATION_MAX ((uint32_t)1 << 31)
#define INCARNATION_JUMP ((uint32_t)1 << 20)
#define CLAIM_ASKS 4                /* pings sent to verify one claim */
#define TIERS (5 * RETRANSMIT_MULT) /* rumor queues; enough for fewer than 10^5 members */
#define STREAMS_MAX 16
#define NAME_BASE_MAX 200
#define NONCE_DIGITS 12

struct node {
    struct zc_swim_node pub; /* its name and meta are stored right after this struct */
    uint64_t hash;           /* hash of the name */
    uint32_t refs;
};

/* How this node gossips about a member that it has just learned of. */
enum tell : uint8_t {
    TELL, /* normally, as new information */
    /* With lower priority and half as often: it came from a state exchange, so other nodes probably
     * know it. */
    TELL_LATE,
    TELL_NOT, /* not at all: the nodes that reported it have already gossiped it */
};

struct member {
    struct node *node;           /* NULL: the slot is free */
    struct rumour *rumour;       /* queued gossip about this member, or NULL */
    struct suspicion *suspicion; /* set while the member is suspect */
    struct claim *claim;         /* claim being verified with this member, or NULL */
    int64_t since;
    uint32_t incarnation;
    uint32_t next; /* next slot in the hash bucket, or in the free list */
    enum zc_swim_state state;
    enum tell tell;  /* while pending: applied once it has responded */
    bool last_asked; /* a dead member has been given its last chance to refute */
};

/* A timer that calls `fire` at the time `at`. It is embedded in the struct that it belongs to. */
struct timer {
    void (*fire)(struct zc_swim *s, struct timer *t);
    int64_t at;
    uint32_t place; /* 1-based position in the heap; 0 if not armed */
};

/* A queued rumor: a member's current state, to be gossiped to other nodes. */
struct rumour {
    struct zc_list link; /* in the tier for its transmission count, `sent` */
    uint32_t member, sent;
};

struct suspicion {
    struct timer timer;
    struct node *accuser; /* the most recent accuser that was counted */
    int64_t start, least; /* `least` is the timeout once the suspicion is confirmed */
    uint32_t member;
    bool confirmed; /* by a second accuser, or the cluster is too small to have one */
};

/* An unverified claim about a member's state. */
struct claim {
    struct zc_list link; /* in `asking` if active, else in `waiting` */
    struct timer timer;
    struct node *node; /* for an ALIVE claim: the claimed description */
    uint32_t member, incarnation;
    uint32_t seqs[CLAIM_ASKS]; /* sequence numbers of its pings; 0 once acknowledged */
    enum zc_swim_state state;  /* the claimed state, never SUSPECT; PENDING claims that it exists */
    uint8_t asked, acks;
    bool active;
};

/* The direct probe that this node runs in the current interval. */
struct probe {
    struct timer timer;
    int64_t end;
    uint32_t seq;                 /* 0 if no probe is in progress */
    uint32_t member, incarnation; /* the target, and its incarnation when the probe began */
    uint8_t nacks_wanted, nacks;
    bool asked_others, tcp_ok;
};

/* The timing of a recent probe. Its ack counts here even if it came too late for the probe. */
struct probe_timing {
    int64_t sent;
    int64_t round_trip; /* 0 until the ack arrives */
    uint32_t seq, member;
};

/* A seed address, and the slot of the member that had this address at the last lookup. */
struct seed {
    struct zc_swim_addr addr;
    uint32_t slot;
};

enum stream_kind { STREAM_FREE, STREAM_JOIN, STREAM_SYNC, STREAM_PING };

struct stream {
    uint32_t id;
    uint8_t kind;
};

struct zc_swim {
    struct zc_swim_addr addr;
    struct zc_swim_ops ops;
    void *arg;
    int64_t now;
    char base[NAME_BASE_MAX + 1];

    /* members */
    struct member *members;
    uint32_t slots, slots_cap, free_slot;
    uint32_t *names; /* hash table by name, with slots_cap buckets: a slot or NONE */
    uint32_t n_known, n_alive, n_suspect, n_dead, n_pending; /* n_known excludes pending */
    uint32_t self;

    /* probing */
    uint32_t *order; /* member slots in random probe order */
    uint32_t order_n, order_cap, order_at;
    struct probe probe;
    struct probe_timing timings[PROBE_HISTORY]; /* the newest first */
    struct zc_list relays;                      /* indirect probes run for other nodes */
    unsigned n_relays;
    unsigned health;

    /* Rumors, in one queue (tier) per transmission count. */
    struct zc_list tiers[TIERS];
    uint32_t n_rumours;
    uint32_t lens_n;
    uint16_t lens[ZC_WIRE_PARTS_MAX];
    struct zc_buf parts, out;

    /* claims */
    struct zc_list asking, waiting;
    uint32_t n_asking, n_claims;

    /* timers */
    struct timer **timers; /* a 1-based heap */
    uint32_t timers_n, timers_cap;
    int64_t next_probe, next_gossip, gossip_phase, next_sync, next_rejoin, next_extra, next_reap;
    uint32_t changes;    /* membership changes since next_extra was set */
    uint32_t repaired;   /* differences that state exchanges repaired since then */
    unsigned extra_done; /* extra exchanges since the churn ended */
    bool extra_due;      /* run an exchange at next_extra unconditionally */
    int64_t extra_gap;   /* interval between exchanges during churn */
    int64_t extra_from;  /* earliest time for the next such exchange */
    enum tell tell;      /* how to gossip unknown members in the current input */
    bool merging;        /* the current input is another node's full state */
    size_t state_size;   /* size of the last full state that this node sent */

    /* streams and seeds */
    struct stream streams[STREAMS_MAX];
    uint32_t stream_id;
    struct seed *seeds; /* shuffled */
    size_t seeds_n, seeds_tried;
    unsigned joins_wanted;
    bool connected;

    bool leaving, retired;
    int64_t leave_by;
    int64_t renamed_at;
    struct zc_swim_stats stats;
};

/* ---- swim.c ---- */
uint64_t swim_random(struct zc_swim *s);
/* Updates the core's current time. */
void swim_advance(struct zc_swim *s, int64_t now);
uint32_t swim_random_below(struct zc_swim *s, uint32_t n);
/* Returns a non-zero sequence number. It is random, so that an old ack, even from before a restart,
 * matches nothing. */
uint32_t swim_seq(struct zc_swim *s);
/* Arms or re-arms the timer. If memory is exhausted, the timer does not fire. */
void timer_set(struct zc_swim *s, struct timer *t, int64_t at);
void timer_stop(struct zc_swim *s, struct timer *t);
void swim_event(struct zc_swim *s, enum zc_swim_event_kind kind, uint32_t member);
/* Gives this node a new name, because its old name has become unusable. */
void swim_rename(struct zc_swim *s);

static inline struct node *swim_self(const struct zc_swim *s)
{
    return s->members[s->self].node;
}

/* Returns true if the slot holds a member that is alive or suspect. */
static inline bool member_is_there(const struct member *x)
{
    return x->node && (x->state == ZC_SWIM_ALIVE || x->state == ZC_SWIM_SUSPECT);
}

/* ---- swim_node.c ---- */
/* Creates a node description, with one reference, from a message. Returns NULL if it is invalid or
 * memory is exhausted. */
struct node *node_from_wire(struct zc_swim *s, const struct zc_wire_msg *a);
/* Returns a copy of n with one reference, or NULL if memory is exhausted. */
struct node *node_new(const struct zc_swim_node *n);
struct node *node_ref(struct node *n);
void node_unref(struct node *n);
/* Builds a message of the given type about node n, with this node as the sender. */
struct zc_wire_msg node_message(const struct zc_swim *s, enum zc_wire_type type,
                                const struct node *n);
/* Builds the message that announces `state` for node n. */
struct zc_wire_msg node_state(const struct zc_swim *s, const struct node *n,
                              enum zc_swim_state state, uint32_t incarnation);
struct zc_wire_msg node_ping(const struct zc_swim *s, const struct node *n, uint32_t seq);
struct zc_bytes node_name(const struct node *n);
bool name_is(const struct node *n, struct zc_bytes name);

/* Returns the slot of the member with this name, or NONE. */
uint32_t member_find(const struct zc_swim *s, struct zc_bytes name);
/* Adds a member in state PENDING, taking over the reference to n. Returns its slot, or NONE if the
 * table is full. */
uint32_t member_add(struct zc_swim *s, struct node *n, uint32_t incarnation);
/* Removes a member from the table. */
void member_drop(struct zc_swim *s, uint32_t m);
void member_set_state(struct zc_swim *s, uint32_t m, enum zc_swim_state state);
void member_view(const struct zc_swim *s, uint32_t m, struct zc_swim_view *out);
/* Picks up to n distinct random members whose state has its bit set in `want`, excluding this node
 * and `except`. Returns the number picked. */
size_t member_pick(struct zc_swim *s, unsigned want, uint32_t except, uint32_t *out, size_t n);
/* Inserts a member into the probe order at a random position. */
void member_into_order(struct zc_swim *s, uint32_t m);
void member_reap(struct zc_swim *s);

/* ---- swim_state.c ---- */
/* These handle unverified state messages from other nodes. `from` may be any name. */
void state_alive(struct zc_swim *s, const struct zc_wire_msg *a);
void state_suspect(struct zc_swim *s, uint32_t m, uint32_t incarnation, struct zc_bytes from);
void state_dead(struct zc_swim *s, uint32_t m, uint32_t incarnation, bool left);
/* These apply a state that this node has observed or verified. state_set_alive takes over the
 * reference to n. */
void state_set_alive(struct zc_swim *s, uint32_t m, struct node *n, uint32_t incarnation);
void state_set_gone(struct zc_swim *s, uint32_t m, uint32_t incarnation, bool left);
void state_end_suspicion(struct zc_swim *s, uint32_t m);

/* ---- swim_claim.c ---- */
/* Starts verifying a claim with member m. For an ALIVE claim, n is the claimed description, whose
 * reference is taken over; otherwise n is NULL. */
void claim_make(struct zc_swim *s, uint32_t m, enum zc_swim_state state, uint32_t incarnation,
                struct node *n);
void claim_drop(struct zc_swim *s, uint32_t m);
/* Handles an ack that may belong to a claim's ping. */
void claim_ack(struct zc_swim *s, uint32_t seq);

/* ---- swim_probe.c ---- */
void probe_next(struct zc_swim *s);
void probe_ack(struct zc_swim *s, uint32_t seq, bool tcp);
void probe_nack(struct zc_swim *s, uint32_t seq);
void probe_relay(struct zc_swim *s, const struct zc_swim_addr *from, const struct zc_wire_msg *m);
void probe_free_relays(struct zc_swim *s);
/* Asks some members to ping `node` (slot m) indirectly. Returns the number of members asked. */
unsigned probe_ask_others(struct zc_swim *s, uint32_t seq, uint32_t m, const struct node *node);
void probe_health(struct zc_swim *s, int delta);
/* Returns the round-trip time that recent probes suggest for member m, or 0 if it is unknown. */
int64_t probe_round_trip(const struct zc_swim *s, uint32_t m);

/* ---- swim_rumour.c ---- */
/* Queues the member's state for gossip. If `late` is set, half of its transmissions count as
 * already done. */
void rumour_add(struct zc_swim *s, uint32_t m, bool late);
/* Records that another node already knows that member m is alive. */
void rumour_known(struct zc_swim *s, uint32_t m);
void rumour_drop(struct zc_swim *s, uint32_t m);
void rumour_round(struct zc_swim *s);
/* Adds a message to the packet being built. */
void part_add(struct zc_swim *s, struct zc_wire_msg m);
/* Sends the packet being built. If `gossip` is set, its remaining space is filled with rumors. */
void part_send(struct zc_swim *s, const struct zc_swim_addr *to, bool gossip);

/* ---- swim_packet.c ---- */
bool addr_from_wire(struct zc_bytes ip, uint32_t port, struct zc_swim_addr *out);

/* ---- swim_stream.c ---- */
void stream_sync(struct zc_swim *s);
void stream_rejoin(struct zc_swim *s);
/* Schedules an early contact with the seeds, because no other member is left. */
void stream_alone(struct zc_swim *s);
/* Sends the ping of the current probe over TCP. */
void stream_ping(struct zc_swim *s);
int64_t stream_sync_interval(const struct zc_swim *s);
/* Records that a member joined or left. After a burst of such changes, a full state exchange
 * follows. */
void stream_note_change(struct zc_swim *s);
/* Schedules an extra state exchange after a delay between `gap` and 1.5 times `gap`. */
void stream_extra_in(struct zc_swim *s, int64_t gap);
/* Called when the time next_extra, for an extra state exchange, has been reached. */
void stream_extra(struct zc_swim *s);

#endif
