/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of holders, the nodes that cache a piece in place of its owner (see directory.h).
 *
 * It is keyed by zc_cluster_key and has a bounded size. The owner and the holder of a piece have a
 * record, whose loss costs a download. Other nodes may have a hint, which only saves a referral, so
 * hints never displace records.
 *
 * Threads: any; nothing blocks.
 */
#ifndef ZC_PEER_HOLDERS_H
#define ZC_PEER_HOLDERS_H

#include "cluster/membership/cluster.h"

#include <pthread.h>

#define PEER_HOLDERS_MAX (1U << 19) /* entries of 32 bytes each */

enum peer_holder_kind : uint8_t {
    PEER_REQUESTER, /* the node has only requested the piece */
    PEER_HINT,
    PEER_RECORD,
};

struct peer_holder {
    uint64_t key;
    uint8_t node[ZC_NODE_ID];
    uint32_t at_s; /* time of the last request for the piece; 0: unused entry */
    enum peer_holder_kind kind;
    uint8_t offered; /* number of units in the holder's offer; 0 if it was sent to the store */
    bool queued;     /* a pull is queued */
};

struct peer_holders {
    pthread_mutex_t lock;
    struct peer_holder *of;
    uint32_t cap; /* a power of 2 */
    _Atomic uint32_t records;
};

void peer_holders_init(struct peer_holders *h);
void peer_holders_free(struct peer_holders *h);
/* Looks up the holder of a piece. Returns false if none is recorded. */
bool peer_holders_find(struct peer_holders *h, uint64_t key, uint8_t node[ZC_NODE_ID]);
void peer_holders_set(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                      int64_t now_ns);
/* Like peer_holders_set, but stores a hint. */
void peer_holders_hint(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                       int64_t now_ns);
/* Returns true if a record for the key would displace no record that was used in the last hour. */
bool peer_holders_has_space(struct peer_holders *h, uint64_t key, int64_t now_ns);
/* Records an offer of this many units. Returns 1 if `node` is the holder, 0 if another holder has
 * as much, or -ENOSPC. */
int peer_holders_offer(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                       uint8_t units, int64_t now_ns);
/* Returns true if the holder has offered the piece, and so is not still downloading it. */
bool peer_holders_was_offered(struct peer_holders *h, uint64_t key);
/* Sets or clears the mark of a queued pull. Returns true if that changed it. */
bool peer_holders_set_queued(struct peer_holders *h, uint64_t key, bool queued);
/* Removes the piece's holder if it is `node`, and returns true in that case. */
bool peer_holders_release(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID]);
/* Calls fn, without the lock, for each record that names this holder, until it returns true. Returns
 * true in that case. Records that are added or moved meanwhile may be missed. */
bool peer_holders_each(struct peer_holders *h, const uint8_t node[ZC_NODE_ID],
                       bool (*fn)(void *user, const struct peer_holder *record), void *user);
/* Turns the records of pieces that this node neither owns nor holds into hints. */
void peer_holders_demote(struct peer_holders *h, struct zc_cluster *c);
/* Makes `node` the holder if the piece has none, or has the holder `expected`, which may be NULL.
 * Otherwise overwrites `node` with the current holder. */
void peer_holders_replace(struct peer_holders *h, uint64_t key, const uint8_t *expected,
                          uint8_t node[ZC_NODE_ID], int64_t now_ns);
/* Records that the piece has no holder any more. */
void peer_holders_remove(struct peer_holders *h, uint64_t key);
/* Records that `node` requests the piece. Returns true if a different node has requested it within
 * the last 10 s. */
bool peer_holders_note_request(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                               int64_t now_ns);

#endif
