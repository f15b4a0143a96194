/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for batches of notices, and for the requests and responses of shared listings. A
 * decoded request must encode to its input. */
#include "cluster/peer/listing/listing_wire.h"
#include "cluster/peer/notice/notice_batch.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    struct peer_batch batch = {0};
    peer_batch_decode(&batch, data, size);
    peer_batch_clear(&batch);

    struct listing_query query;
    if (peer_listing_decode_query(text, size, &query) == 0) {
        zc_autobuf struct zc_buf encoded = {0};
        peer_listing_encode_query(&query, &encoded);
        if (encoded.len > size || memcmp(encoded.p, data, encoded.len) != 0)
            __builtin_trap();
    }

    struct manifest_state state;
    peer_manifest_decode_state(&(struct listing_reader){.p = text, .n = size}, &state);

    struct zc_result page;
    int64_t age_ns;
    if (peer_listing_decode_response(text, size, LISTING_TREE, &page, &age_ns) == LISTING_READY)
        free((struct zc_entry *)page.entries);
    return 0;
}
