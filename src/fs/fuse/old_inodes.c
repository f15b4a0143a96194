/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inodes that the kernel knows by a node ID from before a crash, and the vfs inodes that they
 * are bound to. A file is bound only to the version that it had. The table of open files has that
 * version; for other files, st_ino shows it, because st_ino is derived from the path and version.
 *
 * The kernel keeps locks in its inode. So as long as an old inode is open, it is shared: lookups of
 * its path return the old node ID, and new opens use the same inode. That includes a file that was
 * being written, whatever is at its path afterwards, because most lock files are of that kind. Its
 * earlier handles fail, and new ones bypass its page cache.
 *
 * overlayfs fails with ESTALE if a lookup returns another inode than before. An old inode in a kernel
 * view is therefore shared until the kernel forgets it.
 */
#include "fs/fuse/recovery.h"

#include "base/digest.h"
#include "fs/vfs/view.h"

#include <errno.h>
#include <string.h>

#define OLD_BUCKETS 1024

struct old_inode {
    struct zc_list link; /* in fuse_old_inodes.by_number */
    /* In by_node if it is bound, else in by_path; empty if not shared. */
    struct zc_list shared_link;
    uint64_t number, generation;
    uint64_t version;   /* as in struct fuse_open */
    uint64_t ino, size; /* the attributes that the kernel had when `path` was set */
    struct fuse_old_inode is;
    int backing;      /* the backing ID that all its opens must use, or 0 */
    unsigned opens;   /* its recorded handles of all incarnations */
    unsigned current; /* of these, the handles of the current incarnation */
    char *path;       /* relative to the mount point; NULL until a shared inode is located */
};

struct fuse_old_inodes {
    pthread_mutex_t lock;    /* a leaf lock; protects the tables and their inodes */
    _Atomic unsigned shared; /* the number of inodes in by_node and by_path */
    struct zc_list by_number[OLD_BUCKETS], by_node[OLD_BUCKETS], by_path[OLD_BUCKETS];
};

/* ------------------------------------------------------------------ under the lock */

static size_t old_bucket(uint64_t number)
{
    return (number ^ number >> 32U) % OLD_BUCKETS;
}

static struct zc_list *old_path_bucket(struct fuse_old_inodes *t, const char *path)
{
    return &t->by_path[zc_hash64(0, path, strlen(path)) % OLD_BUCKETS];
}

static struct old_inode *old_find(struct fuse_old_inodes *t, uint64_t number)
{
    zc_list_each (struct old_inode, n, &t->by_number[old_bucket(number)], link) {
        if (n->number == number)
            return n;
    }
    return NULL;
}

/* Finds or creates an inode. Returns NULL without memory. */
static struct old_inode *old_add(struct fuse_old_inodes *t, uint64_t number)
{
    struct old_inode *n = old_find(t, number);
    if (n)
        return n;
    n = calloc(1, sizeof(*n));
    if (!n)
        return NULL;
    n->number = number;
    zc_list_init(&n->shared_link);
    zc_list_push_back(&t->by_number[old_bucket(number)], &n->link);
    return n;
}

/* Puts the inode into the table of shared inodes that suits its state, or into none. */
static void old_relink(struct fuse_old_inodes *t, struct old_inode *n)
{
    t->shared -= !zc_list_empty(&n->shared_link);
    zc_list_del(&n->shared_link);
    if (n->is.shared && n->is.node)
        zc_list_push_back(&t->by_node[old_bucket(n->is.node)], &n->shared_link);
    else if (n->is.shared && n->path)
        zc_list_push_back(old_path_bucket(t, n->path), &n->shared_link);
    t->shared += !zc_list_empty(&n->shared_link);
}

static void old_unshare(struct fuse_old_inodes *t, struct old_inode *n)
{
    n->is.shared = false;
    old_relink(t, n);
}

static struct old_inode *old_find_shared(struct fuse_old_inodes *t, uint64_t node, const char *path)
{
    zc_list_each (struct old_inode, n, &t->by_node[old_bucket(node)], shared_link) {
        if (n->is.node == node)
            return n;
    }
    zc_list_each (struct old_inode, n, old_path_bucket(t, path), shared_link) {
        if (strcmp(n->path, path) == 0)
            return n;
    }
    return NULL;
}

