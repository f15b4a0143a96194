/* SPDX-License-Identifier: Apache-2.0 */
/* The search through the listings of frozen sources. */
#include "fs/vfs/frozen.h"

#include "fs/vfs/metadata/entries/entries.h"

#include <string.h>

/* Stores the pinned directory with this number in *out, or NULL if it is not of a frozen source.
 * Returns false after the last number. */
static bool frozen_dir(struct zc_vfs *v, uint32_t id, struct vfs_dir **out)
{
    pthread_rwlock_rdlock(&v->lock);
    bool exists = id < v->dirs_n;
    struct vfs_dir *d = exists ? v->dirs[id] : NULL;
    *out = d && d->src && d->src->cfg.frozen && !vfs_dir_removed(d) ? d : NULL;
    if (*out)
        vfs_dir_pin(d);
    pthread_rwlock_unlock(&v->lock);
    return exists;
}

char *zc_vfs_find_frozen(struct zc_vfs *v, zc_frozen_fn *fn, void *user)
{
    struct vfs_dir *d;
    char *found = NULL;
    for (uint32_t id = 0; !found && frozen_dir(v, id, &d); id++) {
        if (!d)
            continue;
        pthread_mutex_lock(&d->lock);
        bool listed = d->state == VFS_LISTED && !d->listing;
        uint32_t names = d->names_sum;
        pthread_mutex_unlock(&d->lock);
        /* One source may be mounted at several paths, each with a listing of another time. */
        zc_autofree char *path = listed ? vfs_mount_path(d, NULL) : NULL;
        uint64_t source = zc_hash64(0, d->src->identity, strlen(d->src->identity));
        if (path && fn(user, zc_hash64(source, path, strlen(path)), names))
            found = zc_steal_ptr(&path);
        vfs_dir_unpin(v, d);
    }
    return found;
}
