/* SPDX-License-Identifier: Apache-2.0 */
/* The listings of frozen sources, in a form in which the nodes of a cluster can compare them. */
#ifndef ZC_VFS_FROZEN_H
#define ZC_VFS_FROZEN_H

#include "fs/vfs/vfs.h"

/* Receives a directory's key, which follows from its source and its path in the mount, and a checksum of its names. Returns
 * true to end the search. It is called without locks. */
typedef bool zc_frozen_fn(void *user, uint64_t key, uint32_t names);

/* Calls fn for each completely listed directory of a frozen source that is in memory. Returns the
 * path in the mount at which fn ended the search, or NULL. The caller frees it. Does not block. */
char *zc_vfs_find_frozen(struct zc_vfs *v, zc_frozen_fn *fn, void *user);

#endif
