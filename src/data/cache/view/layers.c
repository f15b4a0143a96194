/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The layers of the kernel view as a whole: their directories, periodic upkeep, and their removal.
 *
 * Directories are charged to the budget, so creating one may evict objects. Eviction removes links
 * (links.c, tree.c), and never calls this file.
 */
#include "data/cache/cache_priv.h"

#include "data/cache/view/guard.h"

#include <errno.h>
#include <unistd.h>

#define DIRECTORY_SHARE 8            /* directories take at most this fraction of the cache */
#define CLOSE_NS (20 * ZC_NS_PER_S)  /* less than the next mount waits for this cache */
#define UNMOUNT_NS (3 * ZC_NS_PER_S) /* for the kernel to finish an unmount */

/* ------------------------------------------------------------------ directories */

int view_charge_directory(struct zc_cache *c)
{
    if (c->view.directories * CACHE_BLOCK >= c->usable / DIRECTORY_SHARE)
        return -ENOSPC;
    int r = zc_cache_reserve_external(c, CACHE_BLOCK);
    c->view.directories += r == 0;
    return r;
}

static void layers_uncharge_directory(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    if (c->view.directories) {
        c->view.directories--;
        if (!c->handed_over) /* zc_cache_reserve_external charges nothing after a handover */
            budget_give_external(c, CACHE_BLOCK);
    }
    pthread_mutex_unlock(&c->lock);
}

int zc_cache_view_mkdir(struct zc_cache *c, enum zc_view_layer layer, const struct zc_view_entry *e)
{
    zc_autoclose int dir = zc_cache_view_open(c, layer, e->path);
    if (dir != -ENOENT)
        return dir < 0 ? dir : view_tree_update_directory(c, dir, e);
    if (!*e->path && layer == ZC_VIEW_LINKS)
        view_guard_init(c->store->dirfd);
    int r = *e->path ? view_charge_directory(c) : 0;
    if (r < 0)
        return r;
    r = view_tree_mkdir(c, layer, e);
    if (r < 0 && *e->path)
        layers_uncharge_directory(c);
    if (r == -EEXIST) /* another thread was first */
        return 0;
    return r < 0 ? r : 1;
}

struct layers_removal {
    struct zc_cache *c;
    int64_t until_ns;
};

static int layers_remove_entry(void *user, int dir, const struct dirent *e, const char *path)
{
    const struct layers_removal *x = user;
    if (zc_now_ns() > x->until_ns)
        return -ETIMEDOUT;
    if (e->d_type == DT_DIR)
        layers_uncharge_directory(x->c);
    else if (unlinkat(dir, e->d_name, 0) < 0 && errno != ENOENT)
        return -errno;
    return 0;
}

/* Deletes the files of a tree in both layers, and stops charging for its directories. Gives up at
 * until_ns. */
static int layers_empty(struct zc_cache *c, const char *path, int64_t until_ns)
{
    struct layers_removal removal = {c, until_ns};
    for (enum zc_view_layer layer = 0; layer < ZC_VIEW_LAYERS; layer++) {
        int r = view_tree_walk(c, layer, path, layers_remove_entry, &removal);
        if (r == 0 && *path)
            layers_uncharge_directory(c);
        if (r < 0 && r != -ENOENT)
            return r;
    }
    return 0;
}

/* ------------------------------------------------------------------ whole layers */

int zc_cache_view_retire(struct zc_cache *c, const char *path, int64_t id)
{
    if (c->handed_over || zc_cache_is_bypassed(c))
        return -EROFS;
    int r = layers_empty(c, path, INT64_MAX);
    if (r < 0)
        return r;
    view_forget(c, path);
    return view_tree_retire(c, path, id);
}

int zc_cache_view_guard(struct zc_cache *c, dev_t device)
{
    c->view.guarded = device;
    return view_guard_set(c->store->dirfd, device);
}

void zc_cache_view_tick(struct zc_cache *c, const _Atomic bool *stop)
{
    if (c->view.guarded) /* a cleaner may have deleted the guard */
        view_guard_set(c->store->dirfd, c->view.guarded);
    view_inodes_expire(c, stop);
    pthread_mutex_lock(&c->lock);
    view_open_poll(c);
    pthread_mutex_unlock(&c->lock);
}

/* The FUSE session ends shortly before its superblock, which would leave the layers behind. */
static void layers_await_unmount(struct zc_cache *c)
{
    int64_t until = zc_now_ns() + UNMOUNT_NS;
    while (view_guard_holds(c->store->dirfd) && zc_now_ns() < until)
        usleep(10 * 1000);
}

void view_close(struct zc_cache *c, bool unlink)
{
    bool owns_layers = c->view.flush && !c->handed_over && !zc_cache_is_bypassed(c);
    view_inodes_close(c, owns_layers && unlink);
    if (owns_layers && unlink) /* the next mount moves the directories to the trash */
        layers_empty(c, "", zc_now_ns() + CLOSE_NS);
    else if (owns_layers && !c->guest)
        layers_await_unmount(c);
    free(c->view.aged.slots);
    view_forget(c, "");
    free(c->view.links);
    free(c->view.open.slots);
    pthread_mutex_destroy(&c->view.tree_lock);
}
