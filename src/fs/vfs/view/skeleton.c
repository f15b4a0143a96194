/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directories of a kernel view.
 *
 * overlayfs decides at a directory's lookup which layers it merges, and keeps that decision while
 * the directory is in use. A working directory or bind mount that the link layer lacked would
 * therefore never see a link. The FUSE mount is the last layer, so it learns of that lookup too
 * late. Instead, the lookup of the parent is answered only after its subdirectories have been
 * created, which is called expanding it. These directories form the skeleton.
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

#include <semaphore.h>
#include <string.h>

/* Directories beyond these limits are created with their first link. Among many siblings, a single
 * one is rarely in use all the time. */
#define SKELETON_SIBLINGS 256
#define SKELETON_MAX 4096
#define SKELETON_WAIT_NS (10 * ZC_NS_PER_S) /* the longest delay of a lookup by the store */

struct zc_vfs_view *vfs_view_of(struct zc_vfs *v, const struct vfs_dir *d)
{
    struct zc_vfs_view *w = v->views.whole;
    if (!w && d->src)
        w = d->src->view;
    return w && w->active ? w : NULL;
}

struct zc_view_entry view_entry(const char *path, const struct zc_node *node)
{
    return (struct zc_view_entry){.path = path,
                                  .uid = node->uid,
                                  .gid = node->gid,
                                  .mode = node->mode,
                                  .mtime_ns = node->mtime_ns};
}

int view_mkdir(struct zc_vfs_view *w, enum zc_view_layer layer, struct vfs_dir *d)
{
    struct zc_vfs *v = w->v;
    struct zc_node node;
    struct vfs_dir *parent = d == v->root ? NULL : vfs_dir_parent(v, d);
    zc_autofree char *path = vfs_mount_path(d, NULL);
    if (!path)
        return -ENOMEM;
    if (parent) {
        vfs_dir_derive_mtime(v, d);
        pthread_mutex_lock(&parent->lock);
        vfs_entry_node(v, parent, d->parent_index, &node);
        pthread_mutex_unlock(&parent->lock);
    } else {
        vfs_root_node(v, &node);
    }
    struct zc_view_entry e = view_entry(path, &node);
    /* FUSE cannot keep other users out, because overlayfs accesses it as the daemon's user. */
    if (w->exclusive && strcmp(path, w->at) == 0)
        e = (struct zc_view_entry){path, v->uid, v->gid, e.mode & 0700, e.mtime_ns};
    int r = view_create_directory(w, layer, &e);
    if (r != -ENOENT || !parent || (w->active && strcmp(path, w->at) == 0))
        return r;
    r = view_mkdir(w, layer, parent);
    return r < 0 ? r : view_create_directory(w, layer, &e);
}

/* ------------------------------------------------------------------ expanding a directory */

static bool skeleton_has(struct zc_vfs_view *w, const struct path_set *set, const char *path)
{
    pthread_mutex_lock(&w->v->views.lock);
    bool has = path_set_has(set, path);
    pthread_mutex_unlock(&w->v->views.lock);
    return has;
}

static int skeleton_add(struct zc_vfs_view *w, struct path_set *set, const char *path)
{
    pthread_mutex_lock(&w->v->views.lock);
    int r = path_set_has(set, path) ? 0 : path_set_add(set, path);
    pthread_mutex_unlock(&w->v->views.lock);
    return r;
}

bool vfs_view_needs_lookup(struct zc_vfs *v, const struct vfs_dir *d, const char *name)
{
    struct zc_vfs_view *w = vfs_view_of(v, d);
    zc_autofree char *path = w ? vfs_mount_path(d, name) : NULL;
    return path && skeleton_has(w, &w->skeleton, path) && !skeleton_has(w, &w->expanded, path);
}

/* Finds the subdirectories of d. Returns their number, or 0 if there are too many. */
static size_t skeleton_children(struct vfs_dir *d, uint32_t out[SKELETON_SIBLINGS + 1])
{
    size_t n = 0;
    pthread_mutex_lock(&d->lock);
    for (uint32_t i = 0; i < d->n && n <= SKELETON_SIBLINGS; i++) {
        if ((d->entries[i].flags & (VFS_DIR | VFS_GONE)) == VFS_DIR)
            out[n++] = i;
    }
    pthread_mutex_unlock(&d->lock);
    return n > SKELETON_SIBLINGS ? 0 : n;
}

