/* SPDX-License-Identifier: Apache-2.0 */
/* Modification times of directories in stores that have only keys. */
#ifndef ZC_VFS_DIR_MTIME_H
#define ZC_VFS_DIR_MTIME_H

#include "fs/vfs/internal.h"

/* Returns true if d is a directory of a store that has only keys, other than the source's root. */
static inline bool vfs_dir_is_implicit(const struct vfs_dir *d)
{
    return d->src && *d->path && d->src->keys_only;
}
/* Origin of a directory's mtime: a placeholder, or its newest file. */
enum vfs_time { VFS_TIME_GUESS, VFS_TIME_FILES };
/* Sets the mtime of the subdirectory at an entry, unless a better or later one is known. Under
 * d->lock. */
void vfs_entry_update_dir_mtime(struct vfs_dir *d, uint32_t index, int64_t ns, enum vfs_time how);
/* Like vfs_entry_update_dir_mtime, for the directory d itself. Without locks. */
void vfs_dir_set_mtime(struct zc_vfs *v, const struct vfs_dir *d, int64_t ns, enum vfs_time how);
/* Applies the cluster's time of a subdirectory, whose notice this node may have missed. Under
 * d->lock. */
void vfs_entry_apply_shared_mtime(struct vfs_dir *d, uint32_t index);
/* Makes the mtime of a subdirectory unknown, because another directory has taken its path. Under
 * d->lock. */
void vfs_entry_forget_dir_mtime(struct vfs_dir *d, uint32_t index);
/* Tells the cluster that an application has set the mtime of the directory at `path`. */
void vfs_announce_dir_mtime(const struct zc_vfs_source *s, const char *path, int64_t mtime_ns);
/* Derives d's mtime from its entries after a listing. If d has only subdirectories and none has a
 * known mtime, returns the index of the first one; otherwise UINT32_MAX. Without locks. */
uint32_t vfs_dir_derive_mtime(struct zc_vfs *v, struct vfs_dir *d);

#endif
