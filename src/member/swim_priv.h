/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The core's insides, shared by its files:
 *
 *   swim.c         creation, time, what is called from outside
 *   swim_node.c    descriptions of nodes, the table of members
 *   swim_state.c   what alive, suspect and dead do to a member; suspicion; refutation
 *   swim_claim.c   claims that are put to the node in question before they are believed
 *   swim_probe.c   probing, relaying probes, acks; health
 *   swim_rumour.c  the queue of rumours, and packets made of it
 *   swim_packet.c  what a packet says
 *   swim_stream.c  exchange of all state, joining
 *
 * Members have stable slots, so that rumours, claims and probes can name them by number.
 * Descriptions are counted by reference, and replaced, never changed.
 */
#ifndef ZC_MEMBER_SWIM_PRIV_H
#define ZC_MEMBER_SWIM_PRIV_H

#include "base/list.h"
#include "member/swim.h"

#define NONE UINT32_MAX
#define NEVER INT64_MAX

/* With these a dead node is known to all after 2.7 s (5 nodes), 3.8 s (50). */
#define PROBE_INTERVAL (500 * ZC_NS_PER_MS)  /* one member is probed in each */
#define PROBE_TIMEOUT (200 * ZC_NS_PER_MS)   /* for an answer, before others are asked to try */
#define GOSSIP_INTERVAL (200 * ZC_NS_PER_MS) /* between rounds of rumours, while there are any */
#define SYNC_INTERVAL (15 * ZC_NS_PER_S)     /* between exchanges of all state, at least */
#define REJOIN_INTERVAL (30 * ZC_NS_PER_S) /* between attempts to reach seeds that are no members */
#define DEAD_TIME (30 * ZC_NS_PER_S) /* for how long the dead are remembered and gossiped to */
#define SUSPICION_MULT 3  /* suspicion lasts so many probe intervals, times max(1, log10 N) ... */
#define SUSPICION_ALONE 6 /* ... and so many times as long while nobody confirms it */
#define HEALTH_WORST 7    /* of Lifeguard's score */
#define RETRANSMIT_MULT 4 /* a rumour is sent so often, times ceil(log10(N + 1)) ... */
#define RETRANSMIT_MIN 8  /* ... and so often at least */

#define INCARNATION_MAX ((uint32_t)1 << 31)
#define INCARNATION_JUMP ((uint32_t)1 << 20)
#define CLAIM_ASKS 4                /* pings for one claim */
#define TIERS (5 * RETRANSMIT_MULT) /* of rumours: there are fewer than 10^5 members */
#define STREAMS_MAX 16
#define NAME_BASE_MAX 200
#define NONCE_DIGITS 12

struct node {
    struct zc_swim_node pub; /* name and meta point behind this struct */
    uint64_t hash;           /* of the name */
    uint32_t refs;
};

struct member {
    struct node *node;           /* NULL: the slot is free */
    struct rumour *rumour;       /* NULL: nothing is to be said of it */
    struct suspicion *suspicion; /* while it is SUSPECT */
    struct claim *claim;         /* NULL: nothing is put to it */
    int64_t since;
    uint32_t incarnation;
    uint32_t next;   /* slot of the next one in its bucket of names, or of the next free one */
    uint8_t state;   /* enum zc_swim_state */
    uint8_t tell;    /* PENDING: enum tell, once it has answered */
    bool last_asked; /* dead, and asked once more whether it is */
};

/* How a name that was not known is passed on. */
enum tell {
    TELL,      /* it is news */
    TELL_LATE, /* after the news, and half as often: one of many of an exchange, which others have
                  as well */
    TELL_NOT,  /* those that this node has it from have told it */
};

/* Calls `fire` at a time. It is part of what it belongs to. */
struct timer {
    void (*fire)(struct zc_swim *s, struct timer *t);
    int64_t at;
    uint32_t place; /* in the heap, from 1; 0: it is not set */
};

/* The member's state is to be told to others. */
struct rumour {
    struct zc_list link; /* in the tier of `sent` */
    uint32_t member, sent;
};

struct suspicion {
    struct timer timer;
    struct node *accuser; /* the latest that counted */
    int64_t start, least; /* it lasts `least` when it is confirmed */
    uint32_t member;
    bool confirmed; /* by a second accuser, or there are too few members for one */
};

