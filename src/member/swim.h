/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who is there: SWIM with Lifeguard, as memberlist does it, as a step function.
 *
 * The core has no clock, no socket and no thread. It is told what happens (the time, a packet, an
 * answer on a stream) and tells through struct zc_swim_ops what is to be done: packets to send,
 * streams to open, events. The socket thread (driver.h) drives it, and a simulation could. All
 * times are nanoseconds of one clock that never goes back.
 *
 * Sources: Das, Gupta and Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group
 * Membership Protocol" (2002); Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness for
 * More Accurate Failure Detection" (2017); github.com/hashicorp/memberlist v0.7.0, whose packets
 * are spoken (wire.h) and whose rules of incarnations are kept.
 *
 * Where this is stricter than memberlist, so that neither a replayed packet nor a member's lie
 * changes anything:
 * - Names end in a number drawn at the start, so that old packets name nodes that are no more.
 * - What would change who is there is put to the node in question first: a name that is not known
 *   must answer a ping before it counts, and a node that is said to be dead or gone, unless it is
 *   suspect already, may refute.
 * - Sequence numbers are drawn at random; answers go where the question came from, and carry gossip
 *   for known members only.
 * - A node of versions that do not fit is no member, and does not end exchanges between others. Nor
 *   is one of another program: its name has no such number.
 * - Incarnations are clamped; one that cannot be refuted makes the node take a new name.
 *
 * Threads: one core is used by one thread at a time. Calls must not be made from within ops.
 */
#ifndef ZC_MEMBER_SWIM_H
#define ZC_MEMBER_SWIM_H

#include "member/wire.h"

struct zc_swim;

/* Where a node listens, for UDP and TCP. */
struct zc_swim_addr {
    uint8_t ip[16]; /* network order; the first len bytes count, the rest is 0 */
    uint8_t len;    /* 4 or 16 */
    uint16_t port;  /* host order */
};

bool zc_swim_addr_eq(const struct zc_swim_addr *a, const struct zc_swim_addr *b);

/* The first four as they are on the wire. */
enum zc_swim_state {
    ZC_SWIM_ALIVE,
    ZC_SWIM_SUSPECT,
    ZC_SWIM_DEAD,
    ZC_SWIM_LEFT,
    ZC_SWIM_PENDING, /* heard of, not yet heard from: shown to nobody */
};

/* What a node says of itself. Immutable. */
struct zc_swim_node {
    struct zc_swim_addr addr;
    const char *name; /* NUL-terminated; printable bytes only */
    const uint8_t *meta;
    uint16_t meta_len;
    uint8_t name_len;
    uint8_t vsn[ZC_WIRE_VSN];
};

struct zc_swim_view {
    const struct zc_swim_node *node; /* until the next call into the core */
    enum zc_swim_state state;
    uint32_t incarnation;
    int64_t since; /* of this state */
    bool self;
};

enum zc_swim_event_kind {
    ZC_SWIM_JOINED,    /* a member is there (again) */
    ZC_SWIM_UPDATED,   /* it says something else of itself */
    ZC_SWIM_SUSPECTED, /* it may be dead */
    ZC_SWIM_CLEARED,   /* it lives, and says nothing else of itself than before */
    ZC_SWIM_GONE,      /* it is dead or has left: state tells */
    ZC_SWIM_CONNECTED, /* the first exchange with another node since the start, or since being alone
                        */
    ZC_SWIM_RENAMED,   /* this node has a new name, because the old one was made unusable */
    ZC_SWIM_RETIRED,   /* after zc_swim_leave: all has been said */
    ZC_SWIM_CONFLICT,  /* two nodes claim one name; the one that was here first stays */
    ZC_SWIM_SILENT     /* others know a node that does not answer this one */
};

struct zc_swim_event {
    enum zc_swim_event_kind kind;
    struct zc_swim_view who; /* node is NULL for CONNECTED, RETIRED */
};