static void skeleton_create_child(struct zc_vfs_view *w, struct vfs_dir *d, uint32_t index)
{
    struct zc_node node;
    pthread_mutex_lock(&d->lock);
    vfs_entry_node(w->v, d, index, &node);
    zc_autofree char *path = vfs_mount_path(d, vfs_entry_text(d, &d->entries[index]));
    pthread_mutex_unlock(&d->lock);
    if (!path || skeleton_has(w, &w->skeleton, path) || skeleton_add(w, &w->skeleton, path) < 0)
        return;
    const struct zc_view_entry e = view_entry(path, &node);
    if (view_create_directory(w, ZC_VIEW_LINKS, &e) == 0)
        view_create_directory(w, ZC_VIEW_DIRECTORIES, &e);
}

/* Returns false for the root of a source whose store has yet to report its owner and mode. */
static bool skeleton_knows_permissions(const struct vfs_dir *d)
{
    return !d->src || *d->path || d->src->keys_only || d->src->root_checked_s;
}

static int skeleton_expand(struct zc_vfs_view *w, struct vfs_dir *d)
{
    zc_assert_locked(&w->changing);
    uint32_t children[SKELETON_SIBLINGS + 1];
    zc_autofree char *path = vfs_mount_path(d, NULL);
    int r = path ? 0 : -ENOMEM;
    for (enum zc_view_layer layer = 0; layer < ZC_VIEW_LAYERS && r == 0; layer++)
        r = view_mkdir(w, layer, d);
    size_t n = r == 0 ? skeleton_children(d, children) : 0;
    for (size_t i = 0; i < n && w->skeleton.n < SKELETON_MAX; i++)
        skeleton_create_child(w, d, children[i]);
    if (!skeleton_knows_permissions(d)) {
        zc_vfs_views_flush_later(w->v); /* the kernel is about to cache the defaults */
        return -ETIMEDOUT;
    }
    if (path)
        skeleton_add(w, &w->expanded, path);
    return r;
}

/* ------------------------------------------------------------------ waiting for the store */

/* An expansion that waits for the directory's attributes and the first page of its listing. */
struct expansion {
    struct vfs_op op;
    struct vfs_wait wait;
    struct zc_job job; /* runs when these have arrived, and earlier if they are late */
    struct zc_vfs_view *w;
    struct vfs_dir *d; /* pinned */
    pthread_mutex_t lock;
    bool arrived, final;
    struct zc_node node;
    zc_vfs_lookup_fn *fn; /* NULL once it has been called */
    void *user;
    int *result; /* may be NULL; valid until fn is called */
};

static void expansion_run(struct zc_job *job, bool ending)
{
    struct expansion *x = zc_container_of(job, struct expansion, job);
    struct zc_vfs_view *w = x->w;
    pthread_mutex_lock(&x->lock);
    bool arrived = x->arrived;
    pthread_mutex_unlock(&x->lock);
    /* The arrival may have queued the job again while it began to run for the timeout. */
    if (arrived && !x->final) {
        x->final = true;
        if (zc_worker_post(&w->v->views.skeleton_worker, job, 0))
            return;
    }
    pthread_mutex_lock(&w->changing);
    int r = w->removed || w->v->ending ? -ECANCELED : skeleton_expand(w, x->d);
    pthread_mutex_unlock(&w->changing);
    if (x->fn && x->result)
        *x->result = r;
    if (x->fn)
        x->fn(x->user, 0, &x->node);
    x->fn = NULL;
    zc_worker_post(&w->v->views.anchor_worker, &w->anchors.job, 0);
    if (!arrived)
        return;
    vfs_dir_unpin(w->v, x->d);
    vfs_op_end(w->v, &x->op);
    pthread_mutex_destroy(&x->lock);
    free(x);
}

