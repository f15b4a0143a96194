/* SPDX-License-Identifier: Apache-2.0 */
/* The entries of a directory, and the objects that they stand for. */
#ifndef ZC_VFS_ENTRIES_H
#define ZC_VFS_ENTRIES_H

#include "fs/vfs/internal.h"

/* entry_table.c, entry_attr.c and entry_merge.c: the table of entries. All functions require
 * d->lock unless they say otherwise. */
uint32_t vfs_dir_find(struct vfs_dir *d, const char *name); /* UINT32_MAX: not found */
/* Returns an entry's share of vfs_dir.names_sum, which is the same after a rename of d. */
uint32_t vfs_entry_name_summand(const struct vfs_dir *d, const struct vfs_entry *e);
/* Returns true if the table has a valid positive or negative answer for this name. */
bool vfs_dir_can_answer(struct zc_vfs *v, struct vfs_dir *d, const char *name);
/* Adds or updates an entry with attributes from the store. `name` must not point into the table's
 * own text, which may move. */
int vfs_dir_merge(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                  uint32_t *index);
/* Like vfs_dir_merge, for the response to a request that was sent when vfs_changes_now() was
 * `asked`. Local changes made since then take precedence. Returns 1 if one of them has removed the
 * name. */
int vfs_dir_merge_response(struct zc_vfs *v, struct vfs_dir *d, uint32_t asked, const char *name,
                           const struct zc_attr *a, uint32_t *index);
