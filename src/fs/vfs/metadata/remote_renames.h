/* SPDX-License-Identifier: Apache-2.0 */
/* The state of directories to which another mount is renaming a directory. Any locks may be held. */
#ifndef ZC_VFS_REMOTE_RENAMES_H
#define ZC_VFS_REMOTE_RENAMES_H

#include "backend/rename_locks.h"
#include "fs/vfs/internal.h"

static inline enum zc_rename_state vfs_rename_state(const struct vfs_dir *d)
{
    return d->src ? zc_rename_locks_state(d->src->cfg.rename_locks, d->path) : ZC_RENAME_NONE;
}

/* Returns true if d may lack files, because such a rename to it or to an ancestor has not ended. */
static inline bool vfs_is_rename_target(const struct vfs_dir *d)
{
    return vfs_rename_state(d) != ZC_RENAME_NONE;
}

/* Returns -EUCLEAN if that rename has stalled, and otherwise `err`. */
static inline int vfs_rename_error(const struct vfs_dir *d, int err)
{
    return vfs_rename_state(d) == ZC_RENAME_STALLED ? -EUCLEAN : err;
}

#endif
