/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the client half share: share.c (a get and its parts), share_turn.c (whom to ask
 * for a part, and when the next one, too), share_answer.c (one question of these, and what comes of
 * it).
 *
 * A turn begins when a node is asked for what the part still lacks, and ends when nobody is being
 * asked any more. All functions are called on the op's loop, or while the op is at the store, which
 * leaves it to one thread at a time just the same. None blocks.
 */
#ifndef ZC_PEER_SHARE_H
#define ZC_PEER_SHARE_H

#include "backend/layer.h"
#include "peer/peer_priv.h"

#include <string.h>

#define SHARE_RANKS 3
#define SHARE_TRIES 3
#define SHARE_REFUSED_NS (10 * ZC_NS_PER_S) /* before the store that refused is asked first again */
#define SHARE_REFERS_MAX 8                  /* referrals of one part in a row */
#define SHARE_LIST (PEER_REFERS + SHARE_RANKS + 1)

/* One that may have the part. */
struct share_candidate {
    struct zc_cluster_node node; /* is_self: the store */
    enum zc_reach reach;         /* what it is asked for */
    bool named;                  /* by another one, which comes after it */
    bool refers;                 /* it has named others, and is to give the bytes itself now */
    bool busy;                   /* it waits for the bytes, or has too much to do */
};

/* A question that is under way. */
struct share_try {
    struct peer_attempt *a; /* NULL: it is over */
    unsigned at;            /* in the list, until that has changed by a referral */
    enum zc_reach reach;
};

struct share {
    struct zc_layer layer; /* its lock is for the next three */
    double former_rate;    /* of asking a former owner: how often it had the bytes */
    uint64_t former_ring;  /* the ring that it is about */
    unsigned former_skipped;
    struct zc_peer *p;
    char *identity;
    _Atomic int64_t refused_ns; /* until then others are asked first for what this node owns */
    atomic_uint loop;           /* of the next get */
};

struct share_op {
    struct zc_layer_req base; /* its copy is what the store is asked for */
    struct share *s;
    struct zc_req *outer;
    struct zc_peering *peering, none; /* the request's, or `none` */
    unsigned loop;
    struct zc_digest object;
    uint64_t size;
    uint64_t got; /* bytes that the caller has had */

    /* the present part */
    uint64_t part_off, part_end;
    struct share_candidate list[SHARE_LIST]; /* in the order in which they are asked */
    unsigned n, next;
    bool foreign;            /* another node owns it */
    bool heirs;              /* they are asked because the store refuses this node, their owner */
    struct zc_error refused; /* what the store said to that; code 0: it was not asked */
    int64_t gone_ns; /* how long a notice of a rename is waited for; 0: the store has the file */
    bool written;    /* lately by another node, which is in view: */
    uint8_t writer[ZC_NODE_ID];
    bool writer_asked; /* for the present part */
    bool direct;       /* no more referrals */
    unsigned refers, shorts, pauses;

    /* The part may be asked for then, or as soon as somebody waits for it: because of this node's own limit, and
       of that of another node. */
    int64_t begins_ns, again_ns;

    /* the present turn */
    struct share_try tries[SHARE_TRIES]; /* in the order in which they were asked */
    unsigned n_tries;
    struct peer_attempt *winner;
    bool over;                    /* nobody else is listened to */
    bool again;                   /* the next hedge asks one once more that was busy */
    unsigned turn;                /* timers of an earlier turn have nothing to say */
    uint64_t got_before;          /* when it began */
    int64_t hedge_ns;             /* when the next one is to be asked */
    int64_t asked_ns, starved_ns; /* when the turn began, and what the loop had waited by then;
                                     once there is a winner: when it was looked at last */
    uint64_t looked_bytes;        /* what its node had given then */
    unsigned slow;                /* looks in a row that found it slow */

    void (*then)(struct share_op *op); /* of peer_share_later */
    _Atomic bool finished;
    int theirs; /* what the caller's data() returned */
};

static inline bool share_cancelled(const struct share_op *op)
{
    return atomic_load(&op->outer->cancelled);
}

/* Has this node written the object? Then it has the bytes, or will have them in a moment. */
static inline bool share_wrote(const struct share_op *op, const struct zc_cluster_node *n)
{
    return op->written && memcmp(op->writer, n->id, ZC_NODE_ID) == 0;
}

/* ---- share.c ---- */

/* On the loop, nobody is being asked, and the caller wants more: the next part, or what is left of
   the present one. */
void peer_share_go(struct share_op *op);
/* Asks the store for what is left of the part. An error of its ends the get: it is the truth. */
void peer_share_store(struct share_op *op);
/* Ends the get. Nobody is being asked. The caller's reference is gone. */
void peer_share_finish(struct share_op *op, int err);
/* Nobody is being asked, and the get goes on with fn on the loop, after the delay. It ends instead
   when the network does, or without memory. */
void peer_share_later(struct share_op *op, int64_t delay_ns, void (*fn)(struct share_op *op));
/* Calls fn on the loop later, unless the turn has changed or the op has ended by then. Without
   memory, or when the network ends, it does not: the network's own limits of what is being asked
   remain. */
void peer_share_timer(struct share_op *op, int64_t delay_ns, void (*fn)(struct share_op *op));
/* The store is next. False: so it is. True: the writer was not asked yet, and comes before it now. */
bool peer_share_writer(struct share_op *op);
/* What was found out about asking former owners. */
void peer_share_former_learn(struct share *s, bool had);

/* ---- share_turn.c ---- */

/* The next of those that can be asked, or the store. On the loop, with nobody being asked. */
void peer_share_ask(struct share_op *op);
/* The question with this number found a node that waits for the bytes itself, or has too much to
   do. */
void peer_share_busy(struct share_op *op, unsigned i);
/* Nobody is being asked any more. */
void peer_share_turn_ends(struct share_op *op);

/* ---- share_answer.c ---- */

/* Asks the candidate with this number for what is left of the part, as the next of the tries. 0, or negative errno
   and nothing was started. */
int peer_share_start(struct share_op *op, unsigned at);
/* Nobody wants to hear from tries[i] any more. late: it should have spoken by now. */
void peer_share_drop(struct share_op *op, unsigned i, bool late);

#endif
