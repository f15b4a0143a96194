/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tree walker, which visits all files below a path. It lists several directories at a time,
 * because each listing costs a round trip and a data set has thousands of directories. It goes
 * depth first, so that few directories are pinned.
 *
 * The path and the targets of symbolic links are the *roots* of a walk. A target at or below a root
 * is skipped, and so is a root that the walk meets below a later one. That ends cycles and visits
 * each file once, and takes memory only for links that leave the tree.
 */
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/remote_renames.h"
#include "fs/vfs/metadata/listings/contradiction.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"
#include "fs/vfs/prefetch/path_set.h"
#include "fs/vfs/prefetch/walk.h"
#include "base/buf.h"
#include "base/thread.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define WALK_AHEAD 16 /* maximum number of listing requests in flight */
#define WALK_LINK_BATCH 512
#define WALK_LINK_THREADS 32 /* each uncached link costs a round trip */

struct walk;

struct walk_link {
    struct vfs_resolution resolution;
    int err;
};

struct walk_dir {
    struct vfs_wait wait;
    struct zc_list link; /* in walk->todo, later in walk->ready */
    struct walk *walk;
    struct vfs_dir *d; /* pinned */
    bool asks;         /* the walk started this listing, rather than joining one in progress */
    bool repeated;     /* this is its second listing */
    int err;
};

struct walk {
    struct zc_vfs *v;
    const struct vfs_walk_ops *ops;
    void *user;
    struct path_set roots;
    size_t floor;            /* as in struct vfs_resolution */
    struct walk_link *links; /* the batch of links that are not followed yet */
    size_t n_links, links_cap;
    struct zc_link_stats link_stats;
    pthread_mutex_t lock;
    pthread_cond_t cond;
    struct zc_list todo; /* used only by the walking thread; the members below need the lock */
    struct zc_list ready;
    unsigned listing, asking;
};

static void walk_listed(struct vfs_wait *w, int err)
{
    struct walk_dir *wd = zc_container_of(w, struct walk_dir, wait);
    struct walk *k = wd->walk;
    pthread_mutex_lock(&k->lock);
    wd->err = vfs_dir_error(wd->d, vfs_rename_error(wd->d, err));
    k->listing--;
    k->asking -= wd->asks;
    zc_list_push_back(&k->ready, &wd->link);
    pthread_cond_signal(&k->cond);
    pthread_mutex_unlock(&k->lock);
}

/* Returns the result so far, which is r unless the client has hung up. */
static int walk_check(const struct walk *k, int r)
{
    return r == 0 && zc_has_hung_up(k->ops->client) ? -ECANCELED : r;
}

static int walk_push(struct walk *k, struct vfs_dir *d)
{
    struct walk_dir *wd = calloc(1, sizeof(*wd));
    if (!wd)
        return -ENOMEM;
    vfs_dir_pin(d);
    wd->walk = k;
    wd->d = d;
    wd->wait.done = walk_listed;
    wd->wait.background = true;
    zc_list_push_front(&k->todo, &wd->link);
    return 0;
}

static int walk_visit(struct walk *k, struct vfs_place p)
{
    if (p.index == VFS_PLACE_DIR)
        return walk_push(k, p.d);
    pthread_mutex_lock(&p.d->lock);
    uint64_t size = p.d->entries[p.index].size;
    pthread_mutex_unlock(&p.d->lock);
    return k->ops->file(k->user, p.d, p.index, size);
}

/* ------------------------------------------------------------------ roots and links */

static int walk_add_root(struct walk *k, struct vfs_place p)
{
    zc_autofree char *path = vfs_place_path(p);
    if (!path)
        return -ENOMEM;
    if (path_set_covers(&k->roots, path))
        return 0;
    int r = path_set_add(&k->roots, path);
    if (r == 0 && p.index == VFS_PLACE_DIR && k->ops->tree)
        r = k->ops->tree(k->user, p.d);
    return r == 0 ? walk_visit(k, p) : r;
}

/* Visits the links that a resolution has followed, if the walk is self-contained. */
static int walk_add_links(struct walk *k, const struct vfs_resolution *found)
{
    int r = 0;
    /* Backwards, because a link that was replaced meanwhile precedes its successor. */
    for (unsigned i = found->n_links; r == 0 && k->ops->self_contained && i-- > 0;)
        r = walk_add_root(k, found->links[i]);
    return r;
}

static int walk_add_resolved(struct walk *k, const struct vfs_resolution *found)
{
    size_t roots = k->roots.n;
    int r = walk_add_root(k, found->at);
    k->link_stats.followed += found->n_links && k->roots.n > roots;
    return r == 0 ? walk_add_links(k, found) : r;
}

