/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tallies that the nodes of a cluster share (zc_peer_tally). The ring assigns each key to a node,
 * which keeps the tally without knowing what it counts, and so needs neither the source nor a job.
 *
 * Request:   POST /v1/tally   with the key, the bits to set and the bits to clear
 * Response:  200              with the bits after the change
 * Each value is a u64 in little-endian order.
 */
#ifndef ZC_PEER_SHARED_TALLY_H
#define ZC_PEER_SHARED_TALLY_H

#include "cluster/peer/peer.h"
#include "net/server/server.h"

#define PEER_TALLY_TARGET "/v1/tally"

/* Handles that request on a server thread; `user` is a struct peer_server. */
void peer_tally_serve(void *user, struct zc_server_req *q);

#endif
