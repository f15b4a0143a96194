/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stored names of symbolic links. Stores have no links, so the link "latest" is a file
 * "latest.rclonelink" that contains the target, as in rclone. A listing then reveals links without
 * further requests. The directory table holds the stored name. Applications see the name without
 * the suffix, unless a file of that name exists too.
 */
#ifndef ZC_VFS_SYMLINK_NAMES_H
#define ZC_VFS_SYMLINK_NAMES_H

#include "fs/vfs/metadata/entries/entries.h"

#include <string.h>

#define VFS_LINK_SUFFIX ".rclonelink"
#define VFS_LINK_TARGET_MAX 4095 /* bytes, as in Linux */

/* Returns true if the n bytes of `name` end with the link suffix, and sets *shown to the length
 * without it. */
static inline bool vfs_link_is(const char *name, size_t n, size_t *shown)
{
    const size_t suffix = sizeof(VFS_LINK_SUFFIX) - 1;
    if (n <= suffix || memcmp(name + n - suffix, VFS_LINK_SUFFIX, suffix) != 0)
        return false;
    *shown = n - suffix;
    return true;
}
/* Returns true if applications see the entry as a symbolic link. */
static inline bool vfs_entry_is_link(const struct vfs_dir *d, const struct vfs_entry *e)
{
    size_t shown;
    return d->src && !(e->flags & VFS_DIR) &&
           vfs_link_is(vfs_entry_text(d, e), e->name_len, &shown);
}

/* entry_table.c; both functions require d->lock. */
/* Returns the index of the file that stores the link `name`, or UINT32_MAX. */
uint32_t vfs_link_find(struct vfs_dir *d, const char *name);
/* Like vfs_dir_find, for a name as applications see it. */
uint32_t vfs_dir_find_shown(struct vfs_dir *d, const char *name);

/* symlink_names.c */
/* Converts the stored name of the entry e, in place, to the name that applications see. Under
 * d->lock. */
void vfs_link_visible_name(struct vfs_dir *d, const struct vfs_entry *e, char name[ZC_NAME_BYTES]);
/* Converts the target of a rename or link, in place, to its stored name; `name` is the stored name
 * of the source. `other` receives the stored name that the opposite kind (link or file) would have
 * at the target. Calling it again changes nothing. */
int vfs_link_new_name(const char *name, char to_name[ZC_NAME_BYTES], char other[ZC_NAME_BYTES]);
/* Converts a name as applications see it, in place, to its stored name. */
void vfs_link_stored_name(struct vfs_dir *d, char name[ZC_NAME_BYTES]);
/* Returns true if applications already see a file or a link where this stored name would appear. */
bool vfs_link_is_taken(struct vfs_dir *d, const char *name);

/* readlink.c: reads the stored target, wherever it leads. That does not count as an application's
 * use of the link. */
void vfs_link_read(struct zc_vfs *v, uint64_t node, zc_vfs_target_fn *fn, void *user);

#endif
