/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Contradictions: lookups that prove a cached listing outdated.
 *
 * An application that has found a marker such as _SUCCESS must also find the files that were stored
 * before it. So readers of that directory, and of those below it, need a listing that began after
 * the lookup. The cached listings keep their TTL for lookups, so that no open waits.
 *
 * Contradictions are numbered, and a listing records the last number at its start. A reader searches
 * its ancestors, which spares the lookup a walk of the whole tree.
 */
#ifndef ZC_VFS_CONTRADICTION_H
#define ZC_VFS_CONTRADICTION_H

#include "fs/vfs/internal.h"

/* Returns true if d has a listing that a lookup can contradict. An invalidated one is expected to
 * differ, and the notices of its writer cover the directories below it. Under d->lock. */
bool vfs_listing_can_be_contradicted(const struct vfs_dir *d);
/* Records a contradiction of d's listing. Under d->lock. */
void vfs_contradiction_note(struct zc_vfs *v, struct vfs_dir *d);
/* Returns the number of the last contradiction in or above d, or 0. Without locks. */
uint64_t vfs_contradiction_last(struct zc_vfs *v, const struct vfs_dir *d);
/* The same under v->lock. */
uint64_t vfs_contradiction_last_locked(struct zc_vfs *v, const struct vfs_dir *d);
/* Returns true if d must be listed again because of this contradiction. Like an expired listing, an
 * outdated one may stay in use while the store is unreachable. Under d->lock. */
bool vfs_listing_is_outdated(struct zc_vfs *v, const struct vfs_dir *d, uint64_t contradiction);

#endif