/* Something that is said of a member and not believed yet. */
struct claim {
    struct zc_list link; /* of `asking` once it is active, before that of `waiting` */
    struct timer timer;
    struct node *node; /* ALIVE: what it is said to be */
    uint32_t member, incarnation;
    uint32_t seqs[CLAIM_ASKS]; /* of its pings; 0: answered */
    uint8_t state; /* that it is said to have, never SUSPECT; PENDING: that it is there at all */
    uint8_t asked, acks;
    bool active;
};

/* The probe of this node's own round. */
struct probe {
    struct timer timer;
    int64_t end;
    uint32_t seq;                 /* 0: none is under way */
    uint32_t member, incarnation; /* the latter as it was at the start */
    uint8_t nacks_wanted, nacks;
    bool asked_others, tcp_ok;
};

/* An address by which the cluster can be found, and who had it when that was last looked up. */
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
    uint32_t *names; /* slots_cap buckets, by the hash of the name: a slot, or NONE */
    uint32_t n_known, n_alive, n_suspect, n_dead, n_pending; /* known: without pending */
    uint32_t self;

    /* probing */
    uint32_t *order; /* slots, shuffled */
    uint32_t order_n, order_cap, order_at;
    struct probe probe;
    struct zc_list relays; /* pings for others */
    unsigned n_relays;
    unsigned health;

    /* rumours: tiers by how often they were sent */
    struct zc_list tiers[TIERS];
    uint32_t n_rumours;
    uint32_t lens_n;
    uint16_t lens[ZC_WIRE_PARTS_MAX];
    struct zc_buf parts, out;

    /* claims */
    struct zc_list asking, waiting;
    uint32_t n_asking, n_claims;

    /* time */
    struct timer **timers; /* a heap, from 1 */
    uint32_t timers_n, timers_cap;
    int64_t next_probe, next_gossip, gossip_phase, next_sync, next_rejoin, next_extra, next_reap;
    uint32_t changes;    /* since next_extra was set */
    uint32_t repaired;   /* what exchanges brought since then */
    unsigned extra_done; /* exchanges since no more many come and go */
    bool extra_due;      /* one at next_extra in any case */
    int64_t extra_gap;   /* between exchanges while many come and go ... */
    int64_t extra_from;  /* ... and when the next one may be */
    enum tell tell;      /* of names not known, in what is being read */
    bool merging;        /* it is another one's state */
    size_t state_size;   /* bytes of the last one written */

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
/* Takes note of the time. */
void swim_advance(struct zc_swim *s, int64_t now);
uint32_t swim_random_below(struct zc_swim *s, uint32_t n);
/* A sequence number: random, so that an ack of another time or life matches nothing. Never 0. */
uint32_t swim_seq(struct zc_swim *s);
/* Sets the timer, or moves it. Without memory it does not fire. */
void timer_set(struct zc_swim *s, struct timer *t, int64_t at);
void timer_stop(struct zc_swim *s, struct timer *t);
void swim_event(struct zc_swim *s, enum zc_swim_event_kind kind, uint32_t member);
/* The node takes a new name: the old one was made unusable. */
void swim_rename(struct zc_swim *s);

static inline struct node *swim_self(const struct zc_swim *s)
{
    return s->members[s->self].node;
}

/* Alive or suspect. False of a free slot. */
static inline bool member_is_there(const struct member *x)
{
    return x->node && (x->state == ZC_SWIM_ALIVE || x->state == ZC_SWIM_SUSPECT);
}

/* ---- swim_node.c ---- */
/* The description in a message, with a reference; NULL: refused or out of memory. */
struct node *node_from_wire(struct zc_swim *s, const struct zc_wire_msg *a);
/* A copy of n, with one reference; NULL without memory. */
struct node *node_new(const struct zc_swim_node *n);
struct node *node_ref(struct node *n);
void node_unref(struct node *n);
/* A message of this type about the node, from this one. */
struct zc_wire_msg node_message(const struct zc_swim *s, enum zc_wire_type type,
                                const struct node *n);
/* The message that says that the node has this state. */
struct zc_wire_msg node_state(const struct zc_swim *s, const struct node *n,
                              enum zc_swim_state state, uint32_t incarnation);
struct zc_wire_msg node_ping(const struct zc_swim *s, const struct node *n, uint32_t seq);
struct zc_bytes node_name(const struct node *n);
bool name_is(const struct node *n, struct zc_bytes name);

