/* SPDX-License-Identifier: Apache-2.0 */
/* The check that keeps links from other clients of a store inside the mount. */
#ifndef ZC_VFS_LINK_CHECK_H
#define ZC_VFS_LINK_CHECK_H

#include "fs/vfs/internal.h"

/* Like zc_vfs_readlink, but does not count as an application's use of the link. */
void vfs_link_read_checked(struct zc_vfs *v, uint64_t node, pid_t thread,
                           const struct zc_buf *mounts, zc_vfs_target_fn *fn, void *user);
/* Returns true if the kernel view may follow a link in d without the daemon. Does not block. */
bool vfs_link_suits_view(const struct vfs_dir *d, const char *target);

#endif
