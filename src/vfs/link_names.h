/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Symbolic links. Stores have none, so a link "latest" is a file "latest.rclonelink" whose bytes are the
 * target, as rclone has it: listings show such a file without a further request. The table keeps the
 * file's own name. Programs see the link's, unless there is a file of that name, too.
 */
#ifndef ZC_VFS_LINK_NAMES_H
#define ZC_VFS_LINK_NAMES_H

#include "vfs/internal.h"

#include <string.h>

#define VFS_LINK_SUFFIX ".rclonelink"

/* Is it the name of such a file? *shown: how long the name of the link is. */
static inline bool vfs_link_is(const char *name, size_t n, size_t *shown)
{
    const size_t suffix = sizeof(VFS_LINK_SUFFIX) - 1;
    if (n <= suffix || memcmp(name + n - suffix, VFS_LINK_SUFFIX, suffix) != 0)
        return false;
    *shown = n - suffix;
    return true;
}
/* Is the entry one that programs see as a link? */
static inline bool vfs_entry_is_link(const struct vfs_dir *d, const struct vfs_entry *e)
{
    size_t shown;
    return d->src && !(e->flags & VFS_DIR) &&
           vfs_link_is(vfs_entry_text(d, e), e->name_len, &shown);
}

/* table.c. Under d->lock. */
/* The place of the file of a link, or UINT32_MAX. */
uint32_t vfs_link_find(struct vfs_dir *d, const char *name);
/* As vfs_dir_find, for a name as programs see it. */
uint32_t vfs_dir_find_shown(struct vfs_dir *d, const char *name);

/* link_names.c */
/* Cuts the name of an entry to what programs see. Under d->lock. */
void vfs_link_cut(struct vfs_dir *d, const struct vfs_entry *e, char name[ZC_NAME_BYTES]);
/* Turns the new name of what is called `name` in its table into that in the table. *other: the name there of
   what programs may see at the new name though it is of the other kind, a link or no link. A second call
   changes nothing. */
int vfs_link_new_name(const char *name, char to_name[ZC_NAME_BYTES], char other[ZC_NAME_BYTES]);
/* Turns a name as programs see it into that in the table. */
void vfs_link_own_name(struct vfs_dir *d, char name[ZC_NAME_BYTES]);
/* Do programs see a file or a link where this name of the table would be shown? */
bool vfs_link_is_taken(struct vfs_dir *d, const char *name);

#endif
