/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for offers, claims and their responses. A decoded message must encode to its input. */
#include "cluster/peer/placement/placement_wire.h"

#include <string.h>

static void expect_input(const struct zc_buf *b, const uint8_t *data, size_t size)
{
    if (b->len != size || memcmp(b->p, data, size) != 0)
        __builtin_trap();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autobuf struct zc_buf request = {0}, response = {0};
    zc_autofree struct peer_piece *pieces = NULL;
    struct peer_piece answered[2];
    uint8_t sender[ZC_NODE_ID];
    int n = peer_pieces_decode(data, size, sender, &pieces);
    if (n >= 0) {
        peer_pieces_encode(sender, pieces, (size_t)n, &request);
        expect_input(&request, data, size);
    }
    if (peer_verdicts_decode(data, size, answered, ZC_ARRAY_SIZE(answered)) == 0) {
        peer_verdicts_encode(answered, ZC_ARRAY_SIZE(answered), &response);
        expect_input(&response, data, size);
    }
    return 0;
}
