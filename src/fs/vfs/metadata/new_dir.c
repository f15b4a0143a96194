/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The empty listing of a directory that this mount has just created in a store that has only keys.
 *
 * A successful mkdir proves only that the marker was missing: other clients write keys without one.
 * But a listing of the parent that lacks the name proves that no key lay below it at that time. The
 * new directory inherits the time of that listing, so other clients' files appear within the TTL.
 *
 * The inherited listing is used only by a lookup that follows the mkdir at once, as when a tool
 * creates a file. An application that waits for another machine to fill its new directory gets a
 * listing from the store. So does every application without --write-back, because the inherited
 * listing can hide a file that was written just after the mkdir.
 */
#include "fs/vfs/metadata/new_dir.h"

#include "fs/vfs/metadata/staged_table.h"

#define NEW_DIR_NS ZC_NS_PER_S

int vfs_new_dir_add(struct zc_vfs *v, struct vfs_dir *parent, const char *name,
                    const struct zc_attr *attr, struct zc_node *node)
{
    uint32_t index;
    /* This lock excludes invalidations, which would miss a directory that is not in memory yet. */
    pthread_rwlock_wrlock(&v->lock);
    pthread_mutex_lock(&parent->lock);
    bool absent = parent->state == VFS_LISTED && vfs_dir_find(parent, name) == UINT32_MAX;
    bool inherits = parent->src->keys_only && parent->src->cfg.write_back;
    uint32_t absent_s = absent && inherits ? parent->listed_s : 0;
    int r = vfs_dir_put(v, parent, name, attr, NULL, 0, &index);
    if (r == 0) {
        parent->entries[index].owner |= VFS_LOCAL_MTIME;
        vfs_entry_ref_node(v, parent, index, node);
    }
    pthread_mutex_unlock(&parent->lock);
    struct vfs_dir *d = r == 0 && absent_s ? vfs_dir_load(v, parent, index) : NULL;
    if (d) {
        pthread_mutex_lock(&d->lock);
        d->listed_s = absent_s; /* an invalidation resets it */
        d->created_ns = zc_now_ns();
        d->marker_ns = attr->mtime_ns;
        pthread_mutex_unlock(&d->lock);
    }
    pthread_rwlock_unlock(&v->lock);
    return r;
}

void vfs_new_dir_assume_empty(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (!d->created_ns)
        return;
    bool is_new = zc_now_ns() - d->created_ns < NEW_DIR_NS && d->n == 0 && !d->listing;
    if (is_new && d->listed_s && vfs_negative_ttl_ns(v, d, d->listed_s) > 0)
        d->state = VFS_LISTED;
    d->created_ns = 0;
}
