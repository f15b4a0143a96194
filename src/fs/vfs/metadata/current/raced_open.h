/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens of a small file that another client keeps replacing, in a close-to-open source.
 *
 * If the version changes between the lookup and the download, the open fails with ESTALE, and the
 * kernel repeats the lookup only once. That lookup therefore downloads the file itself, and starts
 * again until it has a version.
 */
#ifndef ZC_VFS_RACED_OPEN_H
#define ZC_VFS_RACED_OPEN_H

#include "fs/vfs/internal.h"

/* The following two functions require d->lock. */
/* Notes that the store has replaced the file's version before it was downloaded. */
void vfs_raced_note(struct vfs_dir *d, const char *name);
/* Returns true if that has just happened to this name. */
bool vfs_is_raced(const struct vfs_dir *d, const char *name);

/* If the name is raced, runs its zc_vfs_lookup_current and returns true. */
bool vfs_raced_lookup(struct zc_vfs *v, uint64_t parent, const char *name, zc_vfs_lookup_fn *fn,
                      void *user);

#endif