/* Whether the file `node`, whose fuse_open_version is `version`, may stand for the old inode. */
static bool old_matches(const struct old_inode *n, const struct statx *st,
                        const struct zc_node *node, uint64_t version)
{
    if (n->is.written)
        return n->is.shared && !node->link;
    if (n->version != FUSE_VERSION_NONE)
        return n->version == version;
    return st->stx_ino == node->ino && (node->link || st->stx_size == node->size);
}

/* ------------------------------------------------------------------ bindings */

static void old_free(struct zc_fuse *f, struct old_inode *n)
{
    if (n->is.handle)
        zc_file_release(f->files, n->is.handle);
    if (n->is.node)
        zc_vfs_forget(f->vfs, n->is.node, 1);
    if (n->backing)
        fuse_backing_close(f, n->backing);
    free(n->path);
    free(n);
}

struct fuse_old_inode fuse_old_inode_get(struct zc_fuse *f, uint64_t number)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    const struct old_inode *n = old_find(t, number);
    struct fuse_old_inode is = n ? n->is : (struct fuse_old_inode){0};
    pthread_mutex_unlock(&t->lock);
    return is;
}

bool fuse_old_inode_bind(struct zc_fuse *f, uint64_t number, const struct statx *st,
                         const struct zc_node *node)
{
    struct fuse_old_inodes *t = f->old_inodes;
    bool is_dir = node->kind == ZC_KIND_DIR;
    if (is_dir != S_ISDIR(st->stx_mode) || zc_vfs_ref(f->vfs, node->id) < 0)
        return false;
    uint64_t version = is_dir ? 0 : fuse_open_version(f, number, node->id);
    bool in_view = zc_vfs_has_view(f->vfs, node->id);
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_add(t, number);
    bool binds = n && !n->is.node && (is_dir || old_matches(n, st, node, version));
    if (binds)
        n->is.node = node->id;
    bool bound = n && n->is.node;
    if (n) {
        n->is.shared = n->is.shared && bound && (n->opens || in_view);
        old_relink(t, n);
    }
    pthread_mutex_unlock(&t->lock);
    if (!binds)
        zc_vfs_forget(f->vfs, node->id, 1);
    return bound;
}

void fuse_old_inode_set_handle(struct zc_fuse *f, uint64_t number, uint64_t handle)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_find(t, number);
    bool needed = n && !n->is.handle;
    if (needed)
        n->is.handle = handle;
    pthread_mutex_unlock(&t->lock);
    if (!needed)
        zc_file_release(f->files, handle);
}

void fuse_old_inode_forget(struct zc_fuse *f, uint64_t number)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_find(t, number);
    /* The kernel also forgets single lookups that it has discarded, while the inode is in use. */
    bool forgets = n && !n->current;
    if (forgets) {
        old_unshare(t, n);
        zc_list_del(&n->link);
    }
    pthread_mutex_unlock(&t->lock);
    if (forgets)
        old_free(f, n);
}

/* ------------------------------------------------------------------ new lookups and opens */

/* Sets the node ID of the shared inode that is bound to `node`, and returns true. Otherwise sets
 * *unbound to the node ID of a shared inode at the path, if there is one. */
static bool old_entry_id(struct fuse_old_inodes *t, uint64_t node, const char *path,
                         struct fuse_entry_param *e, uint64_t *unbound)
{
    pthread_mutex_lock(&t->lock);
    const struct old_inode *n = old_find_shared(t, node, path);
    bool bound = n && n->is.node;
    if (bound) {
        e->ino = n->number;
        e->generation = n->generation;
    } else if (n) {
        *unbound = n->number;
    }
    pthread_mutex_unlock(&t->lock);
    return bound;
}

