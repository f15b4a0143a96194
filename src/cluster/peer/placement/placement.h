/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Placement: moves pieces from their holders (directory.h) to their owners, and keeps them
 * reachable until then.
 *
 * A node offers its cached pieces to their owners whenever these may not know of them, and an owner
 * that lacks a piece records the holder (offers.c). Holder records can thus be rebuilt from the
 * disks. When a held piece has been read, its owner pulls it and deletes the record (pulls.c).
 * A holder that leaves waits briefly for these pulls (departure.c).
 *
 * Threads: the step functions block, and run on the placement thread. Any thread may call the
 * others, which block only where stated.
 */
#ifndef ZC_PEER_PLACEMENT_H
#define ZC_PEER_PLACEMENT_H

#include "cluster/peer/peer.h"
#include "cluster/peer/placement/placement_wire.h"
#include "cluster/peer/wire.h"
#include "base/backoff.h"

#include <pthread.h>

/* The values of zc_cache_fill_ratio up to which a node has space to hold pieces for other nodes,
 * and for pieces of its own. */
#define PEER_HOLDER_FILL 0.875
#define PEER_OWNER_FILL 0.9375
/* PEER_HOLDER_FILL for a prefetch. Reads also add copies, which later make way for the node's own
 * pieces, but a prefetch adds only held ones. */
#define PEER_PREFETCH_FILL 0.5

/* An exponential backoff; initialize it to zero. */
struct peer_backoff {
    unsigned failures;
    int64_t until_ns;
};

static inline void peer_backoff_extend(struct peer_backoff *b, int64_t most_ns)
{
    b->until_ns = zc_now_ns() + zc_backoff_ns(100 * ZC_NS_PER_MS, most_ns, b->failures++);
}

typedef typeof(zc_peer_call) peer_call_fn;

struct peer_placement {
    peer_call_fn *call;
    pthread_t thread;
    bool runs;

    pthread_mutex_t lock; /* a leaf lock, under which the members of this group change */
    pthread_cond_t changed;
    struct zc_list queue; /* pulls that the thread has not taken yet */
    bool transferring;    /* the thread has objects open */
    _Atomic unsigned cancellations;
    _Atomic bool stopped;
    _Atomic int64_t departure_ns; /* when a departing holder last waited for this node; 0: never */

    _Atomic bool departing;      /* see zc_peer_depart */
    _Atomic unsigned pulls;      /* queued or in progress */
    _Atomic unsigned offers;     /* nodes for which an offer is outstanding */
    _Atomic uint64_t membership; /* the zc_cluster_incarnations that `offers` refers to */

    /* Only the placement thread uses the remaining members. */
    struct offer_target *targets; /* by zc_cluster_node.index */
    size_t n_targets;
    struct peer_backoff offer_backoff, pull_backoff;
};

/* ---- placement.c ---- */

/* `call` sends a message to another node. */
void peer_placement_init(struct peer_placement *pl, peer_call_fn *call);
/* Starts the thread, if the node has a cache. Errors come with a message. */
int peer_placement_start(struct zc_peer *p, struct zc_error *err);
/* Ends the use of the fetcher. Blocks like zc_peer_cancel_pulls. */
void peer_placement_stop(struct zc_peer *p);
/* Waits for the thread, after peer_placement_stop. */
void peer_placement_free(struct zc_peer *p);
/* Returns the number of outstanding offers and pulls. */
uint64_t peer_placement_pending(struct zc_peer *p);
/* Handles a remote call. Returns 1 with a response, 0 if `op` is none of placement_wire.h, or a
 * negative errno. */
int peer_placement_answer(struct zc_peer *p, const char *op, const void *body, size_t len,
                          struct zc_buf *reply);
/* Calls peer_directory_refer for a request for the object with the local ID `id`, and queues the
 * pull that follows from a referral. */
bool peer_placement_refer(struct zc_peer *p, const struct peer_request *r, struct zc_objid id,
                          uint8_t refer[ZC_NODE_ID]);

/* ---- offers.c ---- */

/* Sends the offers that are due. */
void peer_offers_step(struct zc_peer *p);
/* Decides about a piece that `sender` offers. */
void peer_offer_answer(struct zc_peer *p, const struct zc_cluster_node *sender,
                       struct peer_piece *piece);
/* Sends an offer or a claim, and blocks for the verdicts. Returns 0 or a negative errno. */
int peer_pieces_send(struct zc_peer *p, const struct zc_cluster_node *to, const char *op,
                     struct peer_piece *pieces, size_t n);
/* Makes this node the holder of a piece, or makes its copy spare. */
void peer_piece_hold(struct zc_peer *p, const struct zc_holding *h, bool hold);

/* ---- pulls.c ---- */

/* Queues a pull of the piece at `off`, if this node owns it and another node holds it. */
void peer_pull_add(struct zc_peer *p, const char *source, const struct zc_fetch_file *file,
                   struct zc_objid id, uint64_t off);
/* Returns true if no application on this node has needed the network lately. */
bool peer_pulls_readers_are_idle(struct zc_peer *p);
/* Runs queued pulls for as long as this node's downlink is idle. */
void peer_pulls_step(struct zc_peer *p);
/* Decides about a piece that its owner claims. */
void peer_claim_answer(struct zc_peer *p, struct peer_piece *piece);

/* ---- departure.c ---- */

/* Hurries the pulls from a departing holder. Returns false if it need not wait for this node. */
bool peer_departure_answer(struct zc_peer *p, const uint8_t holder[ZC_NODE_ID]);

#endif
