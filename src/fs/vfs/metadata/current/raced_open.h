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

#include "base/digest.h"
#include "fs/vfs/internal.h"

#include <string.h>

#define VFS_RACED_NS ZC_NS_PER_S

/* Notes that the store has replaced the file's version before it was downloaded. */
static inline void vfs_raced_note(struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    if (!vfs_is_close_to_open(d))
        return;
    d->raced.name_hash = zc_hash64(0, name, strlen(name));
    d->raced.until_ns = zc_now_ns() + VFS_RACED_NS;
}

/* Returns true if that has just happened to this name. */
static inline bool vfs_is_raced(const struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    return d->raced.until_ns && zc_now_ns() < d->raced.until_ns &&
           d->raced.name_hash == zc_hash64(0, name, strlen(name));
}

#endif