/* Reports a link that could not be followed. A fault of the link itself does not fail the walk. */
static void walk_skip_link(struct walk *k, const char *path, int err)
{
    struct zc_link_stats *s = &k->link_stats;
    if (err != -EXDEV && err != -ELOOP && err != -ENOENT && err != -ENOTDIR && err != -EINVAL &&
        err != -ENAMETOOLONG)
        k->ops->failed(k->user, path, err);
    else if (s->skipped++ == 0)
        snprintf(s->first_skipped, sizeof(s->first_skipped), "%.240s: %s", path,
                 vfs_resolve_error(err));
}

static int walk_link_resolved(struct walk *k, const struct walk_link *l)
{
    size_t shown;
    if (l->resolution.n_links == 0) /* it was deleted meanwhile */
        return 0;
    if (l->err == 0)
        return walk_add_resolved(k, &l->resolution);
    zc_autofree char *path = vfs_place_path(l->resolution.links[0]);
    if (!path)
        return -ENOMEM;
    if (vfs_link_is(path, strlen(path), &shown))
        path[shown] = '\0';
    walk_skip_link(k, path, l->err);
    return 0;
}

static void walk_resolve_link(void *user, size_t i)
{
    struct walk_link *l = &((struct walk *)user)->links[i];
    l->err = vfs_resolve_link(&l->resolution);
}

/* Empties the batch of links, and follows them unless the walk has ended with the result r. */
static int walk_follow_links(struct walk *k, int r)
{
    r = walk_check(k, r);
    if (r == 0)
        zc_thread_each(k->n_links, WALK_LINK_THREADS, walk_resolve_link, k);
    for (size_t i = 0; i < k->n_links; i++) {
        if (r == 0)
            r = walk_link_resolved(k, &k->links[i]);
        vfs_resolution_free(&k->links[i].resolution);
    }
    k->n_links = 0;
    return r;
}

static int walk_queue_link(struct walk *k, struct vfs_place link)
{
    if (!zc_grow(k->links, k->links_cap, k->n_links + 1))
        return -ENOMEM;
    vfs_dir_pin(link.d);
    k->links[k->n_links++].resolution = (struct vfs_resolution){
        .v = k->v, .enter = k->ops->enter, .user = k->user, .at = link, .floor = k->floor};
    return k->n_links == WALK_LINK_BATCH ? walk_follow_links(k, 0) : 0;
}

/* ------------------------------------------------------------------ directories */

static int walk_entry(struct walk *k, struct vfs_place entry, bool is_dir)
{
    if (k->roots.n > 1) {
        zc_autofree char *path = vfs_place_path(entry);
        if (!path)
            return -ENOMEM;
        if (path_set_has(&k->roots, path))
            return 0;
    }
    if (!is_dir)
        return walk_visit(k, entry);
    struct vfs_dir *d = vfs_dir_of_node(k->v, vfs_node(entry.d->id, entry.index));
    if (!d)
        return -ENOMEM;
    int r = walk_push(k, d);
    vfs_dir_unpin(k->v, d);
    return r;
}

static int walk_entries(struct walk *k, struct vfs_dir *d)
{
    int r = k->ops->dir ? k->ops->dir(k->user, d) : 0;
    pthread_mutex_lock(&d->lock);
    uint32_t n = d->n;
    pthread_mutex_unlock(&d->lock);
    for (uint32_t i = 0; i < n && r == 0; i++) {
        const struct vfs_place entry = {d, i};
        pthread_mutex_lock(&d->lock);
        uint8_t flags = d->entries[i].flags;
        bool follows = k->ops->follows && vfs_entry_is_link(d, &d->entries[i]);
        pthread_mutex_unlock(&d->lock);
        if (flags & VFS_GONE)
            continue;
        r = walk_entry(k, entry, flags & VFS_DIR);
        if (r == 0 && follows)
            r = walk_queue_link(k, entry);
    }
    return r;
}

static void walk_drop(struct walk *k, struct walk_dir *wd)
{
    vfs_dir_unpin(k->v, wd->d);
    free(wd);
}

/* Takes the next directory to list, or returns NULL if there is none or WALK_AHEAD requests are in
 * flight. Joining a listing in progress does not count against that limit. */
