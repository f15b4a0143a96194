/* SPDX-License-Identifier: Apache-2.0 */
/* Absolute targets that reach the mount through a local link, such as /scratch -> /gpfs/scratch. */
#ifndef ZC_VFS_LOCAL_LINKS_H
#define ZC_VFS_LOCAL_LINKS_H

#include "fs/vfs/metadata/symlinks/link_target.h"

#include <sys/types.h>

/* Resolves the start of an absolute target as `thread` sees it, until it enters one of that thread's
 * mounts of this file system. Returns the equivalent target, or NULL if it enters none. Blocks for
 * other file systems, but never calls this one. */
char *local_links_resolve(const struct link_bounds *bounds, pid_t thread, const char *target);

#endif
