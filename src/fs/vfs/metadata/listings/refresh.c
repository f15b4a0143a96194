/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Background refresh of listings that are in use, so that applications do not wait when they expire.
 *
 * An open, readlink or opendir in the last quarter of a listing's TTL lists the directory again. The
 * same holds for its ancestors, which the kernel looks up only after they have expired. No timer is
 * involved, so an idle mount sends nothing, and no listing is used beyond its TTL.
 */
#include "fs/vfs/metadata/listing.h"

/* Returns true for the first call with this directory in each second. It spares the other opens
 * all locks. */
static bool refresh_should_check(struct zc_vfs *v, uint32_t id)
{
    _Atomic uint64_t *last = &v->refresh_checks[id % ZC_ARRAY_SIZE(v->refresh_checks)];
    uint64_t now = (uint64_t)id << 32 | vfs_now_s(v);
    return atomic_load(last) != now && atomic_exchange(last, now) != now;
}

static void refresh_dir(struct zc_vfs *v, struct vfs_dir *d, bool uses_all_names)
{
    pthread_mutex_lock(&d->lock);
    /* A large directory of which few names are used is cheaper to query by name. */
    bool pays = uses_all_names || d->live <= VFS_BIG_DIR ||
                d->lookups > d->live / VFS_ENTRIES_PER_SINGLE_LOOKUP;
    bool starts = pays && !d->listing && !vfs_dir_dead(d) && vfs_dir_expires_soon(v, d);
    pthread_mutex_unlock(&d->lock);
    if (starts)
        vfs_list(v, d, NULL);
}

/* Refreshes d, which may be NULL, and its ancestors. Unpins d. */
static void refresh_upwards(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t index;
    while (d) {
        refresh_dir(v, d, false);
        struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
        vfs_dir_unpin(v, d);
        d = parent;
    }
}

void vfs_refresh_ancestors(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    if (refresh_should_check(v, (uint32_t)(node >> 32)))
        refresh_upwards(v, vfs_dir_containing(v, node, &index));
}

void vfs_refresh_listed(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t index;
    refresh_dir(v, d, true);
    if (refresh_should_check(v, d->id))
        refresh_upwards(v, vfs_dir_pin_parent(v, d, &index));
}
