/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The prefetches that other nodes delegate to the owner of a piece (`keep` in wire.h).
 *
 * A node delegates the prefetch of a piece that it cannot hold for the cluster. Other prefetches
 * stay with their node, because a delegation occupies a connection until the store has answered.
 *
 * Threads: any; nothing blocks.
 */
#ifndef ZC_PEER_DELEGATED_H
#define ZC_PEER_DELEGATED_H

#include "cluster/peer/peer.h"
#include "cluster/peer/wire.h"

/* Returns true if the request delegates a prefetch for which this node has space. */
bool peer_delegated_fits(struct zc_peer *p, const struct peer_request *r);
/* Starts the download of the request's piece of `o`. Returns false if this node declines. */
bool peer_delegated_start(struct zc_peer *p, struct zc_object *o, const struct peer_request *r);

#endif
