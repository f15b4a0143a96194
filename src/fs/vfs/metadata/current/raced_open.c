/* SPDX-License-Identifier: Apache-2.0 */
/* The raced name of a directory, and the lookup that downloads its file. */
#include "fs/vfs/metadata/current/raced_open.h"

#include "base/digest.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <errno.h>
#include <string.h>

#define RACED_NS ZC_NS_PER_S
#define RACED_DOWNLOADS 16

struct raced_lookup {
    struct zc_vfs *v;
    uint64_t parent;
    unsigned downloads;
    struct zc_node node; /* a reference, during the download */
    struct zc_object *o;
    struct zc_waiter waiter;
    zc_vfs_lookup_fn *fn;
    void *user;
    char name[];
};

void vfs_raced_note(struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    if (!vfs_is_close_to_open(d))
        return;
    d->raced.name_hash = zc_hash64(0, name, strlen(name));
    d->raced.until_ns = zc_now_ns() + RACED_NS;
}

bool vfs_is_raced(const struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    return d->raced.until_ns && zc_now_ns() < d->raced.until_ns &&
           d->raced.name_hash == zc_hash64(0, name, strlen(name));
}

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
    zc_vfs_revalidate(r->v, r->parent, r->name, raced_found, r);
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

bool vfs_raced_lookup(struct zc_vfs *v, uint64_t parent, const char *name, zc_vfs_lookup_fn *fn,
                      void *user)
{
    struct vfs_dir *d = atomic_load(&v->has_close_to_open) ? vfs_dir_of_node(v, parent) : NULL;
    if (!d)
        return false;
    pthread_mutex_lock(&d->lock);
    bool raced = vfs_is_raced(d, name);
    vfs_dir_leave(v, d);
    size_t size = strlen(name) + 1;
    struct raced_lookup *r = raced ? malloc(sizeof(*r) + size) : NULL;
    if (!r)
        return false;
    *r = (struct raced_lookup){.v = v, .parent = parent, .fn = fn, .user = user};
    memcpy(r->name, name, size);
    zc_vfs_revalidate(v, parent, name, raced_found, r);
    return true;
}
