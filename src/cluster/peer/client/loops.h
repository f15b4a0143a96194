/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selection of the network loop for a request to a peer.
 *
 * Each loop has its own pool of connections. If every loop talked to every peer, a large cluster
 * would overflow the pools, and most requests would need a TLS handshake. Each peer is therefore
 * assigned a range of loops, which narrows as the cluster grows.
 *
 * Threads: any. Nothing blocks.
 */
#ifndef ZC_PEER_LOOPS_H
#define ZC_PEER_LOOPS_H

#include "cluster/peer/peer_priv.h"

#define PEER_LOOP_CONNECTIONS 4 /* idle connections that a loop can keep for each of its peers */

/* Returns a value for zc_http.loop. Successive values of `turn` rotate through the node's loops. */
static inline unsigned peer_loop(const struct zc_peer *p, const struct zc_cluster_node *node,
                                 unsigned turn)
{
    unsigned most = p->idle_connections / PEER_LOOP_CONNECTIONS / zc_cluster_count(p->cfg.cluster);
    unsigned loops = 1; /* a power of two, so that few membership changes move the ranges */
    while (2 * loops <= most)
        loops *= 2;
    return node->index * loops + turn % loops;
}

/* Like peer_loop, for the owner of the piece with this ring key. */
static inline unsigned peer_loop_for_piece(const struct zc_peer *p, uint64_t key, unsigned turn)
{
    struct zc_cluster_node owner;
    return zc_cluster_rank(p->cfg.cluster, key, &owner, 1) ? peer_loop(p, &owner, turn) : turn;
}

#endif
