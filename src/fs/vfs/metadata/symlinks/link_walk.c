/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The walk along a link's target. The kernel reads each link on its way, so each gets its own
 * check. That check misses two cases, because it does not see the rest of the path:
 *
 *     top/../secret      "top" is a harmless link to the root, and ".." then leaves the mount
 *     scratch/secret     "scratch" is a trusted link that leads out of the mount
 *
 * The walk looks up one component after the other, until neither case is possible. At a link or a
 * "..", it computes a new path and starts again at the root.
 */
#include "fs/vfs/metadata/symlinks/link_walk.h"

#include "base/text.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#define WALK_RESTARTS_MAX 40 /* links and runs of ".."; Linux follows as many links */

struct link_walk {
    struct zc_vfs_source *src;
    const struct link_bounds *bounds;
    link_walk_fn *fn;
    void *user;
    char *path;
    char *resolved; /* the first value of `path` without ".." */
    size_t walked;  /* the length of the prefix of `path` that names `dir` */
    uint64_t dir;   /* referenced */
    uint64_t link;  /* the referenced inode of the next component, if it is a link; else 0 */
    unsigned restarts;
    bool done;
    int err;
    _Atomic unsigned steps_due;
};

bool link_walk_is_needed(const struct zc_vfs_source *s, const char *dir, const char *path)
{
    size_t common = 0; /* the ancestors of the link are known to be directories */
    for (size_t i = 0; i == 0 || (dir[i - 1] && dir[i - 1] == path[i - 1]); i++) {
        if ((!dir[i] || dir[i] == '/') && (!path[i] || path[i] == '/'))
            common = i;
    }
    const char *names = path + common + (path[common] == '/');
    return link_target_climbs(names) || vfs_links_may_meet_trusted(s, names);
}

static void walk_run(struct link_walk *w);

static void walk_end(struct link_walk *w, int err)
{
    w->done = true;
    w->err = err;
}

/* Ends the walk at a component that is missing or no directory. The kernel fails there too, but
 * only a path without ".." is harmless if the component changes in between. */
static void walk_dead_end(struct link_walk *w)
{
    walk_end(w, w->resolved ? 0 : -EXDEV);
}

/* Returns the end of the next component. */
static const char *walk_next_end(const struct link_walk *w)
{
    return strchrnul(w->path + w->walked + 1, '/');
}

/* Starts again with the path to which `target` leads from the current directory. */
static void walk_restart(struct link_walk *w, const char *target)
{
    zc_autofree char *dir = strndup(w->path, w->walked);
    char *path;
    int r = dir && target ? link_target_locate(w->bounds, dir, target, &path) : -ENOMEM;
    if (r < 0) {
        walk_end(w, r);
        return;
    }
    free(w->path);
    w->path = path;
    w->walked = 0;
    zc_vfs_forget(w->src->v, w->dir, 1);
    w->dir = ZC_NODE_ROOT;
    if (++w->restarts > WALK_RESTARTS_MAX)
        walk_end(w, -EXDEV);
}

static void walk_link_read(void *user, int err, const char *target)
{
    struct link_walk *w = user;
    zc_autofree char *joined = err == 0 ? zc_text_format("%s%s", target, walk_next_end(w)) : NULL;
    zc_vfs_forget(w->src->v, w->link, 1);
    w->link = 0;
    if (err == 0)
        walk_restart(w, joined);
    else if (err == -EINVAL) /* a malformed link */
        walk_dead_end(w);
    else if (err != -ESTALE || ++w->restarts > WALK_RESTARTS_MAX) /* else it is looked up again */
        walk_end(w, err);
    walk_run(w);
}

static void walk_looked_up(void *user, int err, const struct zc_node *node)
{
    struct link_walk *w = user;
    if (err == -ENOENT || err == -ENAMETOOLONG) {
        walk_dead_end(w);
    } else if (err < 0) {
        walk_end(w, err);
    } else if (node->link) {
        w->link = node->id;
    } else if (node->kind == ZC_KIND_DIR) {
        zc_vfs_forget(w->src->v, w->dir, 1);
        w->dir = node->id;
        w->walked = (size_t)(walk_next_end(w) - w->path);
    } else {
        zc_vfs_forget(w->src->v, node->id, 1);
        walk_dead_end(w);
    }
    walk_run(w);
}

/* Returns true if `names`, the rest of a path without "..", cannot meet a trusted link. */
static bool walk_is_complete(const struct link_walk *w, const char *names)
{
    if (!*names)
        return true;
    struct vfs_dir *d = vfs_dir_of_node(w->src->v, w->dir);
    if (!d)
        return false;
    bool checked = !d->src || !vfs_source_trusts_links(d->src);
    vfs_dir_unpin(w->src->v, d);
    return checked && !vfs_links_may_meet_trusted(w->src, names);
}

/* Takes one step. Returns false if the step has started a request, whose callback continues. */
static bool walk_step(struct link_walk *w)
{
    const char *names = w->path + w->walked + (w->path[w->walked] == '/');
    bool climbs = link_target_climbs(names);
    if (w->link) {
        vfs_link_read(w->src->v, w->link, walk_link_read, w);
        return false;
    }
    if (!climbs && !w->resolved)
        w->resolved = strdup(w->path);
    zc_autofree char *name = strndup(names, strcspn(names, "/"));
    if (!name || (!climbs && !w->resolved)) {
        walk_end(w, -ENOMEM);
    } else if (!climbs && walk_is_complete(w, names)) {
        walk_end(w, 0);
    } else if (strcmp(name, "..") == 0) {
        walk_restart(w, names);
    } else {
        zc_vfs_lookup(w->src->v, w->dir, name, walk_looked_up, w);
        return false;
    }
    return true;
}

/* Continues the walk. Callbacks for cached names run during the request's call, and leave the next
 * step to the loop of the outer call, so that a long path needs no deep stack. */
static void walk_run(struct link_walk *w)
{
    if (atomic_fetch_add(&w->steps_due, 1) > 0)
        return;
    while (!w->done) {
        if (!walk_step(w) && atomic_fetch_sub(&w->steps_due, 1) == 1)
            return;
    }
    zc_vfs_forget(w->src->v, w->dir, 1);
    w->fn(w->user, w->err, w->resolved);
    free(w->path);
    free(w->resolved);
    free(w);
}

void link_walk(struct zc_vfs_source *s, const struct link_bounds *bounds, const char *path,
               link_walk_fn *fn, void *user)
{
    struct link_walk *w = malloc(sizeof(*w));
    zc_autofree char *copy = strdup(path);
    if (!w || !copy) {
        free(w);
        fn(user, -ENOMEM, NULL);
        return;
    }
    *w = (struct link_walk){.src = s,
                            .bounds = bounds,
                            .fn = fn,
                            .user = user,
                            .path = zc_steal_ptr(&copy),
                            .dir = ZC_NODE_ROOT};
    walk_run(w);
}
