/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading of symbolic links. The file that stores a link is read through the fetcher, so it is
 * cached, shared between nodes and pinned like any other file.
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include <errno.h>
#include <string.h>

#define LINK_REQUESTS_MAX 8 /* for bytes that leave the cache before they are read */

struct link_read {
    struct vfs_op op;
    struct zc_waiter waiter;
    struct vfs_name_lock hold;
    struct zc_vfs *v;
    uint64_t node;
    struct vfs_dir *d; /* pinned */
    struct zc_object *o;
    unsigned requests;
    zc_vfs_target_fn *fn;
    void *user;
    char *path;
    char version[ZC_VERSION_MAX + 1];
    size_t size;
    char target[VFS_LINK_TARGET_MAX + 1];
};

static void link_read_end(struct link_read *l, int err)
{
    l->target[l->size] = '\0';
    if (err == 0 && strlen(l->target) != l->size)
        err = -EINVAL;
    l->fn(l->user, l->d ? vfs_dir_error(l->d, err) : err, l->target);
    if (l->d)
        vfs_dir_unpin(l->v, l->d);
    vfs_op_end(l->v, &l->op);
    free(l->path);
    free(l);
}

/* Selects the object of the link at entry `index`, or of the link that has replaced it. Under the
 * directory's lock. */
static int link_read_select(struct link_read *l, uint32_t index)
{
    zc_assert_locked(&l->d->lock);
    const struct vfs_entry *e = index < l->d->n ? &l->d->entries[index] : NULL;
    char version[ZC_VERSION_MAX + 1];
    if (e && e->flags & VFS_GONE) {
        index = vfs_dir_find(l->d, vfs_entry_text(l->d, e));
        e = index < l->d->n ? &l->d->entries[index] : NULL;
    }
    if (!e)
        return -ESTALE;
    if (!vfs_entry_is_link(l->d, e) || !e->size || e->size > VFS_LINK_TARGET_MAX)
        return -EINVAL;
    zc_autofree char *was = l->path;
    l->path = vfs_entry_path(l->d, vfs_entry_text(l->d, e));
    if (!l->path)
        return -ENOMEM;
    vfs_entry_version(l->d, e, version);
    if (was && strcmp(was, l->path) == 0 && strcmp(version, l->version) == 0)
        return -ESTALE; /* the store has just refused this very path and version */
    memcpy(l->version, version, sizeof(version));
    l->size = e->size;
    return 0;
}

static int link_read_open(struct link_read *l)
{
    uint32_t index;
    struct vfs_dir *d = vfs_dir_containing(l->v, l->node, &index);
    if (!d)
        return -ESTALE;
    if (l->d)
        vfs_dir_unpin(l->v, l->d);
    l->d = d;
    pthread_mutex_lock(&d->lock);
    int r = link_read_select(l, index);
    pthread_mutex_unlock(&d->lock);
    if (r < 0)
        return r;
    /* A full cache must admit the link too: it takes one block, and a miss costs a request. */
    return zc_object_open_for(l->v->fetch, d->src->fetch, l->path, l->version, l->size, ZC_FOR_WARM,
                              &l->o);
}

static int link_read_copy(struct link_read *l)
{
    ssize_t n = zc_object_read(l->o, l->target, 0, l->size);
    return n < 0 ? (int)n : 0;
}

/* Requests the bytes while `err` is -EAGAIN, and then ends or repeats the read. */
static void link_read_continue(struct link_read *l, int err)
{
    while (err == -EAGAIN && l->requests++ < LINK_REQUESTS_MAX) {
        int r = zc_object_request(l->o, 0, l->size, false, ZC_PRIO_DEMAND, &l->waiter);
        if (r == 0)
            return;
        err = r < 0 ? r : link_read_copy(l);
    }
    zc_object_close(zc_steal_ptr(&l->o));
    if (err != -ESTALE) {
        link_read_end(l, err == -EAGAIN ? -EIO : err);
        return;
    }
    l->hold.src = l->d->src;
    l->hold.path = l->path;
    l->hold.go(&l->hold);
}

static void link_read_arrived(struct zc_waiter *w, int err)
{
    struct link_read *l = zc_container_of(w, struct link_read, waiter);
    link_read_continue(l, err < 0 ? err : link_read_copy(l));
}

static void link_read_start(struct link_read *l)
{
    int r = link_read_open(l);
    l->requests = 0;
    if (r == -ESTALE && l->path)
        zc_vfs_stale(l->v, l->node);
    if (r < 0)
        link_read_end(l, r);
    else
        link_read_continue(l, -EAGAIN);
}

/* Retries after the store did not have the link's version. Waits for a local rename or replacement
 * in progress, then reads the current link. If another machine has changed it, the result is
 * -ESTALE. */
static void link_read_again(struct vfs_name_lock *h)
{
    struct link_read *l = zc_container_of(h, struct link_read, hold);
    if (vfs_name_lock_wait(l->v, h))
        link_read_start(l);
}

void vfs_link_read(struct zc_vfs *v, uint64_t node, zc_vfs_target_fn *fn, void *user)
{
    struct link_read *l = calloc(1, sizeof(*l));
    int r = l ? vfs_op_begin(v, &l->op, NULL, NULL) : -ENOMEM;
    if (r < 0) {
        free(l);
        fn(user, r, NULL);
        return;
    }
    l->waiter.done = link_read_arrived;
    l->hold.go = link_read_again;
    l->v = v;
    l->node = node;
    l->fn = fn;
    l->user = user;
    link_read_start(l);
}