bool fuse_old_inode_set_entry_id(struct zc_fuse *f, const struct zc_node *node,
                                 struct fuse_entry_param *e)
{
    struct fuse_old_inodes *t = f->old_inodes;
    zc_autofree char *path = t && t->shared && (!node->link || f->cfg.has_overlays)
                                 ? zc_vfs_path(f->vfs, node->id)
                                 : NULL;
    uint64_t unbound = 0;
    if (!path)
        return false;
    if (old_entry_id(t, node->id, path, e, &unbound))
        return true;
    if (!unbound)
        return false;
    pthread_mutex_lock(&t->lock);
    const struct old_inode *n = old_find(t, unbound);
    const struct statx st = {
        .stx_mode = S_IFREG, .stx_ino = n ? n->ino : 0, .stx_size = n ? n->size : 0};
    pthread_mutex_unlock(&t->lock);
    return fuse_old_inode_bind(f, unbound, &st, node) &&
           old_entry_id(t, node->id, path, e, &unbound);
}

bool fuse_old_inode_open(struct zc_fuse *f, uint64_t number, bool writes)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_find(t, number);
    /* A writer could modify the crashed daemon's backing file through a mapping. */
    bool may = n && !(writes && n->backing);
    if (may) {
        n->opens++;
        n->current++;
    } else if (n) {
        old_unshare(t, n);
    }
    pthread_mutex_unlock(&t->lock);
    return may;
}

void fuse_old_inode_opened(struct zc_fuse *f, uint64_t number, const struct zc_opened *o,
                           struct fuse_file_info *fi)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    const struct old_inode *n = old_find(t, number);
    /* The kernel refuses to mix opens with and without passthrough, so the old backing file is
     * named. With direct I/O it serves only mappings. */
    *fi = (struct fuse_file_info){.fh = o->handle | f->incarnation << FUSE_HANDLE_TAG_SHIFT,
                                  .backing_id = n ? n->backing : 0,
                                  .direct_io = !n || n->backing || n->is.written || o->writes,
                                  .noflush = !o->writes};
    pthread_mutex_unlock(&t->lock);
    fuse_open_table_add(f, number, o, fi);
}

void fuse_old_inode_close(struct zc_fuse *f, uint64_t number, bool current)
{
    struct fuse_old_inodes *t = f->old_inodes;
    int backing = 0;
    uint64_t handle = 0;
    const struct fuse_old_inode is = fuse_old_inode_get(f, number);
    /* For an unbound inode, fuse_old_inode_bind decides later. */
    bool in_view = is.node ? zc_vfs_has_view(f->vfs, is.node) : f->cfg.has_overlays && !is.written;
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_find(t, number);
    if (n && current && n->current)
        n->current--;
    if (n && n->opens && --n->opens == 0) {
        if (in_view) { /* the handle would keep the file from getting its link */
            handle = n->is.handle;
            n->is.handle = 0;
        } else {
            old_unshare(t, n);
        }
        backing = n->backing;
        n->backing = 0;
    }
    pthread_mutex_unlock(&t->lock);
    if (handle)
        zc_file_release(f->files, handle);
    if (backing)
        fuse_backing_close(f, backing);
}

/* ------------------------------------------------------------------ takeover */

static void old_note_open(struct zc_fuse *f, const struct fuse_open *open, bool current)
{
    struct old_inode *n = old_add(f->old_inodes, open->number);
    if (!n)
        return;
    n->opens++;
    n->current += current;
    n->backing = (int)open->backing;
    n->is.shared = true;
    if (current)
        return;
    n->is.written = n->is.written || open->writes || open->version == FUSE_VERSION_UNSTORED ||
                    (n->version && open->version && n->version != open->version);
    if (open->version)
        n->version = open->version;
}

int fuse_old_inodes_new(struct zc_fuse *f)
{
    struct fuse_old_inodes *t = calloc(1, sizeof(*t));
    if (!t)
        return -ENOMEM;
    pthread_mutex_init(&t->lock, NULL);
    for (size_t i = 0; i < OLD_BUCKETS; i++) {
        zc_list_init(&t->by_number[i]);
        zc_list_init(&t->by_node[i]);
        zc_list_init(&t->by_path[i]);
    }
    f->old_inodes = t;
    fuse_open_table_each_old(f, old_note_open);
    return 0;
}

