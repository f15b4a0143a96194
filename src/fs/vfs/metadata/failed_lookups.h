/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lookups in writable sources that an outage has just failed.
 *
 * Python's zipfile takes a failed open for update to mean that the file is missing, and at once tries
 * "w+b" and "wb". If the store returns meanwhile, that would erase the archive. So a failure is
 * remembered for the thread's next two lookups of the name, as long as its calls follow each other
 * within a second, and their opens must not truncate the file.
 *
 * Threads: any, with any locks.
 */
#ifndef ZC_VFS_FAILED_LOOKUPS_H
#define ZC_VFS_FAILED_LOOKUPS_H

#include "fs/vfs/internal.h"

struct vfs_lookup_key {
    const struct vfs_dir *d;
    const char *name;
    pid_t thread; /* a failure of VFS_NO_THREAD counts for all threads */
};

/* Removes the record of a lookup that begins. Returns the number of successful lookups since the
 * failure, including this one, or 0 if there is no record. */
unsigned vfs_failed_lookup_take(struct zc_vfs *v, struct vfs_lookup_key key);
/* Records a failure if `successes` is 0, and otherwise puts the taken record back. */
void vfs_failed_lookup_note(struct zc_vfs *v, struct vfs_lookup_key key, unsigned successes);
void vfs_failed_lookups_free(struct zc_vfs *v);

#endif
