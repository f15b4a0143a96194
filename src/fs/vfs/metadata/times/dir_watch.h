/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of changed names, which must move their directory's mtime: Python's importer and model
 * servers list a directory again only if that time has changed.
 *
 * A directory is *watched* once an application has read its names. A digest of the names is kept
 * beside the mtime in the parent's entry, so it outlives the eviction of the listing.
 */
#ifndef ZC_VFS_DIR_WATCH_H
#define ZC_VFS_DIR_WATCH_H

#include "fs/vfs/internal.h"

/* The bits of vfs_entry.watch. */
#define VFS_WATCHED 1U
#define VFS_WATCH_BIG 2U       /* the last listing had over VFS_BIG_DIR names */
#define VFS_WATCH_HELD 4U      /* the mtime moves when the directory is closed */
#define VFS_WATCH_DIGEST (~7U) /* 0: the mtime has moved, and the next listing sets the digest */

enum vfs_watch_event {
    VFS_NAMES_READ,    /* an application has opened the directory */
    VFS_NAMES_CLOSED,  /* it has closed the directory */
    VFS_NAMES_LISTED,  /* a listing has ended, or a lookup has corrected it */
    VFS_NAMES_EDITED,  /* this mount has changed a name, and the table shows that */
    VFS_NAMES_NOTIFIED /* a name has changed, and the table does not show that yet */
};

/* Returns true if the entry of d is a directory whose mtime depends on checks. Under d->lock. */
static inline bool vfs_entry_mtime_is_watched(const struct vfs_dir *d, const struct vfs_entry *e)
{
    return e->flags & VFS_DIR && e->watch && !(e->flags & VFS_GONE) &&
           (!d->src || d->src->keys_only || e->owner & VFS_LOCAL_MTIME);
}

/* dir_watch.c */
/* Updates the digest and the mtime of d. Without locks. */
void vfs_watch_note(struct zc_vfs *v, struct vfs_dir *d, enum vfs_watch_event event);
/* Notes VFS_NAMES_NOTIFIED for a change at this time since the epoch. An earlier time than the
 * mtime, or 0, moves the mtime by the smallest step. Under v->lock. */
void vfs_watch_note_notified(struct zc_vfs *v, struct vfs_dir *d, int64_t at_ns);
/* The same for the subdirectory `name` of d, which has no valid listing. */
void vfs_watch_note_unlisted(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                             struct zc_dir_change change);
/* Returns the watch bits of d. Without locks. */
uint32_t vfs_watch_of(struct zc_vfs *v, struct vfs_dir *d);

/* dir_check.c: lists the watched directory `node` if that is due, and calls fn within about a
 * second, with the time for which its mtime stays valid. Without locks. */
typedef void vfs_checked_fn(void *user, int64_t valid_ns);
void vfs_dir_check(struct zc_vfs *v, uint64_t node, vfs_checked_fn *fn, void *user);

#endif
