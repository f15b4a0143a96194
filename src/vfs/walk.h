/* SPDX-License-Identifier: Apache-2.0 */
/* Goes through the files below a path. */
#ifndef ZC_VFS_WALK_H
#define ZC_VFS_WALK_H

#include "vfs/internal.h"

/* A file: entry `index` of d, which is pinned during the call. Non-zero ends the walk. */
typedef int vfs_walk_file_fn(void *user, struct vfs_dir *d, uint32_t index, uint64_t size);
struct vfs_walk_ops {
    /* A directory that is listed, pinned during the call. Non-zero ends the walk. May be NULL. */
    int (*dir)(void *user, struct vfs_dir *d);
    vfs_walk_file_fn *file;
    void (*failed)(void *user, const char *path, int err); /* a path that cannot be walked */
    /* Is a directory to be listed, or taken as far as it is known? NULL: to be listed. */
    bool (*lists)(void *user, struct vfs_dir *d);
};
/* Blocks. Lists what is not listed, several directories at a time. 0, or what file() returned, or
 * -ENOMEM. */
int vfs_walk(struct zc_vfs *v, const char *path, const struct vfs_walk_ops *ops, void *user);

#endif
