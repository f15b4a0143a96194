/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trimmer, which shrinks the directory cache. The kernel caches names for as long as it has
 * memory, and each of them keeps its directory in memory here.
 *
 * Once there are more than vfs->keep entries, a worker scans all directories about once a second. A
 * directory that has been unused for a while is dropped. If the kernel references its inodes, the
 * kernel is asked to prune them, and the directory is dropped in a later round. The fuller the
 * cache, the shorter the idle time. A dropped directory is listed again when it is needed.
 *
 * Two kinds of directory are trimmed regardless of the total. One has many more deleted entries
 * than live ones; while it is in use, only the names of the deleted entries are freed. The other
 * was removed by another machine, so its files were never removed one by one.
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/invariants.h"
#include "fs/vfs/metadata/entries/inode_map.h"

#include <malloc.h>

#define TRIM_PRUNE_INTERVAL 60u /* rounds before the kernel is asked again to prune a directory */
#define TRIM_NODES 512u         /* inodes per prune request */
#define TRIM_COMPACTED_AGE 5u
#define TRIM_FREED 10000u /* entries freed in one round, above which malloc_trim is called */

/* Returns the number of idle rounds after which a directory is dropped. */
static uint32_t trim_age(struct zc_vfs *v)
{
    uint64_t held = vfs_cached_entries(v);
    if (held > 16 * v->keep)
        return 1;
    return held > 2 * v->keep ? 5 : 30;
}

/* Asks the kernel to prune all inodes of d that it references. d must be pinned. */
static void trim_request_prune(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_vfs_prune_fn *fn = atomic_load(&v->let_go);
    uint64_t nodes[TRIM_NODES];
    struct zc_vfs_prune l = {
        .dir = vfs_dir_node(v, d), .nodes = nodes, .opened = atomic_load(&d->opened)};
    uint32_t i = 0, n = 1;
    while (fn && i < n && !atomic_load(&v->ending)) {
        l.n = 0;
        pthread_mutex_lock(&d->lock);
        n = d->n;
        for (; i < n && l.n < TRIM_NODES; i++) {
            /* Skip an entry whose inode was renamed away; it is pruned with its new directory. */
            uint64_t place = vfs_node(d->id, i);
            if (d->entries[i].flags & VFS_KERNEL_REF && vfs_position_of(v, place) == place)
                nodes[l.n++] = vfs_number_of(v, place, NULL);
        }
        pthread_mutex_unlock(&d->lock);
        if (l.n)
            fn(atomic_load(&v->let_go_user), &l);
    }
}

/* Drops the directory if it has been idle for `age` rounds, or first asks the kernel to prune its
 * inodes. Returns true if it was dropped. */
static bool trim_dir(struct zc_vfs *v, uint32_t id, uint32_t age)
{
    uint32_t round = atomic_load(&v->round);
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *d = v->dirs[id];
    bool old = d && atomic_load(&d->pins) == 0 && round - atomic_load(&d->used) >= age;
    bool held = old && (atomic_load(&d->krefs) > 0 || atomic_load(&d->renamed_in) > 0);
    bool ask = held && (!d->asked || round - d->asked >= TRIM_PRUNE_INTERVAL);
    if (ask) {
        d->asked = round;
        vfs_dir_pin(d);
    }
    pthread_rwlock_unlock(&v->lock);
    if (ask) {
        trim_request_prune(v, d);
        vfs_dir_unpin(v, d);
    }
    return old && !held && vfs_dir_drop(v, id);
}

/* Returns true if the store no longer has this directory or one of its ancestors. */
static bool trim_has_vanished(struct zc_vfs *v, const struct vfs_dir *d)
{
    zc_assert_locked(&v->lock);
    bool lost = false;
    for (; !lost && d->parent; d = v->dirs[d->parent]) {
        struct vfs_dir *above = v->dirs[d->parent];
        pthread_mutex_lock(&above->lock);
        const struct vfs_entry *e = &above->entries[d->parent_index];
        lost = e->flags & VFS_GONE && e->checked_s == VFS_VANISHED_S;
        pthread_mutex_unlock(&above->lock);
    }
    return lost;
}

/* Compacts a directory with many deleted entries, or retires the cached objects of a directory
 * that the store no longer has. Returns true if a later round may be able to drop the whole
 * directory. */
static bool trim_compact(struct zc_vfs *v, uint32_t id)
{
    uint32_t round = atomic_load(&v->round);
    bool worn = false, lost = false, stays = false;
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *d = v->dirs[id];
    if (d && d->src && !vfs_dir_removed(d)) {
        lost = trim_has_vanished(v, d);
        pthread_mutex_lock(&d->lock);
        worn = vfs_dir_needs_compaction(d);
        if (lost)
            vfs_dir_retire(v, d);
        else if (worn)
            vfs_dir_compact(d);
        vfs_dir_check_invariants(v, d);
        pthread_mutex_unlock(&d->lock);
        /* The root stays, and so does a directory that the kernel still references after a prune
         * request. */
        stays = id == VFS_ROOT_DIR || (d->asked && d->asked != round && atomic_load(&d->krefs));
    }
    pthread_rwlock_unlock(&v->lock);
    return (worn || lost) && !stays && !trim_dir(v, id, TRIM_COMPACTED_AGE);
}

static void trim_round(struct zc_vfs *v)
{
    uint64_t before = atomic_load(&v->entries);
    uint32_t age = trim_age(v);
    pthread_rwlock_rdlock(&v->lock);
    uint32_t id = v->dirs_n;
    pthread_rwlock_unlock(&v->lock);
    /* Scan downwards: most directories have higher numbers than their parents, which can be dropped
     * only after them. */
    bool worn = atomic_exchange(&v->needs_compaction, false);
    while (id-- > VFS_ROOT_DIR && !atomic_load(&v->ending)) {
        bool full = vfs_cached_entries(v) > v->keep / 2;
        if (!full && !worn)
            break;
        if (worn && trim_compact(v, id))
            atomic_store(&v->needs_compaction, true);
        if (full && id != VFS_ROOT_DIR && trim_dir(v, id, age))
            atomic_fetch_add(&zc_fetch_waits(v->fetch)->dropped_directories, 1);
    }
    if (atomic_load(&v->entries) + TRIM_FREED < before)
        malloc_trim(0);
}

static void trim_run(struct zc_job *job, bool ending)
{
    struct zc_vfs *v = zc_container_of(job, struct zc_vfs, trim);
    if (ending)
        return;
    atomic_fetch_add(&v->round, 1);
    trim_round(v);
    if (vfs_cached_entries(v) > v->keep || atomic_load(&v->needs_compaction))
        vfs_trim_wake(v);
}

void vfs_trim_init(struct zc_vfs *v)
{
    v->trim.run = trim_run;
    zc_worker_init(&v->trimmer, "zc-trim");
}
