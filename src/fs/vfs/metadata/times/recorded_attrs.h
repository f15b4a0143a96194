/* SPDX-License-Identifier: Apache-2.0 */
/* The exchange between directory entries and attribute records (backend/attrs/table.h). */
#ifndef ZC_VFS_RECORDED_ATTRS_H
#define ZC_VFS_RECORDED_ATTRS_H

#include "backend/attrs/persist.h"
#include "fs/vfs/internal.h"

#include <string.h>

static inline bool vfs_mode_executes(uint32_t mode)
{
    return mode != ZC_ID_UNSET && mode & 0111;
}

/* entry_attr.c: gives an entry the recorded attributes of the file that the store reports as
 * `stored`. Returns true if the entry has changed. Under d->lock. */
bool vfs_attrs_apply(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                     const struct zc_attr *stored);
/* Records the attributes that applications have given to an entry, for this version of its file.
 * Returns false if they need no new record, and otherwise its text. Under d->lock. */
bool vfs_attrs_record(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, const char *version,
                      char text[ZC_ATTRS_TEXT]);
/* Returns true if the entry's record shows that its file has been given this mode. Under
 * d->lock. */
bool vfs_attrs_has_mode(const struct vfs_dir *d, const struct vfs_entry *e, uint32_t mode);
/* Returns true if `name` in the source's directory `dir` is reserved for records and leases. `name`
 * may be a path, or a key that ends in a slash. */
static inline bool vfs_attrs_reserve(const struct zc_vfs_source *s, const char *dir,
                                     const char *name)
{
    const size_t n = strlen(ZC_ATTRS_DIRECTORY);
    return s && (s->cfg.persists_attrs || s->cfg.global_locks) && !*dir &&
           strncmp(name, ZC_ATTRS_DIRECTORY, n) == 0 && (!name[n] || name[n] == '/');
}
/* The job of zc_vfs_apply_attrs. */
void vfs_attrs_run(struct zc_job *job, bool ending);

#endif
