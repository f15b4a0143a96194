/* SPDX-License-Identifier: Apache-2.0 */
/* The check whether the files of a warm-up fit the cache, before any of them is downloaded. */
#ifndef ZC_VFS_WARM_SIZE_H
#define ZC_VFS_WARM_SIZE_H

#include "fs/vfs/vfs.h"

/* Other threads may set `cancelled`, and read the counters, while the check runs. */
struct zc_warm_size {
    unsigned mark; /* objects with this mark are part of the initial `needed` */
    _Atomic bool cancelled;
    _Atomic uint64_t files, bytes; /* listed so far */
    _Atomic uint64_t needed;       /* their space in the cache, without pinned files and copies */
};

/* Lists the files that zc_warm_start would fetch, and counts each object once. Returns -ENOSPC as
 * soon as they exceed zc_cache_usable_bytes, unless all are cached. Otherwise returns 0, -ECANCELED
 * or -ENOMEM. Paths that cannot be listed are left to the warm job to report. Blocks. */
int zc_warm_size_check(struct zc_vfs *v, const char *const *paths, size_t n,
                       struct zc_warm_size *size);

#endif
