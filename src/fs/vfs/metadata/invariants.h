/* SPDX-License-Identifier: Apache-2.0 */
/* The check of a directory's invariants, in the programs that enable it (base/invariant.h). */
#ifndef ZC_VFS_INVARIANTS_H
#define ZC_VFS_INVARIANTS_H

#include "fs/vfs/internal.h"

/* Checks the conditions that hold whenever d->lock is released. Under d->lock. */
void vfs_dir_check_invariants(struct zc_vfs *v, struct vfs_dir *d);

#endif
