/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for the modification times that other nodes send. The table must accept its own
 * encoding, which is never longer than its input. */
#include "backend/shared_mtimes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct zc_shared_mtimes *table = zc_shared_mtimes_new();
    zc_autobuf struct zc_buf text = {0};
    zc_shared_mtimes_merge(table, (const char *)data, size);
    zc_shared_mtimes_encode(table, &text);
    if (text.len > size || zc_shared_mtimes_merge(table, text.p, text.len) < 0)
        __builtin_trap();
    zc_shared_mtimes_free(table);
    return 0;
}
