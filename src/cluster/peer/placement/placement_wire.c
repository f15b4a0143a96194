/* SPDX-License-Identifier: Apache-2.0 */
/* Encoders and decoders of offers and claims. */
#include "cluster/peer/placement/placement_wire.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

struct wire_piece {
    uint8_t object[ZC_DIGEST_BYTES];
    uint32_t piece, units;
};

struct wire_verdict {
    uint32_t verdict, missing;
};

void peer_pieces_encode(const uint8_t sender[ZC_NODE_ID], const struct peer_piece *pieces, size_t n,
                        struct zc_buf *out)
{
    zc_buf_add(out, sender, ZC_NODE_ID);
    for (size_t i = 0; i < n; i++) {
        const struct zc_holding *h = &pieces[i].holding;
        struct wire_piece w = {.piece = htole32(h->piece), .units = htole32(h->units)};
        zc_digest_store(w.object, h->object.id);
        zc_buf_add(out, &w, sizeof(w));
    }
}

int peer_pieces_decode(const void *body, size_t len, uint8_t sender[ZC_NODE_ID],
                       struct peer_piece **out)
{
    struct wire_piece w;
    size_t n = len < ZC_NODE_ID ? 0 : (len - ZC_NODE_ID) / sizeof(w);
    if (n == 0 || n > PEER_MESSAGE_PIECES || len != ZC_NODE_ID + n * sizeof(w))
        return -EBADMSG;
    struct peer_piece *pieces = calloc(n, sizeof(*pieces));
    if (!pieces)
        return -ENOMEM;
    memcpy(sender, body, ZC_NODE_ID);
    for (size_t i = 0; i < n; i++) {
        memcpy(&w, (const uint8_t *)body + ZC_NODE_ID + i * sizeof(w), sizeof(w));
        pieces[i].holding = (struct zc_holding){.object = {zc_digest_load(w.object)},
                                                .piece = le32toh(w.piece),
                                                .units = le32toh(w.units)};
    }
    *out = pieces;
    return (int)n;
}

void peer_verdicts_encode(const struct peer_piece *pieces, size_t n, struct zc_buf *out)
{
    for (size_t i = 0; i < n; i++) {
        struct wire_verdict w = {htole32(pieces[i].verdict), htole32(pieces[i].missing)};
        zc_buf_add(out, &w, sizeof(w));
    }
}

int peer_verdicts_decode(const void *body, size_t len, struct peer_piece *pieces, size_t n)
{
    struct wire_verdict w;
    if (len != n * sizeof(w))
        return -EBADMSG;
    for (size_t i = 0; i < n; i++) {
        memcpy(&w, (const uint8_t *)body + i * sizeof(w), sizeof(w));
        if (le32toh(w.verdict) > PEER_RETRY)
            return -EBADMSG;
        pieces[i].verdict = (enum peer_verdict)le32toh(w.verdict);
        pieces[i].missing = le32toh(w.missing);
    }
    return 0;
}
