/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Invalidation of names that other nodes have changed. The entries stay in the table, because a
 * name may still refer to the same file, but both the entry and the directory's listing lose their
 * validity. The kernel's entry is invalidated too, so the next lookup queries the store.
 */
#include "fs/vfs/metadata/dentry_sweep.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/staged/staged_table.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include "backend/change_times.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

#include <stdio.h>
#include <string.h>

#define QUEUED_NAMES_MAX 4096 /* per invalidation; the dentry sweep covers further names */

/* Returns the slot that holds the time of the last remote change of a path with this hash. A NULL
 * path selects the slot for notices that name only a directory. */
static _Atomic int64_t *remote_change_time(struct zc_vfs *v, const char *path)
{
    return path ? &v->remote_changes[zc_hash64(0, path, strlen(path)) % VFS_REMOTE_CHANGE_SLOTS]
                : &v->remote_changes[VFS_REMOTE_CHANGE_SLOTS];
}

/* Paths share slots, so a delayed thread must not replace a later time. */
static void remote_change_note(struct zc_vfs *v, const char *path)
{
    _Atomic int64_t *slot = remote_change_time(v, path);
    int64_t now = zc_now_ns(), was = atomic_load(slot);
    while (was < now && !atomic_compare_exchange_weak(slot, &was, now))
        ;
}

/* Invalidates the kernel's entry. For a symbolic link this includes the name without the suffix, by
 * which the kernel knows it. */
static void invalidate_dentry(struct zc_vfs *v, const struct vfs_dir *d, const char *name,
                              bool was_dir, bool dir_there)
{
    if (!vfs_kernel_caches(d, was_dir))
        return;
    char shown[ZC_NAME_BYTES];
    size_t n;
    if (vfs_link_is(name, strlen(name), &n)) {
        snprintf(shown, sizeof(shown), "%.*s", (int)n, name);
        zc_vfs_invalidate_dentry(v, vfs_dir_node(v, d), shown, dir_there);
    }
    zc_vfs_invalidate_dentry(v, vfs_dir_node(v, d), name, dir_there);
}

/* Invalidates the directory's listing, including one in progress. */
static void invalidate_listing(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    d->listed_s = 0;
    d->torn = d->torn || d->listing;
    vfs_bookmark_drop(d);
}

/* Invalidates an entry, and returns true if the kernel's entry must be invalidated too. A staged
 * file keeps its entry until its promotion, which calls vfs_invalidate_if_raced. */
static bool invalidate_entry(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    if (vfs_entry_is_staged(&d->entries[index]))
        return zc_staged_invalidate(vfs_staged_at(v, d, index));
    d->entries[index].checked_s = 0;
    return true;
}

void vfs_invalidate_if_raced(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, int64_t since_ns)
{
    zc_assert_locked(&d->lock);
    struct vfs_entry *e = &d->entries[index];
    const char *name = vfs_entry_text(d, e);
    zc_autofree char *path = vfs_entry_path(d, name);
    if (path && atomic_load(remote_change_time(v, path)) < since_ns &&
        atomic_load(remote_change_time(v, NULL)) < since_ns)
        return;
    if (invalidate_entry(v, d, index))
        invalidate_dentry(v, d, name, e->flags & VFS_DIR, e->flags & VFS_DIR);
    invalidate_listing(d);
}

static void invalidate_name(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                            struct zc_dir_change change)
{
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    bool is_dir = i != UINT32_MAX && d->entries[i].flags & VFS_DIR;
    if (i == UINT32_MAX || invalidate_entry(v, d, i))
        invalidate_dentry(v, d, name, is_dir, is_dir);
    invalidate_listing(d);
    vfs_changed_remotely(d, name);
    pthread_mutex_unlock(&d->lock);
    if (change.effect != ZC_DIR_WRITTEN || i == UINT32_MAX)
        vfs_watch_note_notified(v, d, change.mtime_ns);
}

/* Queues the kernel's entries by name, or with `sweep` tries to leave them to the sweep, and then
 * returns true. A refresh needs no check of opens because it waits for the sweep. It spares staged
 * files, except under global locks, where a closed one would hide the previous holder's version. */
static bool invalidate_directory(struct zc_vfs *v, struct vfs_dir *d, bool refresh, bool sweep)
{
    pthread_mutex_lock(&d->lock);
    bool swept = sweep && d->n && vfs_sweep_schedule(v, d, !refresh);
    for (uint32_t i = 0; i < d->n; i++) {
        struct vfs_entry *e = &d->entries[i];
        if (refresh && vfs_entry_is_staged(e) && !d->src->cfg.global_locks)
            continue;
        if (!(e->flags & VFS_GONE) && invalidate_entry(v, d, i) && e->flags & VFS_KERNEL_REF &&
            (!swept || vfs_entry_is_staged(e)))
            invalidate_dentry(v, d, vfs_entry_text(d, e), e->flags & VFS_DIR, e->flags & VFS_DIR);
    }
    invalidate_listing(d);
    vfs_changed_remotely(d, NULL);
    d->check.begun_s = 0;
    pthread_mutex_unlock(&d->lock);
    return swept;
}

