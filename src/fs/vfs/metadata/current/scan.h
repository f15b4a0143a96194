/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans in a close-to-open source. `ls -l`, `find` and `rm -r` look up each name that they read, and
 * a query for each would take a round trip. So while a thread reads a directory, a recent listing
 * answers its lookups there. Other threads always query the store.
 *
 * The kernel does not say whether a lookup belongs to an open. An entry that a scan has answered is
 * therefore marked, and its open queries the store.
 *
 * All functions require d->lock.
 */
#ifndef ZC_VFS_SCAN_H
#define ZC_VFS_SCAN_H

#include "fs/vfs/internal.h"

#define VFS_NO_THREAD (-1) /* for a lookup that no scan may answer */

/* The part of a directory handle that describes its reader. */
struct vfs_scan {
    struct zc_list link; /* in d->scan.readers from the first readdir on */
    pid_t thread;
    /* d->n at the last readdir. A later entry is a new version, which the retry of an open must not
     * take from the table, because the kernel retries only once. */
    uint32_t end;
};

/* Returns true, and marks the entry, if it may answer this thread's lookup. */
bool vfs_scan_answers(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, pid_t thread);
/* Returns true if the thread's scan has outlasted a listing that saved more requests than it took. */
bool vfs_scan_needs_listing(const struct vfs_dir *d, uint32_t index, pid_t thread);
/* Removes the entry's mark, after the store has confirmed it for a call that began at began_ns. */
void vfs_scan_unmark(struct vfs_dir *d, uint32_t index, int64_t began_ns);
/* Marks all entries, because the previous daemon's marks are unknown. 0 or -ENOMEM. */
int vfs_scan_mark_all(struct vfs_dir *d);
bool vfs_scan_is_marked(const struct vfs_dir *d, uint32_t index);

#endif
