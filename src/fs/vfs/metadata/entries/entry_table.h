/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations that only the parts of the entry table share. All functions require d->lock. */
#ifndef ZC_VFS_ENTRY_TABLE_H
#define ZC_VFS_ENTRY_TABLE_H

#include "fs/vfs/internal.h"

#define OWNERS_MAX VFS_LOCAL_MTIME /* the higher bits of vfs_entry.owner are flags */
#define OWNER_FLAGS (VFS_EXPLICIT_INO | VFS_LOCAL_MTIME)
/* Marks a mode in zc_vfs.owners that comes from an attribute record, and not from an application on
 * this mount. vfs_entry_owner omits it. It is a file type bit, which earlier releases ignore. */
#define OWNER_MODE_RECORDED 0100000U

/* entry_table.c */
/* Appends an entry for a name that the table lacks. Returns 0 or a negative errno. */
int vfs_table_add(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a);
bool vfs_entry_has_version(const struct vfs_dir *d, const struct vfs_entry *e, const char *version);
/* Schedules the file's cached object for eviction, because this version will not be opened
 * again. */
void vfs_entry_retire(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e);

/* owners.c */
/* Returns the value of vfs_entry.owner for these attributes, and adds them to v->owners if they are
 * new. `was` is the previous value (0 for a new entry). Its flags are kept, and so is its index if
 * memory is short. If the store reports no mode, the previous one stays. */
uint16_t vfs_owner_intern(struct zc_vfs *v, const struct vfs_dir *d, const struct zc_attr *a,
                          uint32_t was);
/* Returns true if the entry has a mode that does not come from an attribute record. */
bool vfs_entry_has_own_mode(struct zc_vfs *v, const struct vfs_entry *e);

#endif
