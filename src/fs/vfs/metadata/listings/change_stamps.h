/* SPDX-License-Identifier: Apache-2.0 */
/* Change stamps, which keep a persisted listing from undoing the changes that were made through
 * this cache. */
#ifndef ZC_VFS_CHANGE_STAMPS_H
#define ZC_VFS_CHANGE_STAMPS_H

#include "fs/vfs/internal.h"

/* Returns true if the cache's listings pass from mount to mount. Only then are changes stamped,
 * even if this mount lacks --keep-cache. */
bool vfs_inherits_listings(const struct zc_vfs *v);
/* Call this when a source is added, before its first change. It may wait for the index. */
void vfs_stamp_source(struct zc_vfs_source *s);

/* The next three functions record a change. Call them without locks, and only after the directories
 * in memory show the change, because a listing that is persisted later counts as current. */

/* An entry of d has changed. d must be pinned. */
void vfs_stamp_dir(struct vfs_dir *d);
/* The entry at `path` has changed, and its directory is not in memory. */
void vfs_stamp_parents(struct zc_vfs_source *s, const char *path);
/* A directory was renamed from or to `path`. */
void vfs_stamp_tree(struct zc_vfs_source *s, const char *path);

/* Returns the wall-clock time up to which persisted listings of d may lack a change. It may wait
 * for the index. */
int64_t vfs_last_stamp_ns(const struct vfs_dir *d);

#endif