/* NONE: there is no such member. */
uint32_t member_find(const struct zc_swim *s, struct zc_bytes name);
/* A new member in state PENDING; takes the reference. NONE when there is no room. */
uint32_t member_add(struct zc_swim *s, struct node *n, uint32_t incarnation);
/* Forgets it. */
void member_drop(struct zc_swim *s, uint32_t m);
void member_set_state(struct zc_swim *s, uint32_t m, enum zc_swim_state state);
void member_view(const struct zc_swim *s, uint32_t m, struct zc_swim_view *out);
/* Random members for which `want` has their state's bit set, none twice, neither this node nor
   `except`. How many were found. */
size_t member_pick(struct zc_swim *s, unsigned want, uint32_t except, uint32_t *out, size_t n);
/* Puts it into the order of probing, at a random place. */
void member_into_order(struct zc_swim *s, uint32_t m);
void member_reap(struct zc_swim *s);

/* ---- swim_state.c ---- */
/* What others say. `from` may be the name of anybody. */
void state_alive(struct zc_swim *s, const struct zc_wire_msg *a);
void state_suspect(struct zc_swim *s, uint32_t m, uint32_t incarnation, struct zc_bytes from);
void state_dead(struct zc_swim *s, uint32_t m, uint32_t incarnation, bool left);
/* What is known at first hand, or was put to the member before. n's reference is taken. */
void state_set_alive(struct zc_swim *s, uint32_t m, struct node *n, uint32_t incarnation);
void state_set_gone(struct zc_swim *s, uint32_t m, uint32_t incarnation, bool left);
void state_end_suspicion(struct zc_swim *s, uint32_t m);

/* ---- swim_claim.c ---- */
/* Puts it to the member. n: of ALIVE, else NULL; its reference is taken. */
void claim_make(struct zc_swim *s, uint32_t m, enum zc_swim_state state, uint32_t incarnation,
                struct node *n);
void claim_drop(struct zc_swim *s, uint32_t m);
/* An ack came that may be for a claim. */
void claim_ack(struct zc_swim *s, uint32_t seq);

/* ---- swim_probe.c ---- */
void probe_next(struct zc_swim *s);
void probe_ack(struct zc_swim *s, uint32_t seq, bool tcp);
void probe_nack(struct zc_swim *s, uint32_t seq);
void probe_relay(struct zc_swim *s, const struct zc_swim_addr *from, const struct zc_wire_msg *m);
void probe_free_relays(struct zc_swim *s);
/* Asks some members to ping `node` (slot m) for us, and returns how many. */
unsigned probe_ask_others(struct zc_swim *s, uint32_t seq, uint32_t m, const struct node *node);
void probe_health(struct zc_swim *s, int delta);

/* ---- swim_rumour.c ---- */
/* Has the member's state told to others. late: as if it had been sent half as often as it is to
   be. */
void rumour_add(struct zc_swim *s, uint32_t m, bool late);
/* Another node knows that m is alive. */
void rumour_known(struct zc_swim *s, uint32_t m);
void rumour_drop(struct zc_swim *s, uint32_t m);
void rumour_round(struct zc_swim *s);
/* Adds a message to the packet that is being made. */
void part_add(struct zc_swim *s, struct zc_wire_msg m);
/* Sends that packet. `gossip` fills it up with rumours. */
void part_send(struct zc_swim *s, const struct zc_swim_addr *to, bool gossip);

/* ---- swim_packet.c ---- */
bool addr_from_wire(struct zc_bytes ip, uint32_t port, struct zc_swim_addr *out);

/* ---- swim_stream.c ---- */
void stream_sync(struct zc_swim *s);
void stream_rejoin(struct zc_swim *s);
/* Nobody else is left: the seeds are asked soon. */
void stream_alone(struct zc_swim *s);
/* Sends the ping of this node's probe over TCP. */
void stream_ping(struct zc_swim *s);
int64_t stream_sync_interval(const struct zc_swim *s);
/* A member came or went: when many do, all state is exchanged once they are through. */
void stream_note_change(struct zc_swim *s);
/* Exchanges it in `gap` to half as much again. */
void stream_extra_in(struct zc_swim *s, int64_t gap);
/* next_extra has come. */
void stream_extra(struct zc_swim *s);

#endif
