/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of staged files: files that are open for writing or not uploaded yet. The directory
 * entry of such a file has checked_s == VFS_STAGED_S and keeps the attributes of the version that
 * the file replaces. This table maps the entry to the staged file, which has the current size and
 * mtime.
 *
 * An entry and its row in this table change together, under the directory's lock. One check under
 * that lock therefore shows whether a name refers to a stored version or to a staged file.
 */
#ifndef ZC_VFS_STAGED_TABLE_H
#define ZC_VFS_STAGED_TABLE_H

#include "fs/vfs/internal.h"

/* The following functions require d->lock. */
/* Returns the staged file at entry `index` of d, or NULL. It stays valid while the lock is held. */
struct zc_staged *vfs_staged_at(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index);
/* Maps the entry to f. This replaces the entry's previous staged file and f's previous entry. The
 * caller must hold references to both files and pins on both directories. */
void vfs_staged_attach(struct zc_vfs *v, struct zc_staged *f, struct vfs_dir *d, uint32_t index);
/* Removes f from the table. Returns true if `to` has taken over its entry, in which case `to` has
 * one more writer. Returns false if `to` is NULL or can no longer be opened for writing. */
bool vfs_staged_detach(struct zc_vfs *v, struct zc_staged *f, struct zc_staged *to);
/* Returns true if `name` is a staged file that has been idle (zc_staged_is_idle) for the TTL, or at
 * all in a close-to-open source. Under d->lock, as are the next two functions. */
bool vfs_staged_is_expired(struct zc_vfs *v, struct vfs_dir *d, const char *name);
/* Removes `name` if it is an idle staged file and the store has another version. */
void vfs_staged_revalidated(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                            const char *version, int64_t asked_ns);
/* In a close-to-open source, removes the idle staged files that a listing lacks at its end. */
void vfs_staged_listed(struct zc_vfs *v, struct vfs_dir *d);
/* entry_rename.c: adds a new inode for `name`, replacing any entry of that name. f is its staged
 * file, or NULL. `ino` is its st_ino; 0 generates a new one. */
int vfs_dir_put(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                struct zc_staged *f, uint64_t ino, uint32_t *index);
/* entry_rename.c: implements zc_vfs_replace_inode for an entry. */
void vfs_entry_replace_inode(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);

/* The following functions do not require a directory lock. */
/* Calls fn for each staged file in or below the directory `path`, with the table's lock held. */
void vfs_staged_each_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                           void (*fn)(void *user, struct zc_staged *f), void *user);
/* Returns true if a file in or below the directory is open for writing or not uploaded yet. */
bool vfs_has_unsent_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path);
void vfs_staged_free(struct zc_vfs *v);

/* stage_callbacks.c: the callbacks of struct zc_stage_source. */
bool vfs_staged_promoted(struct zc_stage_source *src, struct zc_staged *f,
                         const struct zc_attr *attr);
void vfs_staged_unnamed(struct zc_stage_source *src, struct zc_staged *f, struct zc_staged *former);
void vfs_staged_appeared(struct zc_stage_source *src, const char *path);

#endif