static struct walk_dir *walk_next(struct walk *k)
{
    if (zc_list_empty(&k->todo))
        return NULL;
    struct walk_dir *wd = zc_list_entry(k->todo.next, struct walk_dir, link);
    wd->wait.contradiction = vfs_contradiction_last(k->v, wd->d);
    pthread_mutex_lock(&wd->d->lock);
    wd->asks = !wd->d->listing;
    pthread_mutex_unlock(&wd->d->lock);
    pthread_mutex_lock(&k->lock);
    bool go = !wd->asks || k->asking < WALK_AHEAD;
    k->listing += go;
    k->asking += go && wd->asks;
    pthread_mutex_unlock(&k->lock);
    if (!go)
        return NULL;
    zc_list_del(&wd->link);
    return wd;
}

/* Queues a directory once more if it was invalidated or contradicted during its listing, which may
 * be older than the walk. */
static bool walk_repeats(struct walk *k, struct walk_dir *wd)
{
    pthread_mutex_lock(&wd->d->lock);
    bool outdated = wd->d->torn || vfs_listing_is_outdated(k->v, wd->d, wd->wait.contradiction);
    bool repeats = outdated && !wd->asks && !wd->repeated;
    pthread_mutex_unlock(&wd->d->lock);
    wd->repeated = true;
    if (repeats)
        zc_list_push_front(&k->todo, &wd->link);
    return repeats;
}

/* Lists and visits directories until none is left. After an error, which may be r, it only waits
 * for the listings that it has started. */
static int walk_run(struct walk *k, int r)
{
    for (;;) {
        struct walk_dir *wd;
        struct zc_list *it;
        r = walk_check(k, r);
        while (r == 0 && (wd = walk_next(k))) {
            if (!k->ops->lists || k->ops->lists(k->user, wd->d))
                vfs_list(k->v, wd->d, &wd->wait);
            else
                walk_listed(&wd->wait, 0);
        }
        pthread_mutex_lock(&k->lock);
        while (zc_list_empty(&k->ready) && k->listing)
            pthread_cond_wait(&k->cond, &k->lock);
        it = zc_list_pop_front(&k->ready);
        pthread_mutex_unlock(&k->lock);
        if (!it && k->n_links) {
            r = walk_follow_links(k, r);
            continue;
        }
        /* No listing is ready or in flight: the walk is complete, or an error has ended it. */
        if (!it)
            break;
        wd = zc_list_entry(it, struct walk_dir, link);
        if (r == 0 && wd->err == 0 && walk_repeats(k, wd))
            continue;
        if (wd->err < 0) {
            zc_autofree char *path = vfs_mount_path(wd->d, NULL);
            k->ops->failed(k->user, path ? path : "?", wd->err);
        } else if (r == 0) {
            r = walk_entries(k, wd->d);
        }
        walk_drop(k, wd);
    }
    zc_list_drain (struct walk_dir, dir, &k->todo, link)
        walk_drop(k, dir);
    return r;
}

static int walk_start(struct walk *k, const char *path)
{
    struct vfs_resolution found = {.v = k->v, .enter = k->ops->enter, .user = k->user};
    int r = 0, err = vfs_resolve(&found, path);
    k->floor = found.floor;
    if (err == 0) {
        r = walk_add_resolved(k, &found);
    } else if (found.ends_in_link) {
        walk_skip_link(k, path, err);
        r = walk_add_links(k, &found);
    } else {
        k->ops->failed(k->user, path, err);
    }
    vfs_resolution_free(&found);
    return r;
}

int vfs_walk(struct zc_vfs *v, const char *path, const struct vfs_walk_ops *ops, void *user)
{
    struct walk k = {.v = v,
                     .ops = ops,
                     .user = user,
                     .lock = PTHREAD_MUTEX_INITIALIZER,
                     .cond = zc_cond_initializer(),
                     .todo = ZC_LIST_INIT(k.todo),
                     .ready = ZC_LIST_INIT(k.ready)};
    int r = walk_run(&k, walk_start(&k, path));
    for (size_t i = 0; ops->covered && i < k.roots.n && r == 0; i++) {
        const char *root = path_set_at(&k.roots, i);
        if (!path_set_has_ancestor(&k.roots, root))
            r = ops->covered(user, root);
    }
    if (ops->links && (k.link_stats.followed || k.link_stats.skipped))
        ops->links(user, &k.link_stats);
    path_set_free(&k.roots);
    free(k.links);
    return r;
}

void zc_link_stats_add(struct zc_link_stats *to, const struct zc_link_stats *s)
{
    if (!to->skipped)
        memcpy(to->first_skipped, s->first_skipped, sizeof(to->first_skipped));
    to->followed += s->followed;
    to->skipped += s->skipped;
}
