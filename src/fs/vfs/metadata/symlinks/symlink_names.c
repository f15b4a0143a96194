/* SPDX-License-Identifier: Apache-2.0 */
/* Translation between the names of symbolic links as applications see them and the names of the
 * files that store them. */
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include "fs/vfs/metadata/entries/entries.h"

#include <errno.h>
#include <string.h>

void vfs_link_visible_name(struct vfs_dir *d, const struct vfs_entry *e, char name[ZC_NAME_BYTES])
{
    zc_assert_locked(&d->lock);
    size_t shown;
    if (!vfs_entry_is_link(d, e) || !vfs_link_is(name, strlen(name), &shown))
        return;
    name[shown] = '\0';
    /* a real file has that name, so the link keeps its suffix */
    if (vfs_dir_find(d, name) != UINT32_MAX)
        name[shown] = *VFS_LINK_SUFFIX;
}

void vfs_link_stored_name(struct vfs_dir *d, char name[ZC_NAME_BYTES])
{
    pthread_mutex_lock(&d->lock);
    if (vfs_dir_find(d, name) == UINT32_MAX && vfs_link_find(d, name) != UINT32_MAX)
        strcat(name, VFS_LINK_SUFFIX);
    pthread_mutex_unlock(&d->lock);
}

bool vfs_link_is_taken(struct vfs_dir *d, const char *name)
{
    char shown[ZC_NAME_BYTES];
    size_t n = strlen(name);
    vfs_link_is(name, n, &n);
    *(char *)mempcpy(shown, name, n) = '\0';
    pthread_mutex_lock(&d->lock);
    bool taken = vfs_dir_find_shown(d, shown) != UINT32_MAX;
    pthread_mutex_unlock(&d->lock);
    return taken;
}

int vfs_link_new_name(const char *name, char to_name[ZC_NAME_BYTES], char other[ZC_NAME_BYTES])
{
    size_t shown, len = strlen(to_name);
    bool link = vfs_link_is(name, strlen(name), &shown);
    if (vfs_link_is(to_name, len, &shown))
        return 0;
    if (len + strlen(VFS_LINK_SUFFIX) >= ZC_NAME_BYTES)
        return link ? -ENAMETOOLONG : 0;
    strcpy(other, to_name);
    strcat(link ? to_name : other, VFS_LINK_SUFFIX);
    return 0;
}
