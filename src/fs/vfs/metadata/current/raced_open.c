/* SPDX-License-Identifier: Apache-2.0 */
/* The lookup of an application, which downloads the file of a raced name. */
#include "fs/vfs/metadata/current/raced_open.h"

#include "fs/vfs/metadata/entries/entries.h"

#include <errno.h>
#include <string.h>

#define RACED_DOWNLOADS 16

struct raced_lookup {
    struct zc_vfs *v;
    uint64_t parent;
    pid_t thread;
    unsigned downloads;
    struct zc_node node; /* a reference, during the download */
    struct zc_object *o;
    struct zc_waiter waiter;
    zc_vfs_lookup_fn *fn;
    void *user;
    char name[];
};

static void raced_found(void *user, int err, const struct zc_node *node);

static void raced_end(struct raced_lookup *r, int err, const struct zc_node *node)
{
    r->fn(r->user, err, node);
    free(r);
}

/* The open reports any other error of the download. */
static void raced_downloaded(struct zc_waiter *w, int err)
{
    struct raced_lookup *r = zc_container_of(w, struct raced_lookup, waiter);
    zc_object_close(r->o);
    if (err != -ESTALE) {
        raced_end(r, 0, &r->node);
        return;
    }
    zc_vfs_stale(r->v, r->node.id);
    zc_vfs_forget(r->v, r->node.id, 1);
    vfs_lookup_current(r->v, r->parent, r->name, r->thread, raced_found, r);
}

static void raced_found(void *user, int err, const struct zc_node *node)
{
    struct raced_lookup *r = user;
    struct vfs_dir *d = NULL;
    const struct vfs_entry *e = NULL;
    if (err == 0 && node->kind == ZC_KIND_FILE && node->size <= zc_fetch_chunk_size(r->v->fetch) &&
        r->downloads++ < RACED_DOWNLOADS)
        e = vfs_entry_enter(r->v, node->id, &d);
    if (!e) {
        raced_end(r, err, node);
        return;
    }
    uint32_t index = (uint32_t)(e - d->entries);
    pthread_mutex_unlock(&d->lock);
    err = vfs_entry_open(r->v, d, index, ZC_FOR_WARM, &r->o, NULL);
    vfs_dir_unpin(r->v, d);
    if (err < 0) {
        raced_end(r, 0, node);
        return;
    }
    r->node = *node;
    r->waiter = (struct zc_waiter){.done = raced_downloaded};
    err = zc_object_request(r->o, 0, node->size, false, ZC_PRIO_DEMAND, &r->waiter);
    if (err != 0)
        raced_downloaded(&r->waiter, err);
}

static bool raced_is_name(struct zc_vfs *v, uint64_t parent, const char *name)
{
    struct vfs_dir *d = atomic_load(&v->has_close_to_open) ? vfs_dir_of_node(v, parent) : NULL;
    if (!d)
        return false;
    pthread_mutex_lock(&d->lock);
    bool raced = vfs_is_raced(d, name);
    vfs_dir_leave(v, d);
    return raced;
}

void zc_vfs_lookup_current(struct zc_vfs *v, uint64_t parent, const char *name, pid_t thread,
                           zc_vfs_lookup_fn *fn, void *user)
{
    size_t size = strlen(name) + 1;
    struct raced_lookup *r = raced_is_name(v, parent, name) ? malloc(sizeof(*r) + size) : NULL;
    if (!r) {
        vfs_lookup_current(v, parent, name, thread, fn, user);
        return;
    }
    *r = (struct raced_lookup){.v = v, .parent = parent, .thread = thread, .fn = fn, .user = user};
    memcpy(r->name, name, size);
    vfs_lookup_current(v, parent, name, thread, raced_found, r);
}
