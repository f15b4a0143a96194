/* SPDX-License-Identifier: Apache-2.0 */
/* Directories that this mount has just created, whose first lookup needs no listing. */
#ifndef ZC_VFS_NEW_DIR_H
#define ZC_VFS_NEW_DIR_H

#include "fs/vfs/internal.h"

/* Adds the directory that mkdir has created to `parent`, fills *node and counts a kernel reference.
 * Returns 0 or -ENOMEM. Without locks. */
int vfs_new_dir_add(struct zc_vfs *v, struct vfs_dir *parent, const char *name,
                    const struct zc_attr *attr, struct zc_node *node);
/* Call this before a lookup in d. Gives d an empty listing if it is new. Under d->lock. */
void vfs_new_dir_assume_empty(struct zc_vfs *v, struct vfs_dir *d);

#endif
