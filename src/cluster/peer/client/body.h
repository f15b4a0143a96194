/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verification of the body of a peer's data response. Data is buffered and delivered only after the
 * checksum of its unit has been verified. The unit is a chunk if the sender knew the checksums in
 * advance, and a frame if it forwards data that it is still receiving.
 *
 * Threads: one at a time.
 */
#ifndef ZC_PEER_BODY_H
#define ZC_PEER_BODY_H

#include "cluster/peer/wire.h"

struct zc_shared_buf;

struct peer_body {
    const struct peer_answer *answer; /* validated headers; must outlive this struct */
    uint64_t seed;                    /* seed of the checksums */
    int (*deliver)(void *user, const void *p, size_t n);
    void *user;
    uint64_t pos;    /* bytes delivered */
    int64_t data_ns; /* time of the last delivery, or of the start */
    int64_t tick_ns; /* time of the sender's last keep-alive tick; 0: none */
    uint64_t intake; /* the sender's latest report of its intake; the caller may clear it */
    bool bad;        /* the body is corrupt or does not match the headers */
    bool ended;      /* framed body: the last frame has arrived */
    /* The buffer for the incomplete unit. */
    struct zc_shared_buf *piece;
    size_t have;
    struct zc_hasher *hasher; /* has seen the bytes in `piece` */
    struct peer_frame frame;
    bool in_frame;
};

void peer_body_init(struct peer_body *b, const struct peer_answer *answer, uint64_t seed,
                    int (*deliver)(void *user, const void *p, size_t n), void *user);
/* Processes the next bytes of the body, which may be split anywhere. Returns 0, -EBADMSG (and sets
 * `bad`), -EIO if the sender reports a failure, -ENOMEM, or an error from `deliver`. */
int peer_body_data(struct peer_body *b, const void *p, size_t n);
/* Returns true if the whole announced body has arrived. Returns false before peer_body_init. */
bool peer_body_whole(const struct peer_body *b);
void peer_body_free(struct peer_body *b);

#endif
