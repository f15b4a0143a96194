/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Modification times of directories in stores that have only keys (S3). There, a directory exists
 * as long as a key lies below it, and has no mtime.
 *
 * Applications select directories by time, for example to keep the newest checkpoints. So a
 * directory gets the mtime of its newest file, or of its newest subdirectory if it has no files, or
 * the time of a later change (dir_watch.h), which may be one that the cluster has recorded
 * (backend/shared_mtimes.h). The mtime decreases only if another directory takes the path. A
 * directory with an unknown mtime is listed when an application asks for its attributes; if it is
 * empty and has no record, it gets the time of the mount.
 */
#include "backend/shared_mtimes.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/times/dir_mtime.h"
#include "fs/vfs/metadata/times/dir_watch.h"

/* Returns the cluster's time of a subdirectory of d, or 0. */
static int64_t entry_shared_mtime(const struct vfs_dir *d, const struct vfs_entry *e)
{
    if (!d->src || !d->src->keys_only || d->src->cfg.frozen ||
        zc_shared_mtimes_is_empty(d->src->cfg.mtimes))
        return 0;
    uint64_t key = zc_shared_mtimes_dir_key(d->src->identity, d->path, vfs_entry_text(d, e));
    return zc_shared_mtimes_find_dir(d->src->cfg.mtimes, key);
}

static void entry_advance_mtime(struct vfs_dir *d, uint32_t index, int64_t ns)
{
    bool was_known = vfs_entry_mtime(d, &d->entries[index]) != 0;
    vfs_entry_set_mtime(d, index, ns);
    if (was_known && d->entries[index].watch) { /* the same change must not move the time again */
        d->entries[index].watch &= ~VFS_WATCH_DIGEST;
        vfs_invalidate_dir_attrs(d->src->v, vfs_number_of(d->src->v, vfs_node(d->id, index), NULL));
    }
}

void vfs_entry_apply_shared_mtime(struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    int64_t known = vfs_entry_mtime(d, &d->entries[index]);
    /* An unknown time needs a listing first, because other clients may have added files since. */
    int64_t shared = known ? entry_shared_mtime(d, &d->entries[index]) : 0;
    if (shared && shared > known)
        entry_advance_mtime(d, index, shared);
}

void vfs_entry_forget_dir_mtime(struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    vfs_entry_set_mtime(d, index, 0);
    d->entries[index].watch &= ~VFS_WATCH_DIGEST; /* the other names are no change */
}

void vfs_announce_dir_mtime(const struct zc_vfs_source *s, const char *path, int64_t mtime_ns)
{
    if (s->cfg.announce_dir_time)
        s->cfg.announce_dir_time(s->cfg.announce_user,
                                 zc_shared_mtimes_dir_key(s->identity, "", path), mtime_ns);
}

void vfs_entry_update_dir_mtime(struct vfs_dir *d, uint32_t index, int64_t ns, enum vfs_time how)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    int64_t known = vfs_entry_mtime(d, e);
    switch (how) {
    case VFS_TIME_GUESS:
        if (!known) {
            int64_t shared = entry_shared_mtime(d, e);
            entry_advance_mtime(d, index, shared ? shared : ns);
        }
        break;
    case VFS_TIME_FILES:
        if (ns > known && vfs_entry_time_differs(d, e, ns))
            entry_advance_mtime(d, index, ns);
        break;
    }
    vfs_entry_apply_shared_mtime(d, index);
}

void vfs_dir_set_mtime(struct zc_vfs *v, const struct vfs_dir *d, int64_t ns, enum vfs_time how)
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *parent = v->dirs[d->parent];
    pthread_mutex_lock(&parent->lock);
    vfs_entry_update_dir_mtime(parent, d->parent_index, ns, how);
    pthread_mutex_unlock(&parent->lock);
    pthread_rwlock_unlock(&v->lock);
}

uint32_t vfs_dir_derive_mtime(struct zc_vfs *v, struct vfs_dir *d)
{
    int64_t newest[2] = {0}; /* newest mtime of a file [0] and of a subdirectory [1] */
    uint32_t folder = UINT32_MAX;
    if (!vfs_dir_is_implicit(d))
        return folder;
    pthread_mutex_lock(&d->lock);
    for (uint32_t i = d->n; i-- > 0;) {
        bool is_dir = d->entries[i].flags & VFS_DIR;
        if (d->entries[i].flags & VFS_GONE)
            continue;
        newest[is_dir] = ZC_MAX(newest[is_dir], vfs_entry_mtime(d, &d->entries[i]));
        folder = is_dir ? i : folder;
    }
    pthread_mutex_unlock(&d->lock);
    int64_t ns = newest[0] ? newest[0] : newest[1];
    if (ns)
        vfs_dir_set_mtime(v, d, ns, VFS_TIME_FILES);
    return ns ? UINT32_MAX : folder;
}