static bool names_exceed_queue(struct zc_vfs *v, struct vfs_dir *top, bool tree)
{
    uint64_t names = 0;
    for (struct vfs_dir *d = top; d; d = tree ? vfs_dir_next(v, top, d) : NULL) {
        pthread_mutex_lock(&d->lock);
        names += d->n;
        pthread_mutex_unlock(&d->lock);
        if (names > QUEUED_NAMES_MAX)
            return true;
    }
    return false;
}

/* Invalidates the directory `top`, which may be NULL, and with `tree` all directories below it. */
static void invalidate_directories(struct zc_vfs *v, struct vfs_dir *top, bool tree, bool refresh)
{
    /* A handover invalidates whole sources, and relies on the sweep's check of opens. */
    bool sweep = (top && tree && !refresh && !*top->path) || names_exceed_queue(v, top, tree);
    bool swept = false;
    for (struct vfs_dir *d = top; d; d = tree ? vfs_dir_next(v, top, d) : NULL)
        swept |= invalidate_directory(v, d, refresh, sweep);
    if (top) /* the directories below it are looked up again */
        vfs_invalidate_dir_attrs(v, vfs_dir_node(v, top));
    if (swept)
        zc_vfs_invalidate_dentry(v, 0, NULL, false);
}

/* Follows the path through the directories in memory. Returns the entry to invalidate as a
 * directory and a name: the last component, or the first one that is not cached as a directory.
 * Returns false if nothing is cached that needs invalidation. */
static bool find_cached_ancestor(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                                 struct vfs_dir **dir, char name[ZC_NAME_BYTES])
{
    zc_assert_locked(&v->lock);
    struct vfs_dir *d = s->root ? s->root : v->root;
    for (;;) {
        size_t n = strcspn(path, "/");
        if (n == 0 || n >= ZC_NAME_BYTES)
            return false;
        memcpy(name, path, n);
        name[n] = '\0';
        *dir = d;
        if (!path[n])
            return true;
        pthread_mutex_lock(&d->lock);
        uint32_t i = vfs_dir_find(d, name);
        bool is_dir = i != UINT32_MAX && d->entries[i].flags & VFS_DIR;
        uint32_t child = is_dir ? (uint32_t)d->entries[i].child : 0;
        pthread_mutex_unlock(&d->lock);
        if (!is_dir)
            return true; /* the change implies that this name is a directory by now */
        if (!child)
            return false;
        d = v->dirs[child];
        path += n + 1;
    }
}

struct vfs_dir *vfs_path_find(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                              char name[ZC_NAME_BYTES])
{
    zc_assert_locked(&v->lock);
    struct vfs_dir *d;
    const char *last = strrchr(path, '/');
    if (!find_cached_ancestor(v, s, path, &d, name))
        return NULL;
    size_t n = last ? (size_t)(last - path) : 0;
    return strlen(d->path) == n && strncmp(d->path, path, n) == 0 ? d : NULL;
}

struct vfs_dir *vfs_path_pin(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                             char name[ZC_NAME_BYTES])
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *d = vfs_path_find(v, s, path, name);
    if (d)
        vfs_dir_pin(d);
    pthread_rwlock_unlock(&v->lock);
    return d;
}

struct vfs_dir *vfs_path_dir(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path)
{
    zc_assert_locked(&v->lock);
    char name[ZC_NAME_BYTES];
    if (!*path)
        return s->root ? s->root : v->root;
    struct vfs_dir *d = vfs_path_find(v, s, path, name);
    if (!d)
        return NULL;
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    pthread_mutex_unlock(&d->lock);
    return i == UINT32_MAX ? NULL : vfs_dir_at(v, d, i);
}

static size_t path_depth(const char *path)
{
    size_t depth = *path != '\0';
    while ((path = strchr(path, '/'))) {
        path++;
        depth++;
    }
    return depth;
}

static void invalidate_changed_name(struct zc_vfs *v, struct zc_vfs_source *s, const char *path,
                                    struct zc_dir_change change)
{
    struct vfs_dir *d = NULL;
    char name[ZC_NAME_BYTES];
    bool cached = find_cached_ancestor(v, s, path, &d, name);
    if (!d)
        return;
    size_t levels = path_depth(path) - path_depth(d->path);
    if (cached && levels > 1 && !change.makes_parents)
        change.mtime_ns = 0; /* it is the time of a directory further down */
    if (cached)
        invalidate_name(v, d, name, change);
    else if (levels == 2)
        vfs_watch_note_unlisted(v, d, name, change);
}

/* Forgets the mtimes of all directories below `top`, which may be NULL. */
static void forget_mtimes_below(struct zc_vfs *v, struct vfs_dir *top)
{
    for (struct vfs_dir *d = top; d; d = vfs_dir_next(v, top, d)) {
        pthread_mutex_lock(&d->lock);
        for (uint32_t i = 0; i < d->n; i++) {
            if ((d->entries[i].flags & (VFS_DIR | VFS_GONE)) == VFS_DIR)
                vfs_entry_forget_dir_mtime(d, i);
        }
        pthread_mutex_unlock(&d->lock);
    }
}

