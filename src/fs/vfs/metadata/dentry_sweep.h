/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The dentry sweep, which invalidates the kernel's entries of whole directories without queueing
 * each name. A directory records only how far the sweep has come, so repeated invalidations merge.
 *
 * A sweep of millions of names takes longer than a writer on another node waits. Meanwhile, an open
 * through an outdated dentry fails with ESTALE, which makes the kernel repeat the lookup. The same
 * applies to opens that waited during a handover.
 */
#ifndef ZC_VFS_DENTRY_SWEEP_H
#define ZC_VFS_DENTRY_SWEEP_H

#include "fs/vfs/internal.h"

/* Schedules a sweep of the directory's stored entries. Returns false if the caller must invalidate
 * the kernel's entries itself. Under d->lock. */
bool vfs_sweep_schedule(struct zc_vfs *v, struct vfs_dir *d, bool check_opens);
/* Records that a lookup has returned the entry. Under d->lock. */
void vfs_sweep_note_lookup(struct vfs_dir *d, uint32_t index);

#endif
