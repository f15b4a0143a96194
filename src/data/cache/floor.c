/* SPDX-License-Identifier: Apache-2.0 */
/* The floor of free space that a cache leaves on its disk, and its effect on the size of the cache. */
#include "data/cache/cache.h"

#define FLOOR_MIN (5 * ZC_GIB) /* of an adaptive floor */

/* A tenth of a large shared disk can be all of its free space. An adaptive floor leaves half of that
 * space to the cache, which shrinks as other files take the other half. */
uint64_t zc_cache_floor(uint64_t full, uint64_t available, bool adaptive)
{
    uint64_t half = ZC_MAX(available / 2, FLOOR_MIN);
    return adaptive ? ZC_MIN(full, half) : full;
}

bool zc_cache_is_disk_limited(uint64_t capacity_bytes, uint64_t disk_limit_bytes)
{
    return capacity_bytes > disk_limit_bytes / 5 * 4; /* the default size is 90% of the limit */
}

bool zc_cache_reserve_dominates(uint64_t size, uint64_t disk_limit_bytes,
                                uint64_t disk_reserve_bytes)
{
    if (!size)
        return disk_limit_bytes < disk_reserve_bytes;
    /* An adaptive floor takes half, rounded down. That surprises only a user who has asked for more. */
    return disk_reserve_bytes && disk_limit_bytes <= disk_reserve_bytes + 1 &&
           disk_limit_bytes < size / 2;
}
