/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory cache's part in waiting for the directory renames of other mounts.
 *
 * The backend does the waiting (backend/layers/rename_wait.c). Nothing below a known lock counts as
 * cached, so every lookup and listing there reaches it, and finds out whether the lock still exists.
 *
 * If the rename has stalled, a writable source still gets listings and attributes, so that the
 * directory can be removed. Opens, walks and the lookups of missing names then fail with -EUCLEAN.
 */
#include "backend/change_times.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

/* A getattr must not wait, or `ls -l` of the parent would, and so would paths that only pass through
 * an ancestor. The lock's time is close to the one that the directory will have. */
void zc_vfs_listing_delayed(struct zc_vfs_source *s, const char *path, int64_t lock_mtime_ns)
{
    struct zc_vfs *v = s->v;
    struct zc_list ready = ZC_LIST_INIT(ready);
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *d = vfs_path_dir(v, s, path);
    if (d) {
        pthread_mutex_lock(&d->lock);
        zc_list_each_safe (struct vfs_wait, w, &d->waiters, link) {
            if (w->for_mtime) {
                zc_list_del(&w->link);
                zc_list_push_back(&ready, &w->link);
            }
        }
        pthread_mutex_unlock(&d->lock);
    }
    pthread_rwlock_unlock(&v->lock);
    if (zc_list_empty(&ready)) /* otherwise the waiters keep d pinned */
        return;
    vfs_dir_set_mtime(v, d, lock_mtime_ns, VFS_TIME_FILES);
    vfs_list_wake(&ready, 0);
}

void zc_vfs_remote_rename_ended(struct zc_vfs_source *s, const char *path, bool had_stalled)
{
    /* The cluster's shared listings may still show the lock. */
    zc_change_times_note(s->cfg.changes, s->identity, path, ZC_CHANGED_TREE);
    if (had_stalled && s->cfg.writable) /* the cached listings have a part of the files */
        zc_vfs_invalidate(s->v, s, path, ZC_CHANGED_TREE);
}
