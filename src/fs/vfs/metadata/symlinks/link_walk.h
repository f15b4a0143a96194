/* SPDX-License-Identifier: Apache-2.0 */
/* The walk along a link's target, for the targets whose text does not show where they lead. */
#ifndef ZC_VFS_LINK_WALK_H
#define ZC_VFS_LINK_WALK_H

#include "fs/vfs/internal.h"
#include "fs/vfs/metadata/symlinks/link_target.h"

/* Returns true if only a walk can show that `path` stays within the bounds. `path` is the result of
 * link_target_locate for a link of the source s, and `dir` is that link's directory. */
bool link_walk_is_needed(const struct zc_vfs_source *s, const char *dir, const char *path);

/* Receives 0 and an equivalent of the path that has no "..". -EXDEV: the path leaves the bounds, or
 * cannot be shown to stay within them. Other errors come from the store. */
typedef void link_walk_fn(void *user, int err, const char *path);
/* Follows `path` as the kernel would, as far as necessary. Does not block, and may call fn during
 * the call. `s` and `bounds` must stay valid until then. */
void link_walk(struct zc_vfs_source *s, const struct link_bounds *bounds, const char *path,
               link_walk_fn *fn, void *user);

#endif