static void forget_mtime(struct vfs_dir *parent, const char *name)
{
    pthread_mutex_lock(&parent->lock);
    uint32_t i = vfs_dir_find(parent, name);
    if (i != UINT32_MAX && parent->entries[i].flags & VFS_DIR)
        vfs_entry_forget_dir_mtime(parent, i);
    pthread_mutex_unlock(&parent->lock);
}

static void invalidate_changed_directory(struct zc_vfs *v, struct zc_vfs_source *s,
                                         const char *path, bool tree, struct zc_dir_change change)
{
    char name[ZC_NAME_BYTES];
    struct vfs_dir *top = vfs_path_dir(v, s, path);
    struct vfs_dir *parent = *path ? vfs_path_find(v, s, path, name) : NULL;
    /* The known times belong to the previous directories of these paths. A listing would not
     * correct them, because in a store that has only keys it can only advance them. */
    if (parent && change.effect == ZC_DIR_REPLACED && s->keys_only) {
        forget_mtimes_below(v, top);
        if (!change.mtime_ns)
            forget_mtime(parent, name);
    }
    invalidate_directories(v, top, tree, false);
    if (!change.mtime_ns) /* the next listing shows whether its names have changed */
        return;
    if (parent)
        vfs_watch_note_unlisted(v, parent, name, change);
    else if (top)
        vfs_watch_note_notified(v, top, change.mtime_ns);
}

void zc_vfs_invalidate_dated(struct zc_vfs *v, struct zc_vfs_source *s, const char *path,
                             enum zc_changed what, struct zc_dir_change change)
{
    struct vfs_op op;
    if (s->cfg.frozen || vfs_op_begin(v, &op, s, NULL) < 0)
        return;
    zc_change_times_note(s->cfg.changes, s->identity, path, what);
    remote_change_note(v, what == ZC_CHANGED_NAME ? path : NULL);
    if (s->cfg.writable)
        zc_stage_note_change(v->cfg.stage, &s->stage, path);
    if (what == ZC_CHANGED_NAME)
        vfs_marker_cancel(v, s, path);
    pthread_rwlock_rdlock(&v->lock);
    if (what == ZC_CHANGED_NAME)
        invalidate_changed_name(v, s, path, change);
    else
        invalidate_changed_directory(v, s, path, what == ZC_CHANGED_TREE, change);
    pthread_rwlock_unlock(&v->lock);
    vfs_op_end(v, &op);
}

void zc_vfs_invalidate(struct zc_vfs *v, struct zc_vfs_source *s, const char *path,
                       enum zc_changed what)
{
    const struct zc_dir_change change = {.effect = ZC_DIR_EDITED,
                                         .mtime_ns = what == ZC_CHANGED_NAME ? zc_wall_ns() : 0,
                                         .makes_parents = true};
    zc_vfs_invalidate_dated(v, s, path, what, change);
}

/* An invalidated staged file would not be cached. Its entry is invalidated at its promotion
 * instead, by vfs_invalidate_if_raced. */
void vfs_expire(struct zc_vfs *v, struct zc_vfs_source *s, const char *path, bool tree)
{
    struct vfs_op op;
    if (vfs_op_begin(v, &op, s, NULL) < 0)
        return;
    zc_change_times_note(s->cfg.changes, s->identity, path,
                         tree ? ZC_CHANGED_TREE : ZC_CHANGED_DIRECTORY);
    remote_change_note(v, NULL);
    if (s->cfg.writable)
        zc_stage_note_change(v->cfg.stage, &s->stage, ""); /* a refresh removes no directory */
    pthread_rwlock_rdlock(&v->lock);
    invalidate_directories(v, vfs_path_dir(v, s, path), tree, true);
    pthread_rwlock_unlock(&v->lock);
    vfs_op_end(v, &op);
}

void vfs_invalidate_gone(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_op op;
    if (vfs_op_begin(v, &op, d->src, NULL) < 0)
        return;
    pthread_rwlock_rdlock(&v->lock);
    pthread_mutex_lock(&d->lock);
    for (uint32_t i = 0; i < d->n; i++) {
        const struct vfs_entry *e = &d->entries[i];
        if (!(e->flags & VFS_GONE) || !(e->flags & VFS_KERNEL_REF) || !e->name_len ||
            vfs_entry_is_unlinked(e))
            continue;
        const char *name = vfs_entry_text(d, e);
        uint32_t now = vfs_dir_find(d, name);
        invalidate_dentry(v, d, name, e->flags & VFS_DIR,
                          now != UINT32_MAX && d->entries[now].flags & e->flags & VFS_DIR);
    }
    pthread_mutex_unlock(&d->lock);
    pthread_rwlock_unlock(&v->lock);
    vfs_op_end(v, &op);
}

void zc_vfs_on_invalidate_dentry(struct zc_vfs *v, zc_vfs_invalidate_dentry_fn *fn, void *user)
{
    atomic_store(&v->expire_user, user);
    atomic_store(&v->expire, fn);
}
