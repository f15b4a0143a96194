/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Expiry and relisting of directories on request, for `zcache refresh`.
 *
 * A directory is expired before a name is looked up in it, so a path resolves as the store has it,
 * through new directories and replaced links. Only cached listings are requested again, which bounds
 * the cost by the size of the directory cache instead of the size of the tree.
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/prefetch/path_set.h"
#include "fs/vfs/prefetch/walk.h"

#include <errno.h>
#include <string.h>

struct relist {
    struct zc_vfs *v;
    const struct zc_hangup *client;
    struct zc_error failure;
    /* The remaining members are for zc_vfs_expire_paths. */
    pthread_mutex_t lock;
    struct path_set directories, trees; /* expired so far, by their paths in the mount */
    zc_vfs_scope_fn *fn;
    void *user;
};

/* Iterates over the sources whose cached names can expire, starting with NULL. They are ordered by
 * address, so that the removal of one skips no other. */
static struct zc_vfs_source *source_next(struct zc_vfs *v, const struct zc_vfs_source *after)
{
    struct zc_vfs_source *next = NULL;
    pthread_mutex_lock(&v->ops_lock);
    zc_list_each (struct zc_vfs_source, s, &v->sources, link) {
        if (!s->cfg.frozen && (uintptr_t)s > (uintptr_t)after &&
            (!next || (uintptr_t)s < (uintptr_t)next))
            next = s;
    }
    pthread_mutex_unlock(&v->ops_lock);
    return next;
}

/* Keeps the first failure, but a missing path must not hide another one. */
static void relist_failed(void *user, const char *path, int err)
{
    struct relist *x = user;
    if (!x->failure.code || (x->failure.code == -ENOENT && err != -ENOENT))
        zc_error_set(&x->failure, err, "/%s: %s", path, vfs_resolve_error(err));
}

static int relist_result(const struct relist *x, struct zc_error *err)
{
    return x->failure.code ? zc_error_set(err, x->failure.code, "%s", x->failure.text) : 0;
}

static int relist_skip_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    return 0;
}

/* ------------------------------------------------------------------ expiry */

void zc_vfs_expire(struct zc_vfs *v, const struct zc_vfs_scope *scope)
{
    for (struct zc_vfs_source *s = source_next(v, NULL); s; s = source_next(v, s)) {
        if (strcmp(s->identity, scope->source) != 0)
            continue;
        /* Every path starts at the root. The store may be back, so end the grace period in which
         * expired names count as valid. */
        if (!*scope->path)
            atomic_store(&s->unreachable_until_s, 0);
        vfs_expire(v, s, scope->path, scope->tree);
    }
}

static int expire_scope(struct relist *x, const struct zc_vfs_source *s, const char *path,
                        bool tree)
{
    const struct zc_vfs_scope scope = {s->identity, path, tree};
    zc_vfs_expire(x->v, &scope);
    return x->fn(x->user, &scope);
}

/* Under x->lock. */
static int expire_once(struct relist *x, struct vfs_dir *d, bool tree)
{
    zc_assert_locked(&x->lock);
    zc_autofree char *path = vfs_mount_path(d, NULL);
    if (!path)
        return -ENOMEM;
    if (path_set_covers(&x->trees, path) || (!tree && path_set_has(&x->directories, path)))
        return 0;
    int r = path_set_add(tree ? &x->trees : &x->directories, path);
    if (r < 0 || (d->src ? d->src->cfg.frozen : !tree))
        return r;
    if (d->src)
        return expire_scope(x, d->src, d->path, tree);
    for (struct zc_vfs_source *s = source_next(x->v, NULL); s && r == 0; s = source_next(x->v, s)) {
        if (path_set_has_ancestor(&x->trees, s->at))
            r = expire_scope(x, s, "", true);
    }
    return r;
}

static int expire_locked(struct relist *x, struct vfs_dir *d, bool tree)
{
    pthread_mutex_lock(&x->lock);
    int r = expire_once(x, d, tree);
    pthread_mutex_unlock(&x->lock);
    return r;
}

static int expire_directory(void *user, struct vfs_dir *d)
{
    return expire_locked(user, d, false);
}

static int expire_tree(void *user, struct vfs_dir *d)
{
    return expire_locked(user, d, true);
}

static int expire_path(struct relist *x, const char *path)
{
    struct vfs_resolution found = {.v = x->v, .enter = expire_directory, .user = x};
    int r = vfs_resolve(&found, path);
    if (r == 0 && found.at.index == VFS_PLACE_DIR)
        r = expire_tree(x, found.at.d);
    vfs_resolution_free(&found);
    return r;
}