void vfs_dir_mark_gone(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Schedules the cached objects of the directory's files for eviction, because the store no longer
 * has the directory. */
void vfs_dir_retire(struct zc_vfs *v, struct vfs_dir *d);
/* Compacts the table by freeing the names of deleted files. Their entries stay, because entry
 * indexes are part of inode numbers. */
void vfs_dir_compact(struct vfs_dir *d);
/* Like vfs_dir_mark_gone, for a file that the store may still have: its cached object is kept. */
void vfs_dir_forget(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Like vfs_dir_mark_gone, for an entry that this mount removes or replaces; sets VFS_UNLINKED_S. */
void vfs_dir_mark_unlinked(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* entry_rename.c: moves the inode at entry `from` of d to `name` in `to`, with the attributes a,
 * and replaces any entry of that name. f is its staged file, or NULL. Takes both directory
 * locks. */
int vfs_entry_rename(struct zc_vfs *v, struct vfs_dir *d, uint32_t from, struct vfs_dir *to,
                     const char *name, const struct zc_attr *a, struct zc_staged *f,
                     uint32_t *index);
/* Like vfs_entry_rename, for the directory at entry `index` of d and everything below it. */
int vfs_dir_rename(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct vfs_dir *to,
                   const char *to_name, const struct zc_attr *a);
/* After a directory rename, moves the cached objects of its files to their new paths. May wait for
 * the cache disk. Without locks. */
void vfs_dirs_recache(struct zc_vfs *v, struct zc_vfs_source *s, const char *from, const char *to);
/* Moves the cached object of one file whose copy got a different version in a directory rename, and
 * updates its entry. */
void vfs_file_copied(struct zc_vfs *v, struct zc_vfs_source *s, const struct zc_fetch_file *from,
                     const struct zc_fetch_file *to);
/* Marks the directory at entry `index` of d, and all directories below it, as removed or replaced
 * by this mount. Without locks. */
void vfs_dir_unlinked(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Gives a file's entry a new version and attributes. 0 or -ENOMEM. */
int vfs_entry_set(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, const struct zc_attr *a);
/* Applies the owner, group and mode that `set` contains to an entry. */
void vfs_entry_set_owner(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                         const struct zc_set *set);
/* Applies the mode and mtime in `set` to an entry of a store that has only keys. They hold until
 * the file gets a new version from another client. */
void vfs_entry_set_local(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                         const struct zc_set *set);
/* Returns the attributes that vfs_entry_set_local has given to an entry. */
struct zc_set vfs_entry_local(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index);
/* Ends a complete listing: marks the entries without VFS_SEEN as gone. Clears VFS_SEEN, VFS_ORDERED
 * and, unless the listing is torn, VFS_STALE. Returns true if all remaining entries had
 * VFS_ORDERED. */
bool vfs_dir_sweep(struct zc_vfs *v, struct vfs_dir *d);
void vfs_dir_clear_seen(struct vfs_dir *d); /* clears VFS_SEEN and VFS_ORDERED */
void vfs_dir_shrink(struct vfs_dir *d);     /* frees the table's unused capacity */
void vfs_table_free(struct vfs_dir *d);
void vfs_entry_node(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out);
/* Like vfs_entry_node, and also counts a kernel reference to the inode. */
void vfs_entry_ref_node(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out);
/* Returns the entry's st_ino: its explicit value if it has one, else a hash of its name and
 * version. */
uint64_t vfs_entry_ino(const struct vfs_dir *d, const struct vfs_entry *e);
/* Sets an explicit st_ino. If memory is short, the entry keeps its current one. */
void vfs_entry_set_ino(struct vfs_dir *d, uint32_t index, uint64_t ino);
/* Gives a locally created entry a unique st_ino. */
void vfs_entry_new_ino(struct vfs_dir *d, uint32_t index);
struct vfs_owner vfs_entry_owner(struct zc_vfs *v, const struct vfs_entry *e);
/* Returns the mode and owner that applications see. The options of the source (of the mount, if s
 * is NULL) take precedence over the store's values, and those over the daemon's defaults. */
struct vfs_owner vfs_owner_shown(const struct zc_vfs *v, const struct zc_vfs_source *s, bool is_dir,
                                 struct vfs_owner stored);
/* Adds execute permission wherever the mode allows reading. */
static inline uint32_t vfs_mode_executable(uint32_t mode)
{
    return mode | (mode & 0444) >> 2;
}
/* Returns the entry's name. The pointer is valid until the table changes. */
static inline const char *vfs_entry_text(const struct vfs_dir *d, const struct vfs_entry *e)
{
    return d->text + e->text + (e->flags & VFS_MTIME_NS ? sizeof(int64_t) : 0) +
           (e->owner & VFS_EXPLICIT_INO ? sizeof(uint64_t) : 0);
}
int64_t vfs_entry_mtime(const struct vfs_dir *d, const struct vfs_entry *e);
/* Returns true if mtime_ns is a real change of the entry's mtime, and not the same change as dated
 * by the store's clock. */
bool vfs_entry_time_differs(const struct vfs_dir *d, const struct vfs_entry *e, int64_t mtime_ns);
void vfs_entry_set_mtime(struct vfs_dir *d, uint32_t index, int64_t mtime_ns);
void vfs_entry_version(const struct vfs_dir *d, const struct vfs_entry *e,
                       char out[ZC_VERSION_MAX + 1]);
/* Returns the entry's attributes as the store reported them. The result points to `version`. */
struct zc_attr vfs_entry_attr(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e,
                              char version[ZC_VERSION_MAX + 1]);

/* entry_object.c: the objects that entries stand for */
/* Opens the object of an entry. Even with ZC_FOR_NOWAIT it opens an object that is not fully cached.
 * -EBUSY: the file is staged; if f is not NULL, *f then gets a reference to it. */
int vfs_entry_open(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, enum zc_opener who,
                   struct zc_object **out, struct zc_staged **f);
int vfs_entry_objid(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_objid *out);
/* Calls fn for a file as zc_vfs_each_object does, unless the file has been removed. */
int vfs_entry_report(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, zc_vfs_object_fn *fn,
                     void *user);
/* Like zc_fetch_progress, but the caller must set out->path. -EBUSY: the file is staged. */
int vfs_entry_progress(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_loading *out);
/* Opens an entry's object in order to prefetch it. -EEXIST: it is empty or cached, or is small and
 * being fetched. -ENOSPC: it is larger than `most`, or zc_cache_fits refuses it. Other errors as for
 * vfs_entry_open. */
int vfs_entry_open_for_prefetch(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, uint64_t most,
                                unsigned spaces, struct zc_object **out);

#endif
