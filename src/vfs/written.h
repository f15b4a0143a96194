/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of files that are written here, or whose bytes the store does not have yet. The entry of
 * such a file has VFS_WRITTEN_S in place of a time, and keeps the attributes of the version that the file
 * replaces. The table leads from the entry to the staging file, which tells size and time.
 *
 * An entry and its row change together, under the directory's lock. So one look under that lock tells
 * whether a name stands for a version or for a staging file.
 */
#ifndef ZC_VFS_WRITTEN_H
#define ZC_VFS_WRITTEN_H

#include "vfs/internal.h"

/* Under d->lock: */
/* The file at entry `index` of d, or NULL. It stays as long as the lock is held. */
struct zc_staged *vfs_written_at(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index);
/* f is at that entry from now on, in place of another file there, and leaves the entry that it had. The
   caller has references to both files, and has pinned both directories. */
void vfs_written_enter(struct zc_vfs *v, struct zc_staged *f, struct vfs_dir *d, uint32_t index);
/* Takes f out of the table. True: `to`, which may be NULL, has its entry and one more writer. False: a
   writer could not open that. */
bool vfs_written_leave(struct zc_vfs *v, struct zc_staged *f, struct zc_staged *to);
/* move.c: puts a name into the table as a new inode, in place of what has it. f: it is this file, or
   NULL. ino: its st_ino; 0: a new one. */
int vfs_dir_put(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                struct zc_staged *f, uint64_t ino, uint32_t *index);
/* move.c: see zc_vfs_renew. */
void vfs_entry_renew(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);

/* Without locks: */
/* Calls fn for what is written in the directory or below, with the lock of the table held. */
void vfs_written_each_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                            void (*fn)(void *user, struct zc_staged *f), void *user);
/* Is any of it still written, or not in the store yet? */
bool vfs_written_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path);
void vfs_written_free(struct zc_vfs *v);

/* settled.c: those of struct zc_stage_source. */
bool vfs_written_settled(struct zc_stage_source *src, struct zc_staged *f,
                         const struct zc_attr *attr);
void vfs_written_unnamed(struct zc_stage_source *src, struct zc_staged *f,
                         struct zc_staged *former);
void vfs_written_appeared(struct zc_stage_source *src, const char *path);

#endif