void fuse_old_inodes_close_backing(struct zc_fuse *f, int last)
{
    zc_autofree uint8_t *in_use = calloc((size_t)last / 8 + 1, 1);
    for (size_t i = 0; in_use && i < OLD_BUCKETS; i++) {
        zc_list_each (const struct old_inode, n, &f->old_inodes->by_number[i], link) {
            if (n->backing > 0 && n->backing <= last)
                in_use[n->backing / 8] |= 1U << (unsigned)n->backing % 8;
        }
    }
    for (int id = 1; in_use && id <= last; id++) {
        if (!(in_use[id / 8] & 1U << (unsigned)id % 8))
            fuse_backing_close(f, id);
    }
}

/* Returns the node ID of a shared inode in the bucket that has not been located yet, or 0. */
static uint64_t old_next_to_locate(struct fuse_old_inodes *t, size_t bucket)
{
    uint64_t number = 0;
    pthread_mutex_lock(&t->lock);
    zc_list_each (const struct old_inode, n, &t->by_number[bucket], link) {
        if (n->is.shared && !n->path)
            number = n->number;
    }
    pthread_mutex_unlock(&t->lock);
    return number;
}

static void old_locate(struct zc_fuse *f, uint64_t number, fuse_locate_fn *locate)
{
    struct fuse_old_inodes *t = f->old_inodes;
    char path[PATH_MAX];
    struct statx st = {0};
    int generation = locate(f, number, path, &st);
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_find(t, number);
    if (n) {
        /* The backing file of a written inode has content that the store may lack. */
        if (generation >= 0 && st.stx_nlink && !(n->is.written && n->backing))
            n->path = strdup(path + (*path == '/'));
        n->generation = (uint64_t)generation;
        n->ino = st.stx_ino;
        n->size = st.stx_size;
        n->is.shared = n->is.shared && n->path;
        old_relink(t, n);
    }
    pthread_mutex_unlock(&t->lock);
}

void fuse_old_inode_share(struct zc_fuse *f, uint64_t number, fuse_locate_fn *locate)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    struct old_inode *n = old_find(t, number) ? NULL : old_add(t, number);
    if (n)
        n->is.shared = true;
    pthread_mutex_unlock(&t->lock);
    if (n)
        old_locate(f, number, locate);
}

void fuse_old_inodes_locate(struct zc_fuse *f, fuse_locate_fn *locate)
{
    for (size_t i = 0; i < OLD_BUCKETS; i++) {
        for (uint64_t number; (number = old_next_to_locate(f->old_inodes, i));)
            old_locate(f, number, locate);
    }
}

static void old_state(struct zc_state *s, struct old_inode *n)
{
    ZC_STATE(s, "inode", n->is.node);
    ZC_STATE(s, "handle", n->is.handle);
    ZC_STATE(s, "written", n->is.written);
    ZC_STATE(s, "shared", n->is.shared);
}

void fuse_old_inodes_state(struct zc_fuse *f, struct zc_state *s)
{
    struct fuse_old_inodes *t = f->old_inodes;
    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < OLD_BUCKETS && !s->loads; i++) {
        zc_list_each (struct old_inode, n, &t->by_number[i], link) {
            if (!zc_state_enter(s, "old_inode"))
                break;
            ZC_STATE(s, "number", n->number);
            old_state(s, n);
            zc_state_leave(s);
        }
    }
    for (size_t at = 0; zc_state_next(s, "old_inode", &at); zc_state_leave(s)) {
        uint64_t number = 0;
        ZC_STATE(s, "number", number);
        struct old_inode *n = old_add(t, number);
        if (n)
            old_state(s, n);
        else
            zc_state_fail(s, -ENOMEM);
    }
    pthread_mutex_unlock(&t->lock);
}

void fuse_old_inodes_free(struct zc_fuse *f)
{
    struct fuse_old_inodes *t = zc_steal_ptr(&f->old_inodes);
    for (size_t i = 0; i < OLD_BUCKETS; i++) {
        zc_list_drain (struct old_inode, n, &t->by_number[i], link)
            old_free(f, n);
    }
    pthread_mutex_destroy(&t->lock);
    free(t);
}
