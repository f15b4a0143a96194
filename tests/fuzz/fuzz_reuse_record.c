/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for records about equivalent names. A decoded record must encode to the same bytes. */
#include "cluster/peer/reuse/reuse_table.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autobuf struct zc_buf encoded = {0};
    struct reuse_record r;
    if (!reuse_record_decode((const char *)data, size, &r))
        return 0;
    if (!reuse_record_encode(&r, &encoded) || encoded.len != size ||
        memcmp(encoded.p, data, size) != 0)
        __builtin_trap();
    return 0;
}
