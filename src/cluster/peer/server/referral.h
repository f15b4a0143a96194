/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Referrals: tracks which nodes are currently receiving a piece, and redirects further requesters
 * to them.
 *
 * A node serves a piece to a few concurrent requesters and refers all further requesters to those
 * receivers. A cold piece thus reaches n nodes through a tree of logarithmic depth, and popular
 * data is not limited by one node's link. A referral is only a hint: the named node may no longer
 * have the data, and the requester then asks again.
 *
 * This code handles neither connections nor locks; the caller serializes the calls.
 */
#ifndef ZC_PEER_REFERRAL_H
#define ZC_PEER_REFERRAL_H

#include "base/digest.h"
#include "base/list.h"
#include "cluster/membership/cluster.h"
#include "cluster/peer/wire.h"

#define PEER_CHILDREN 4 /* fan-out: requesters beyond this number are referred to the receivers */
/* A long range waits for the sender's uplink and not for referrals, so its tree is narrower. In a
 * cluster of up to PEER_CHAIN_NODES it is a chain, in which no node sends more than it receives. */
#define PEER_BULK_BYTES ZC_MIB
#define PEER_BULK_CHILDREN 2
#define PEER_CHAIN_NODES 8

/* A node that is currently receiving a byte range, and to which other requesters can be
 * referred. */
struct peer_child {
    struct zc_list link; /* in the caller's list */
    uint8_t node[ZC_NODE_ID];
    struct zc_digest object;
    uint64_t off, end;
    unsigned sent; /* number of requesters referred to this node */
};

/* Decides whether to serve or refer the request of r->node for [r->off, r->off + r->len). To serve
 * it, returns 0 and appends a new receiver, *child, to `children`; the caller later unlinks and
 * frees it (*child is NULL if memory is exhausted). To refer it, sets *child to NULL and returns
 * the number of node IDs in `refer`. These nodes receive the same data, and the node with the
 * fewest referrals comes first. `nodes` is the size of the cluster. */
unsigned peer_referral_place(struct zc_list *children, unsigned nodes, const struct peer_request *r,
                             struct zc_digest object, struct peer_child **child,
                             uint8_t refer[PEER_REFERS][ZC_NODE_ID]);

#endif
