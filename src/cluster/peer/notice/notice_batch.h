/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Batches of change notices, which a relay (notice_relay.h) receives and forwards. A batch is a
 * Protocol Buffers message whose repeated field 1 holds a writer's node ID followed by its notice
 * (notice.h). Concatenation merges batches, and keeps every path, rename and writer.
 */
#ifndef ZC_PEER_NOTICE_BATCH_H
#define ZC_PEER_NOTICE_BATCH_H

#include "cluster/peer/notice/notice.h"

struct peer_batch { /* a zeroed struct is an empty batch */
    struct peer_batch_part {
        uint8_t writer[ZC_NODE_ID];
        struct peer_notice notice;
    } *of;
    unsigned n, cap;
};

/* Appends one writer's notice to an encoded batch. */
void peer_batch_encode(const uint8_t writer[ZC_NODE_ID], const struct peer_notice *notice,
                       struct zc_buf *out);
/* Decodes a batch, which must not be empty. Returns 0, -EBADMSG or -ENOMEM. The caller clears the
 * batch in every case. */
int peer_batch_decode(struct peer_batch *batch, const void *p, size_t n);
void peer_batch_clear(struct peer_batch *batch);

#endif