static void expansion_listed(struct vfs_wait *wait, int err)
{
    struct expansion *x = zc_container_of(wait, struct expansion, wait);
    pthread_mutex_lock(&x->lock);
    x->arrived = true;
    zc_worker_post(&x->w->v->views.skeleton_worker, &x->job, 0);
    pthread_mutex_unlock(&x->lock);
}

static void expansion_list(void *user, int err, const struct zc_node *node)
{
    struct expansion *x = user;
    struct zc_vfs *v = x->w->v;
    pthread_mutex_lock(&x->d->lock);
    bool known = x->d->state == VFS_LISTED || x->d->n > SKELETON_SIBLINGS;
    pthread_mutex_unlock(&x->d->lock);
    if (known || !x->d->src || vfs_is_unreachable(v, x->d->src))
        expansion_listed(&x->wait, 0);
    else
        vfs_list(v, x->d, &x->wait);
}

/* Starts a copy of `how`. Returns false, without calling its callback, if that is impossible. */
static bool expansion_start(const struct expansion *how)
{
    struct zc_vfs *v = how->w->v;
    struct vfs_dir *d = vfs_dir_of_node(v, how->node.id);
    if (!d)
        return false;
    struct expansion *x = malloc(sizeof(*x));
    if (x) {
        *x = *how;
        x->d = d;
        x->job.run = expansion_run;
        x->wait = (struct vfs_wait){.first = true, .done = expansion_listed};
        pthread_mutex_init(&x->lock, NULL);
    }
    if (x && vfs_op_begin(v, &x->op, d->src, NULL) == 0) {
        if (zc_worker_post(&v->views.skeleton_worker, &x->job, zc_now_ns() + SKELETON_WAIT_NS)) {
            zc_vfs_getattr(v, how->node.id, expansion_list, x);
            return true;
        }
        vfs_op_end(v, &x->op);
    }
    vfs_dir_unpin(v, d);
    free(x);
    return false;
}

/* Returns the view in which a directory waits for its expansion, or NULL. */
static struct zc_vfs_view *skeleton_awaits(struct zc_vfs *v, uint64_t node)
{
    struct vfs_dir *parent;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &parent);
    if (!e)
        return NULL;
    bool pending = vfs_view_needs_lookup(v, parent, vfs_entry_text(parent, e));
    struct zc_vfs_view *w = pending ? vfs_view_of(v, parent) : NULL;
    vfs_dir_leave(v, parent);
    return w;
}

void zc_vfs_view_looked_up(struct zc_vfs *v, const struct zc_node *node, zc_vfs_lookup_fn *fn,
                           void *user)
{
    struct zc_vfs_view *w =
        v->views.all && node->kind == ZC_KIND_DIR ? skeleton_awaits(v, node->id) : NULL;
    if (!w || !expansion_start(&(struct expansion){.w = w, .node = *node, .fn = fn, .user = user}))
        fn(user, 0, node);
}

static void root_expanded(void *user, int err, const struct zc_node *node)
{
    sem_post(user);
}

int zc_vfs_view_create_root(struct zc_vfs_view *w, struct zc_error *err)
{
    sem_t done;
    int r = -ENOMEM;
    struct expansion how = {.w = w, .fn = root_expanded, .user = &done, .result = &r};
    how.node.id = w->src ? vfs_dir_node(w->v, w->src->root) : ZC_NODE_ROOT;
    sem_init(&done, 0, 0);
    if (expansion_start(&how))
        TEMP_FAILURE_RETRY(sem_wait(&done));
    sem_destroy(&done);
    if (r == -ETIMEDOUT)
        return zc_error_set(err, r, "the store did not report the permissions of the source");
    if (r == -EINVAL)
        return zc_error_set(err, r,
                            "the owner of the source does not exist in this user namespace");
    return r < 0
               ? zc_error_set(err, r, "cannot create its directory in the cache: %s", strerror(-r))
               : 0;
}

void zc_vfs_views_flush_later(struct zc_vfs *v)
{
    v->views.unlinked_ns = zc_now_ns();
}
