/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The membership protocol as a state machine: SWIM with Lifeguard, compatible with memberlist.
 *
 * The core has no clock, socket or thread. Its caller feeds it inputs (the time, packets, stream
 * replies), and it requests actions through struct zc_swim_ops: sending packets, opening streams
 * and reporting events. The socket thread (driver.h) or a simulation drives it. All times are
 * nanoseconds of one monotonic clock.
 *
 * Sources: Das, Gupta and Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group
 * Membership Protocol" (2002); Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness for
 * More Accurate Failure Detection" (2017); github.com/hashicorp/memberlist v0.7.0, whose packet
 * format (wire.h) and incarnation rules this implementation follows.
 *
 * It is stricter than memberlist in these ways, so that neither a replayed packet nor a false claim
 * by a member changes the membership:
 * - A node's name ends in a random number chosen at startup, so old packets refer to nodes that no
 *   longer exist.
 * - A claim that would change the membership is first verified with the node concerned. An unknown
 *   node must answer a ping before it becomes a member. A node reported as dead or as having left
 *   gets a chance to refute that, unless it is already suspect.
 * - Sequence numbers are random. Replies go to the request's source address, and carry gossip only
 *   for known members.
 * - A node with incompatible protocol versions is not a member, and does not abort state exchanges
 *   between other nodes. The same applies to a node of another program, whose name lacks the random
 *   number.
 * - Incarnation numbers are clamped. A node that cannot refute a claim because of that limit takes
 *   a new name.
 *
 * Threads: one thread at a time may use a core. The callbacks in zc_swim_ops must not call into the
 * core.
 */
#ifndef ZC_MEMBER_SWIM_H
#define ZC_MEMBER_SWIM_H

#include "cluster/gossip/wire.h"

struct zc_swim;

/* A node's listening address, for both UDP and TCP. */
struct zc_swim_addr {
    uint8_t ip[16]; /* network byte order; bytes after the first `len` are 0 */
    uint8_t len;    /* 4 or 16 */
    uint16_t port;  /* host byte order */
};

bool zc_swim_addr_eq(const struct zc_swim_addr *a, const struct zc_swim_addr *b);

/* Member states. The first four values are those of the wire protocol. */
enum zc_swim_state : uint8_t {
    ZC_SWIM_ALIVE,
    ZC_SWIM_SUSPECT,
    ZC_SWIM_DEAD,
    ZC_SWIM_LEFT,
    ZC_SWIM_PENDING, /* reported by others but not yet verified; hidden from views */
};

/* The description that a node advertises. It is immutable. */
struct zc_swim_node {
    struct zc_swim_addr addr;
    const char *name; /* NUL-terminated; printable bytes only */
    const uint8_t *meta;
    uint16_t meta_len;
    uint8_t name_len;
    uint8_t vsn[ZC_WIRE_VSN];
};

struct zc_swim_view {
    const struct zc_swim_node *node; /* valid until the next call into the core */
    enum zc_swim_state state;
    uint32_t incarnation;
    int64_t since; /* when the member entered this state */
    bool self;
};

enum zc_swim_event_kind {
    ZC_SWIM_JOINED,    /* a member has joined or returned */
    ZC_SWIM_UPDATED,   /* a member's description has changed */
    ZC_SWIM_SUSPECTED, /* a member may be dead */
    ZC_SWIM_CLEARED,   /* a suspect is alive, with an unchanged description */
    ZC_SWIM_GONE,      /* a member is dead or has left; see its state */
    ZC_SWIM_CONNECTED, /* first state exchange since startup, or since this node was alone */
    ZC_SWIM_RENAMED,   /* this node took a new name because the old name became unusable */
    ZC_SWIM_RETIRED,   /* after zc_swim_leave: the announcement has been sent */
    ZC_SWIM_CONFLICT,  /* two nodes claim one name; the earlier node keeps it */
    ZC_SWIM_SILENT,    /* a node that others know does not respond to this node */
    ZC_SWIM_FULL       /* the table of members has no space for a new name */
};

struct zc_swim_event {
    enum zc_swim_event_kind kind;
    struct zc_swim_view who; /* who.node is NULL for CONNECTED, RETIRED and FULL */
};

