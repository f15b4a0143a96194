/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages by which holders and owners compare their pieces. They name objects only by ID, so
 * they reveal no path to a node that lacks the source. Integers are little endian.
 *
 *     POST /v1/ask/pieces-offer   from a node that has pieces to their owner
 *     POST /v1/ask/pieces-claim   from an owner to the holder of its pieces
 *
 *     request    the sender's ID (16); for each piece: object ID (16), piece number (4), and the
 *                units that the sender has (4; see data/cache/holdings.h)
 *     response   for each piece: enum peer_verdict (4), and the units that only the holder has (4)
 *
 *     POST /v1/ask/pieces-departure   from a holder that is about to leave to an owner
 *
 *     request    the sender's ID (16)
 *     response   1 if the owner is pulling from the sender, otherwise 0 (1)
 *
 * The decoders are safe for any input.
 */
#ifndef ZC_PEER_PLACEMENT_WIRE_H
#define ZC_PEER_PLACEMENT_WIRE_H

#include "base/buf.h"
#include "cluster/membership/cluster.h"
#include "data/cache/holdings.h"

#define PEER_OFFER_OP "pieces-offer"
#define PEER_CLAIM_OP "pieces-claim"
#define PEER_DEPARTURE_OP "pieces-departure"
#define PEER_MESSAGE_PIECES 2048U

enum peer_verdict {
    PEER_SPARE, /* the owner does not depend on the holder's copy */
    PEER_HOLD,  /* the holder must keep its copy */
    PEER_RETRY, /* undecided; send the piece again later */
};

struct peer_piece {
    struct zc_holding holding; /* the request */
    enum peer_verdict verdict; /* the response, with `missing` */
    uint32_t missing;
};

static inline uint64_t peer_piece_key(const struct zc_holding *h)
{
    return zc_cluster_key(h->object.id, h->piece * ZC_CLUSTER_GROUP);
}

void peer_pieces_encode(const uint8_t sender[ZC_NODE_ID], const struct peer_piece *pieces, size_t n,
                        struct zc_buf *out);
/* Returns the number of pieces in *out, which the caller frees, or -EBADMSG or -ENOMEM. */
int peer_pieces_decode(const void *body, size_t len, uint8_t sender[ZC_NODE_ID],
                       struct peer_piece **out);
void peer_verdicts_encode(const struct peer_piece *pieces, size_t n, struct zc_buf *out);
/* Stores the response in the request's n pieces. Returns 0 or -EBADMSG. */
int peer_verdicts_decode(const void *body, size_t len, struct peer_piece *pieces, size_t n);

#endif
