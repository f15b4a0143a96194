/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The arithmetic on the targets of symbolic links, which needs no lookups.
 *
 * A path here is "" for the root, and otherwise has a slash before each component: "/a/b". It has
 * no empty component and no ".". Functions that return a path or a target allocate it.
 */
#ifndef ZC_VFS_LINK_TARGET_H
#define ZC_VFS_LINK_TARGET_H

#include "base/buf.h"

/* The part of the mount that a link must not leave. */
struct link_bounds {
    const char *floor;           /* the highest directory: the root, or a tenant's source */
    const struct zc_buf *mounts; /* as for zc_vfs_readlink */
};

/* Returns in *out the path in the mount at which the kernel continues, if it follows `target` from
 * the directory `dir`, which lies within the bounds. A ".." that comes after a name stays in the
 * path, because the name may be a link. Returns 0, -ENOMEM, or -EXDEV if the target leaves the
 * bounds through any of the mounts. */
int link_target_locate(const struct link_bounds *bounds, const char *dir, const char *target,
                       char **out);
/* Returns true if an absolute path of the caller is in one of the mounts. */
bool link_target_is_mounted(const struct link_bounds *bounds, const char *path);
/* Returns true if a path or a relative target has the component "..". */
bool link_target_climbs(const char *path);
/* Returns the shortest relative target that leads from `dir` to `path`, or NULL without memory. */
char *link_target_between(const char *dir, const char *path);

#endif
