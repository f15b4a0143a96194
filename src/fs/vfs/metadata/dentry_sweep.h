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

#define SWEEP_REFUSAL_SLOTS 32

struct vfs_sweep {
    uint32_t next, end; /* the entries that remain in this lap */
    bool again;         /* an invalidation arrived during this lap */
    /* By entry index: the vfs time until which the retry of a refused open is expected. */
    uint32_t retry_until_s[SWEEP_REFUSAL_SLOTS];
    /* One bit per entry below `end`. The kernel retries an open only once, so an entry that was
     * looked up since the invalidation must not be refused. */
    uint8_t looked_up[];
};

/* Schedules a sweep of the directory's stored entries. Returns false if the caller must invalidate
 * the kernel's entries itself. Under d->lock. */
bool vfs_sweep_schedule(struct zc_vfs *v, struct vfs_dir *d, bool check_opens);

/* Records that a lookup has returned the entry. `s` may be NULL. Under the directory's lock. */
static inline void vfs_sweep_admit(struct vfs_sweep *s, uint32_t index)
{
    if (s && index < s->end)
        s->looked_up[index / 8] |= (uint8_t)(1U << index % 8);
}

#endif
