/* SPDX-License-Identifier: Apache-2.0 */
/* Hashes of paths without their numbers, which group the shards or the checkpoints of one job. */
#include "base/digest.h"
#include "data/staging/internal.h"

#include <string.h>

/* Continues a hash with a text in which all numbers count as equal. */
static uint64_t hash_without_numbers(uint64_t hash, const char *name)
{
    while (*name) {
        size_t len = strspn(name, "0123456789abcdefABCDEF");
        bool number = strcspn(name, "0123456789") < len;
        len = ZC_MAX(len, (size_t)1);
        hash = number ? zc_hash64(hash, "/", 1) : zc_hash64(hash, name, len);
        name += len;
    }
    return hash;
}

uint64_t order_series(const char *path)
{
    size_t parent_len = stage_parent_len(path);
    return hash_without_numbers(zc_hash64(0, path, parent_len), path + parent_len);
}

uint64_t order_pattern(const char *path)
{
    zc_autofree char *final = stage_final_path(path);
    return hash_without_numbers(0, final ? final : path);
}