int zc_vfs_expire_paths(struct zc_vfs *v, const char *const *paths, size_t n, bool targets,
                        const struct zc_hangup *client, zc_vfs_scope_fn *fn, void *user,
                        struct zc_error *err)
{
    static const struct vfs_walk_ops with_targets = {.file = relist_skip_file,
                                                     .failed = relist_failed,
                                                     .follows = true,
                                                     .enter = expire_directory,
                                                     .tree = expire_tree};
    struct relist x = {.v = v, .fn = fn, .user = user};
    pthread_mutex_init(&x.lock, NULL);
    for (size_t i = 0; i < n; i++) {
        if (zc_has_hung_up(client)) {
            relist_failed(&x, paths[i], -ECANCELED);
            break;
        }
        int r = targets ? vfs_walk(v, paths[i], &with_targets, &x) : expire_path(&x, paths[i]);
        if (r < 0)
            relist_failed(&x, paths[i], r);
    }
    pthread_mutex_destroy(&x.lock);
    path_set_free(&x.directories);
    path_set_free(&x.trees);
    return relist_result(&x, err);
}

/* ------------------------------------------------------------------ relisting */

static bool relist_is_cached(void *user, struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    bool cached = d->state == VFS_LISTED || d->listing;
    pthread_mutex_unlock(&d->lock);
    return cached;
}

/* Finds the next expired subdirectory, from entry *at on, that the kernel may know. */
static bool relist_next_subdirectory(struct vfs_dir *d, uint32_t *at, char name[ZC_NAME_BYTES])
{
    bool found = false;
    pthread_mutex_lock(&d->lock);
    while (*at < d->n && !found) {
        const struct vfs_entry *e = &d->entries[(*at)++];
        found = !e->checked_s &&
                (e->flags & (VFS_DIR | VFS_GONE | VFS_KERNEL_REF)) == (VFS_DIR | VFS_KERNEL_REF);
        if (found)
            memcpy(name, vfs_entry_text(d, e), (size_t)e->name_len + 1);
    }
    pthread_mutex_unlock(&d->lock);
    return found;
}

/* Before Linux 6.2, the kernel's entry for a directory can only be dropped, which is done once the
 * store has shown that the directory is gone. */
static int relist_drop_deleted(void *user, struct vfs_dir *d)
{
    struct relist *x = user;
    char name[ZC_NAME_BYTES];
    for (uint32_t at = 0; relist_next_subdirectory(d, &at, name);) {
        if (zc_has_hung_up(x->client))
            return -ECANCELED;
        struct vfs_place found;
        int r = vfs_place_lookup(x->v, d, name, &found);
        if (r == 0)
            vfs_dir_unpin(x->v, found.d);
        else if (r != -ENOENT && r != -EACCES)
            return r;
    }
    vfs_invalidate_gone(x->v, d);
    return 0;
}

/* Returns the directory at a path, pinned, or NULL if it is not in memory. */
static struct vfs_dir *relist_find(struct zc_vfs *v, struct zc_vfs_source *s, const char *path)
{
    struct vfs_op op;
    if (vfs_op_begin(v, &op, s, NULL) < 0)
        return NULL;
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *d = vfs_path_dir(v, s, path);
    if (d)
        vfs_dir_pin(d);
    pthread_rwlock_unlock(&v->lock);
    vfs_op_end(v, &op);
    return d;
}

static void relist_source(struct relist *x, struct zc_vfs_source *s,
                          const struct zc_vfs_scope *scope)
{
    const struct vfs_walk_ops ops = {.dir = relist_drop_deleted,
                                     .file = relist_skip_file,
                                     .failed = relist_failed,
                                     .lists = relist_is_cached,
                                     .client = x->client};
    struct vfs_dir *d = relist_find(x->v, s, scope->path);
    if (!d)
        return;
    zc_autofree char *path = vfs_mount_path(d, NULL);
    int r = -ENOMEM;
    if (path)
        r = scope->tree ? vfs_walk(x->v, path, &ops, x) : relist_drop_deleted(x, d);
    vfs_dir_unpin(x->v, d);
    if (r < 0)
        relist_failed(x, path ? path : "", r);
    if (atomic_load(&s->unreachable_until_s)) /* a request has fallen back to the cached names */
        zc_error_set(&x->failure, -EIO,
                     "%s is unreachable, so the old names stay in use: see 'zcache status', and "
                     "try again",
                     /* A tenant's pod may see only a part of its source, and not its URL. */
                     s->cfg.tenant_len ? "the store" : s->identity);
}

int zc_vfs_relist(struct zc_vfs *v, const struct zc_vfs_scope *scope,
                  const struct zc_hangup *client, struct zc_error *err)
{
    struct relist x = {.v = v, .client = client};
    if (zc_has_hung_up(client))
        return zc_error_set(err, -ECANCELED, "the client has hung up");
    for (struct zc_vfs_source *s = source_next(v, NULL); s; s = source_next(v, s)) {
        if (s->cfg.ttl_ns && strcmp(s->identity, scope->source) == 0)
            relist_source(&x, s, scope);
    }
    return relist_result(&x, err);
}
