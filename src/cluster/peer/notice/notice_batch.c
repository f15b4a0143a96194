/* SPDX-License-Identifier: Apache-2.0 */
/* The encoding of batches of change notices. */
#include "cluster/peer/notice/notice_batch.h"

#include "base/protobuf.h"

#include <errno.h>

#define BATCH_FIELD 1

void peer_batch_encode(const uint8_t writer[ZC_NODE_ID], const struct peer_notice *notice,
                       struct zc_buf *out)
{
    zc_autobuf struct zc_buf part = {0};
    zc_buf_add(&part, writer, ZC_NODE_ID);
    peer_notice_text(notice, &part);
    zc_pb_add_message(out, BATCH_FIELD, &part);
}

int peer_batch_decode(struct peer_batch *batch, const void *p, size_t n)
{
    struct zc_pb_bytes in = {p, n};
    do {
        struct zc_pb_field field;
        if (zc_pb_next(&in, &field) != 1 || field.number != BATCH_FIELD ||
            field.bytes.n <= ZC_NODE_ID)
            return -EBADMSG;
        if (!zc_grow(batch->of, batch->cap, batch->n + 1))
            return -ENOMEM;
        struct peer_batch_part *part = &batch->of[batch->n++];
        memcpy(part->writer, field.bytes.p, ZC_NODE_ID);
        if (peer_notice_read(&part->notice, (const char *)field.bytes.p + ZC_NODE_ID,
                             field.bytes.n - ZC_NODE_ID) < 0)
            return -EBADMSG;
    } while (in.n);
    return 0;
}

void peer_batch_clear(struct peer_batch *batch)
{
    for (unsigned i = 0; i < batch->n; i++)
        peer_notice_clear(&batch->of[i].notice);
    free(batch->of);
    *batch = (struct peer_batch){0};
}