struct zc_swim_ops {
    /* Returns 64 random bits. Use a cryptographic generator if the network is untrusted. */
    uint64_t (*random)(void *arg);
    /* Sends one packet, given without framing. The bytes are valid only during the call. */
    void (*packet)(void *arg, const struct zc_swim_addr *to, const uint8_t *p, size_t n);
    /* Opens a stream, sends the bytes and reads one reply. After this callback has returned, and by
     * `deadline`, the driver must call zc_swim_stream_reply or zc_swim_stream_failed. */
    void (*stream)(void *arg, uint32_t id, const struct zc_swim_addr *to, const uint8_t *p,
                   size_t n, int64_t deadline);
    void (*event)(void *arg, const struct zc_swim_event *e);
};

struct zc_swim_config {
    const char *name;         /* node name, 1 to 200 printable bytes; a number is appended */
    struct zc_swim_addr addr; /* the address advertised to other nodes */
    const uint8_t *meta;
    size_t meta_len;
};

/* Creates a core, copying the strings and metadata. Returns NULL if memory is exhausted or the
 * configuration is invalid. */
struct zc_swim *zc_swim_new(const struct zc_swim_config *c, const struct zc_swim_ops *ops,
                            void *arg, int64_t now);
void zc_swim_free(struct zc_swim *s);

/* Returns the time at which zc_swim_tick must be called next. Any call into the core may change
 * it. */
int64_t zc_swim_next(const struct zc_swim *s);
/* Runs all timers and periodic tasks that are due. */
void zc_swim_tick(struct zc_swim *s, int64_t now);
/* Reports that the machine was suspended, which also stopped the clock. The core detects pauses
 * that are visible on the clock, such as a stopped process, by itself. */
void zc_swim_slept(struct zc_swim *s, int64_t now);
/* Processes a received packet, whose framing has been removed. */
void zc_swim_packet(struct zc_swim *s, int64_t now, const struct zc_swim_addr *from,
                    const uint8_t *p, size_t n);
/* These report the reply to a stream that ops->stream opened, or its failure. */
void zc_swim_stream_reply(struct zc_swim *s, int64_t now, uint32_t id, const uint8_t *p, size_t n);
void zc_swim_stream_failed(struct zc_swim *s, int64_t now, uint32_t id);
/* Processes a request that another node sent on a stream. The reply, which may be empty, is
 * appended to `reply`. Returns -EBADMSG if the request is malformed. */
int zc_swim_serve(struct zc_swim *s, int64_t now, const uint8_t *p, size_t n, struct zc_buf *reply);

#define ZC_SWIM_SEEDS_MAX 1024
/* Replaces the list of seeds, the addresses through which the cluster is found; it may include
 * this node's own. The core immediately exchanges state with three seeds, and tries others if
 * those fail. Seeds that are not members are retried periodically, so that a partitioned cluster
 * heals. */
void zc_swim_join(struct zc_swim *s, int64_t now, const struct zc_swim_addr *seeds, size_t n);
/* Exchanges state with a node once, without making it a seed. */
void zc_swim_contact(struct zc_swim *s, int64_t now, const struct zc_swim_addr *to);
/* Replaces this node's metadata. Returns -EMSGSIZE if it exceeds ZC_WIRE_META_MAX. */
int zc_swim_set_meta(struct zc_swim *s, int64_t now, const uint8_t *meta, size_t n);
/* Announces that this node is leaving. ZC_SWIM_RETIRED follows within two seconds; until then the
 * node keeps responding. */
void zc_swim_leave(struct zc_swim *s, int64_t now);

/* Calls fn for each member that is not pending, including this node. fn must not call into the
 * core. */
void zc_swim_each(const struct zc_swim *s, void (*fn)(void *arg, const struct zc_swim_view *v),
                  void *arg);
/* Looks up a member by name. Returns 1 and fills *out, or 0 if the name is unknown or pending. */
int zc_swim_find(const struct zc_swim *s, const char *name, struct zc_swim_view *out);
void zc_swim_self(const struct zc_swim *s, struct zc_swim_view *out);

struct zc_swim_stats {
    uint32_t members; /* alive and suspect, including this node */
    uint32_t known;   /* including dead members */
    uint32_t pending, suspects;
    uint32_t health; /* Lifeguard's local health score; 0 is healthy */
    uint64_t packets_in, streams_out;
    uint64_t bad; /* malformed packets and messages */
    uint64_t probes, probes_failed, refuted;
    uint64_t challenges;       /* claims verified with the node concerned */
    uint64_t claims_disproved; /* verified claims that were false */
    uint64_t clamped;          /* messages with out-of-range incarnation numbers */
};
void zc_swim_stats(const struct zc_swim *s, struct zc_swim_stats *out);

#endif
