/* SPDX-License-Identifier: Apache-2.0 */
/* The numbering of lookups that have contradicted a cached listing. */
#include "fs/vfs/metadata/listings/contradiction.h"

#include "backend/change_times.h"

bool vfs_listing_can_be_contradicted(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    return d->state == VFS_LISTED && d->listed_s && !d->src->cfg.frozen;
}

void vfs_contradiction_note(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    /* The time comes first: a listing with the new number must reject the cluster's older pages. */
    zc_change_times_note(d->src->cfg.changes, d->src->identity, d->path, ZC_CHANGED_TREE);
    atomic_store(&d->contradiction.last, atomic_fetch_add(&v->contradictions, 1) + 1);
}

uint64_t vfs_contradiction_last_locked(struct zc_vfs *v, const struct vfs_dir *d)
{
    zc_assert_locked(&v->lock);
    uint64_t last = 0;
    for (; d; d = v->dirs[d->parent])
        last = ZC_MAX(last, atomic_load(&d->contradiction.last));
    return last;
}

uint64_t vfs_contradiction_last(struct zc_vfs *v, const struct vfs_dir *d)
{
    pthread_rwlock_rdlock(&v->lock);
    uint64_t last = vfs_contradiction_last_locked(v, d);
    pthread_rwlock_unlock(&v->lock);
    return last;
}

bool vfs_listing_is_outdated(struct zc_vfs *v, const struct vfs_dir *d, uint64_t contradiction)
{
    zc_assert_locked(&d->lock);
    return d->contradiction.before_listed < contradiction &&
           !(vfs_serves_expired(d->src) && vfs_is_unreachable(v, d->src));
}
