/* SPDX-License-Identifier: Apache-2.0 */
/* Checks of a change that an application has requested. They do not block, and may be called from
 * any thread. */
#ifndef ZC_VFS_WRITABILITY_H
#define ZC_VFS_WRITABILITY_H

#include "fs/vfs/vfs.h"

/* Returns 0 if the source of a file or directory is writable, and otherwise -EROFS. Unlike
 * zc_vfs_is_writable, it logs a remedy for the first refusal in each source. */
int zc_vfs_admit_write(struct zc_vfs *v, uint64_t node);
/* Returns true if `name` in the directory `parent` is the root of a source. */
bool zc_vfs_is_source_root(struct zc_vfs *v, uint64_t parent, const char *name);

#endif