struct zc_swim_ops {
    /* 64 random bits; from a cryptographic generator where there are adversaries. */
    uint64_t (*random)(void *arg);
    /* Sends one packet, unwrapped. The bytes are lent for the call. */
    void (*packet)(void *arg, const struct zc_swim_addr *to, const uint8_t *p, size_t n);
    /* Opens a stream, sends the bytes, reads one message; ends with zc_swim_stream_reply or
       zc_swim_stream_failed, at `deadline` at the latest, later than this call. */
    void (*stream)(void *arg, uint32_t id, const struct zc_swim_addr *to, const uint8_t *p,
                   size_t n, int64_t deadline);
    void (*event)(void *arg, const struct zc_swim_event *e);
};

struct zc_swim_config {
    const char *name;         /* of the node, 1 to 200 printable bytes; a number is appended */
    struct zc_swim_addr addr; /* where others reach it */
    const uint8_t *meta;
    size_t meta_len;
};

/* NULL when memory is short or the configuration is impossible. Strings and meta are copied. */
struct zc_swim *zc_swim_new(const struct zc_swim_config *c, const struct zc_swim_ops *ops,
                            void *arg, int64_t now);
void zc_swim_free(struct zc_swim *s);

/* When zc_swim_tick is to be called next; may change with every call. */
int64_t zc_swim_next(const struct zc_swim *s);
/* Does all that is due. */
void zc_swim_tick(struct zc_swim *s, int64_t now);
/* The machine slept, and the clock with it. When that shows in the times, as when a process was
   stopped, the core sees it for itself. */
void zc_swim_slept(struct zc_swim *s, int64_t now);
/* A packet came, unwrapped. */
void zc_swim_packet(struct zc_swim *s, int64_t now, const struct zc_swim_addr *from,
                    const uint8_t *p, size_t n);
/* The answer on a stream that ops->stream opened, or that there is none. */
void zc_swim_stream_reply(struct zc_swim *s, int64_t now, uint32_t id, const uint8_t *p, size_t n);
void zc_swim_stream_failed(struct zc_swim *s, int64_t now, uint32_t id);
/* Another node has opened a stream and sent this message. What is to be sent back is appended to
   reply; it may be nothing. -EBADMSG when the message makes no sense. */
int zc_swim_serve(struct zc_swim *s, int64_t now, const uint8_t *p, size_t n, struct zc_buf *reply);

#define ZC_SWIM_SEEDS_MAX 1024
/* The addresses by which the cluster can be found, own ones included or not: three of them are
   exchanged with at once, others when these fail. Seeds that are no members are tried again from
   time to time, so that the parts of a split cluster find each other. Replaces the former list. */
void zc_swim_join(struct zc_swim *s, int64_t now, const struct zc_swim_addr *seeds, size_t n);
/* Says something else of this node. -EMSGSIZE beyond ZC_WIRE_META_MAX. */
int zc_swim_set_meta(struct zc_swim *s, int64_t now, const uint8_t *meta, size_t n);
/* Tells the others that this node goes. RETIRED follows within two seconds; until then it answers.
 */
void zc_swim_leave(struct zc_swim *s, int64_t now);

/* Calls fn for each member but pending ones, this node included. fn must not call into the core. */
void zc_swim_each(const struct zc_swim *s, void (*fn)(void *arg, const struct zc_swim_view *v),
                  void *arg);
/* 1 and *out when the name is known (pending: 0). */
int zc_swim_find(const struct zc_swim *s, const char *name, struct zc_swim_view *out);
void zc_swim_self(const struct zc_swim *s, struct zc_swim_view *out);

struct zc_swim_stats {
    uint32_t members; /* alive and suspect, this one included */
    uint32_t known;   /* the dead included */
    uint32_t pending, suspects;
    uint32_t health; /* Lifeguard's score; 0 is good */
    uint64_t packets_in, streams_out;
    uint64_t bad; /* packets and messages that made no sense */
    uint64_t probes, probes_failed, refuted;
    uint64_t challenges;       /* claims that were put to the node in question */
    uint64_t claims_disproved; /* ... and turned out to be wrong */
    uint64_t clamped;          /* messages with impossible incarnations */
};
void zc_swim_stats(const struct zc_swim *s, struct zc_swim_stats *out);

#endif
