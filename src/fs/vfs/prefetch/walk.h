/* SPDX-License-Identifier: Apache-2.0 */
/* The tree walker, which visits all files below a path. */
#ifndef ZC_VFS_WALK_H
#define ZC_VFS_WALK_H

#include "fs/vfs/prefetch/resolve.h"

/* Called for the file at entry `index` of d, which is pinned during the call. A non-zero result
 * ends the walk. */
typedef int vfs_walk_file_fn(void *user, struct vfs_dir *d, uint32_t index, uint64_t size);
struct vfs_walk_ops {
    /* Called for each directory after it is listed; d is pinned during the call. A non-zero result
     * ends the walk. May be NULL. */
    int (*dir)(void *user, struct vfs_dir *d);
    vfs_walk_file_fn *file;
    void (*failed)(void *user, const char *path, int err); /* a lookup or listing has failed */
    /* Returns true to list the directory, or false to visit only its cached entries. NULL: list all
     * directories. */
    bool (*lists)(void *user, struct vfs_dir *d);

    /* Symbolic links in the walk's path are always followed, and those in the tree are visited as
     * files. With `follows`, the walk visits their targets too, and each file only once. */
    bool follows;
    /* The walk covers all that applications need to reach the files: it also visits the links on
     * the way to them, even if its path is a link that cannot be followed. */
    bool self_contained;
    /* The remaining members may be NULL. */
    /* After its hangup, the walk waits for its requests in flight, and returns -ECANCELED. */
    const struct zc_hangup *client;
    vfs_enter_fn *enter; /* may be called on several threads at once */
    /* Called for the path and each link's target, if it is a directory, before it is listed. */
    int (*tree)(void *user, struct vfs_dir *d);
    /* Called at the end with disjoint paths that contain exactly the visited files. */
    zc_vfs_path_fn *covered;
    /* Called at the end if the walk has met links. */
    void (*links)(void *user, const struct zc_link_stats *stats);
};
/* Walks the tree at `path`, listing uncached directories several at a time. Blocks. Returns 0, a
 * callback's non-zero result, or -ENOMEM. */
int vfs_walk(struct zc_vfs *v, const char *path, const struct vfs_walk_ops *ops, void *user);

#endif
