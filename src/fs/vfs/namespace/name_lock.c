/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Name locks, which serialize the operations on one path. An operation locks the names that it
 * creates, replaces or removes; a directory is locked with everything below it. A conflicting
 * operation waits and then starts again, because its file may have been renamed in the meantime. An
 * operation acquires all its names at once, so there is no deadlock.
 *
 * The kernel serializes changes within one directory by itself. It does not cover a file that is
 * opened while it is renamed or removed, the contents of a directory that is being renamed, or
 * changes that come through a gateway.
 *
 * A listing of a directory that is being renamed may be incomplete. So lookups and listings wait
 * too, and responses that were already in flight are discarded (vfs_response_is_obsolete).
 */
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include <string.h>

static bool path_is_below(const char *path, const char *top)
{
    size_t n = strlen(top);
    return n == 0 || (strncmp(path, top, n) == 0 && (!path[n] || path[n] == '/'));
}

/* Compares two paths as applications see them: a symbolic link and a file of the same name
 * conflict, although the store keeps them under different names. */
static bool path_is_same(const char *a, const char *b)
{
    size_t n = strlen(a), m = strlen(b);
    vfs_link_is(a, n, &n);
    vfs_link_is(b, m, &m);
    return n == m && memcmp(a, b, n) == 0;
}

static bool paths_conflict(const struct vfs_name_lock *a, const char *path,
                           const struct vfs_name_lock *b, const char *other)
{
    if (!path || !other)
        return false;
    return (a->tree && path_is_below(other, path)) || (b->tree && path_is_below(path, other)) ||
           (!b->asks && path_is_same(path, other));
}

static bool locks_conflict(const struct vfs_name_lock *held, const struct vfs_name_lock *h)
{
    if (held->src != h->src)
        return false;
    if (h->opens)
        return held->destroys && strcmp(held->to ? held->to : held->path, h->path) == 0;
    return paths_conflict(held, held->path, h, h->path) ||
           paths_conflict(held, held->to, h, h->path) ||
           paths_conflict(held, held->path, h, h->to) || paths_conflict(held, held->to, h, h->to);
}

/* Returns true if h conflicts with a granted lock. Under name_locks_mutex. */
static bool lock_must_wait(struct zc_vfs *v, const struct vfs_name_lock *h)
{
    zc_assert_locked(&v->name_locks_mutex);
    zc_list_each (const struct vfs_name_lock, o, &v->name_locks, link) {
        if (locks_conflict(o, h))
            return true;
    }
    return false;
}

static bool lock_try(struct zc_vfs *v, struct vfs_name_lock *h, bool take)
{
    pthread_mutex_lock(&v->name_locks_mutex);
    bool waits = lock_must_wait(v, h);
    if (waits)
        zc_list_push_back(&v->name_lock_waiters, &h->link);
    else if (take)
        zc_list_push_back(&v->name_locks, &h->link);
    h->taken = take && !waits;
    atomic_fetch_add(&v->name_lock_count, h->taken);
    pthread_mutex_unlock(&v->name_locks_mutex);
    return !waits;
}

bool vfs_name_lock_acquire(struct zc_vfs *v, struct vfs_name_lock *h)
{
    return lock_try(v, h, true);
}

bool vfs_name_lock_wait(struct zc_vfs *v, struct vfs_name_lock *h)
{
    return atomic_load(&v->name_lock_count) == 0 || lock_try(v, h, false);
}

void vfs_name_lock_release(struct zc_vfs *v, struct vfs_name_lock *h)
{
    struct zc_list again = ZC_LIST_INIT(again);
    if (!h->taken)
        return;
    pthread_mutex_lock(&v->name_locks_mutex);
    zc_list_del(&h->link);
    h->taken = false;
    atomic_fetch_sub(&v->name_lock_count, 1);
    zc_list_splice(&again, &v->name_lock_waiters);
    pthread_mutex_unlock(&v->name_locks_mutex);
    zc_list_drain (struct vfs_name_lock, next, &again, link)
        next->go(next);
}

enum vfs_demand vfs_name_lock_demand(struct zc_vfs *v, const struct vfs_name_lock *held)
{
    enum vfs_demand demand = VFS_DEMAND_NONE;
    pthread_mutex_lock(&v->name_locks_mutex);
    zc_list_each (const struct vfs_name_lock, h, &v->name_lock_waiters, link) {
        if (demand != VFS_DEMAND_NAME && locks_conflict(held, h))
            demand = h->tree || h->opens ? VFS_DEMAND_OTHER : VFS_DEMAND_NAME;
    }
    pthread_mutex_unlock(&v->name_locks_mutex);
    return demand;
}

bool vfs_dir_is_locked(struct zc_vfs *v, const struct vfs_dir *d)
{
    const struct vfs_name_lock h = {.src = d->src, .path = d->path, .asks = true};
    if (atomic_load(&v->name_lock_count) == 0)
        return false;
    pthread_mutex_lock(&v->name_locks_mutex);
    bool held = lock_must_wait(v, &h);
    pthread_mutex_unlock(&v->name_locks_mutex);
    return held;
}

bool vfs_is_locked_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path)
{
    bool held = false;
    pthread_mutex_lock(&v->name_locks_mutex);
    zc_list_each (const struct vfs_name_lock, o, &v->name_locks, link) {
        if (o->src == s && o->path && path_is_below(o->path, path) && strcmp(o->path, path) != 0)
            held = true;
    }
    pthread_mutex_unlock(&v->name_locks_mutex);
    return held;
}

bool zc_vfs_is_changing_names(struct zc_vfs *v)
{
    return atomic_load(&v->name_lock_count) > atomic_load(&v->early_unlinks);
}
