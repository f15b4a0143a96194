/* SPDX-License-Identifier: Apache-2.0 */
/* Path resolution: blocking lookups, and the expansion of symbolic links. */
#include "fs/vfs/prefetch/resolve.h"

#include "base/text.h"
#include "base/thread.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ blocking calls */

struct reply {
    pthread_mutex_t lock;
    pthread_cond_t cond;
    bool done;
    int err;
    struct zc_node node;
    char *target;
};

static void reply_post(struct reply *reply, int err)
{
    pthread_mutex_lock(&reply->lock);
    reply->err = err;
    reply->done = true;
    pthread_cond_signal(&reply->cond);
    pthread_mutex_unlock(&reply->lock);
}

static int reply_wait(struct reply *reply)
{
    pthread_mutex_lock(&reply->lock);
    while (!reply->done)
        pthread_cond_wait(&reply->cond, &reply->lock);
    pthread_mutex_unlock(&reply->lock);
    return reply->err;
}

static void reply_node(void *user, int err, const struct zc_node *node)
{
    struct reply *reply = user;
    if (err == 0)
        reply->node = *node;
    reply_post(reply, err);
}

static void reply_target(void *user, int err, const char *target)
{
    struct reply *reply = user;
    if (err == 0) {
        reply->target = strdup(target);
        err = reply->target ? 0 : -ENOMEM;
    }
    reply_post(reply, err);
}

/* ------------------------------------------------------------------ places */

int vfs_place_lookup(struct zc_vfs *v, struct vfs_dir *d, const char *name, struct vfs_place *out)
{
    struct reply reply = {.lock = PTHREAD_MUTEX_INITIALIZER, .cond = zc_cond_initializer()};
    pthread_rwlock_rdlock(&v->lock);
    /* The position, because the number of a renamed directory lasts only while it is referenced. */
    uint64_t parent = d->parent ? vfs_node(d->parent, d->parent_index) : ZC_NODE_ROOT;
    pthread_rwlock_unlock(&v->lock);
    zc_vfs_lookup(v, parent, name, reply_node, &reply);
    int err = reply_wait(&reply);
    if (err < 0)
        return err;
    out->index = VFS_PLACE_DIR;
    if (reply.node.kind == ZC_KIND_DIR)
        out->d = vfs_dir_of_node(v, reply.node.id);
    else
        out->d = vfs_dir_containing(v, reply.node.id, &out->index);
    zc_vfs_forget(v, reply.node.id, 1);
    return out->d ? 0 : -ESTALE;
}

bool vfs_place_is_link(struct vfs_place p)
{
    pthread_mutex_lock(&p.d->lock);
    bool link = p.index != VFS_PLACE_DIR && vfs_entry_is_link(p.d, &p.d->entries[p.index]);
    pthread_mutex_unlock(&p.d->lock);
    return link;
}

char *vfs_place_path(struct vfs_place p)
{
    if (p.index == VFS_PLACE_DIR)
        return vfs_mount_path(p.d, NULL);
    pthread_mutex_lock(&p.d->lock);
    char *path = vfs_mount_path(p.d, vfs_entry_text(p.d, &p.d->entries[p.index]));
    pthread_mutex_unlock(&p.d->lock);
    return path;
}

/* ------------------------------------------------------------------ single steps */

/* Takes over the pin of `to`. */
static void resolve_move(struct vfs_resolution *r, struct vfs_place to)
{
    if (r->at.d)
        vfs_dir_unpin(r->v, r->at.d);
    r->at = to;
}

static void resolve_move_to_root(struct vfs_resolution *r)
{
    resolve_move(r, (struct vfs_place){vfs_dir_by_id(r->v, VFS_ROOT_DIR), VFS_PLACE_DIR});
}

/* A tenant sees only its own source, and its links must not cause work in another tenant's. */
static bool resolve_is_confined(const struct vfs_resolution *r)
{
    return r->at.d->src && r->at.d->src->cfg.tenant_len;
}

static int resolve_absolute(struct vfs_resolution *r)
{
    if (!r->v->cfg.mountpoint || resolve_is_confined(r))
        return -EXDEV;
    resolve_move_to_root(r);
    r->above = strlen(r->v->cfg.mountpoint);
    return 0;
}

/* Takes a step among the ancestors of the mount point, which are known by their names alone. */
static int resolve_above(struct vfs_resolution *r, const char *name)
{
    const char *point = r->v->cfg.mountpoint;
    if (!point)
        return -EXDEV;
    size_t at = strlen(point) - r->above, len = strlen(name);
    if (strcmp(name, "..") == 0) {
        const char *slash = memrchr(point, '/', at);
        r->above = strlen(slash ? slash : point);
        return 0;
    }
    const char *next = point + at + 1;
    if (strcspn(next, "/") != len || memcmp(next, name, len) != 0)
        return -EXDEV;
    r->above -= len + 1;
    return 0;
}

static int resolve_parent(struct vfs_resolution *r)
{
    if (r->at.d->id == VFS_ROOT_DIR)
        return resolve_above(r, "..");
    if (strlen(r->at.d->path) <= r->floor && resolve_is_confined(r))
        return -EXDEV;
    pthread_rwlock_rdlock(&r->v->lock);
    struct vfs_dir *parent = r->v->dirs[r->at.d->parent];
    vfs_dir_pin(parent);
    pthread_rwlock_unlock(&r->v->lock);
    resolve_move(r, (struct vfs_place){parent, VFS_PLACE_DIR});
    return 0;
}

static int resolve_step(struct vfs_resolution *r, const char *name)
{
    struct vfs_place next;
    if (r->at.index != VFS_PLACE_DIR)
        return -ENOTDIR;
    if (!*name || strcmp(name, ".") == 0)
        return 0;
    if (r->above)
        return resolve_above(r, name);
    if (strcmp(name, "..") == 0)
        return resolve_parent(r);
    int err = r->enter ? r->enter(r->user, r->at.d) : 0;
    if (err == 0)
        err = vfs_place_lookup(r->v, r->at.d, name, &next);
    if (err == 0)
        resolve_move(r, next);
    return err;
}

/* ------------------------------------------------------------------ links and paths */

/* Moves from the link at r->at to the directory at which its target starts. The caller frees
 * *target, even after a failure. */
static int resolve_read_link(struct vfs_resolution *r, char **target)
{
    struct reply reply = {.lock = PTHREAD_MUTEX_INITIALIZER, .cond = zc_cond_initializer()};
    const struct vfs_place link = r->at;
    if (r->n_links == VFS_LINKS_MAX)
        return -ELOOP;
    vfs_dir_pin(link.d);
    r->links[r->n_links++] = link;
    r->at.index = VFS_PLACE_DIR;
    vfs_link_read(r->v, vfs_node(link.d->id, link.index), reply_target, &reply);
    int err = reply_wait(&reply);
    *target = reply.target;
    if (err == -ESTALE) {
        /* A link that was replaced leads to its own name, which is then looked up again. */
        pthread_mutex_lock(&link.d->lock);
        const struct vfs_entry *e = &link.d->entries[link.index];
        const char *name = vfs_entry_text(link.d, e);
        size_t shown;
        if (e->flags & VFS_GONE && vfs_link_is(name, e->name_len, &shown))
            *target = strndup(name, shown);
        pthread_mutex_unlock(&link.d->lock);
    }
    if (!*target)
        return err;
    return **target == '/' ? resolve_absolute(r) : 0;
}

/* Follows links for as long as r->at is one, or components of their targets remain. */
static int resolve_follow(struct vfs_resolution *r)
{
    zc_autofree char *path = NULL;
    char *rest = NULL; /* the components of `path` that remain */
    int err = 0;
    while (err == 0) {
        if (!vfs_place_is_link(r->at)) {
            if (!rest)
                break;
            err = resolve_step(r, strsep(&rest, "/"));
            continue;
        }
        zc_autofree char *target = NULL;
        err = resolve_read_link(r, &target);
        if (err < 0)
            break;
        rest = rest ? zc_text_format("%s/%s", target, rest) : zc_steal_ptr(&target);
        free(path);
        path = rest;
        err = path ? 0 : -ENOMEM;
    }
    return err;
}

int vfs_resolve_link(struct vfs_resolution *r)
{
    int err = resolve_follow(r);
    return err == 0 && r->above ? -EXDEV : err;
}

int vfs_resolve(struct vfs_resolution *r, const char *path)
{
    zc_autofree char *copy = strdup(path);
    int err = copy ? 0 : -ENOMEM;
    resolve_move_to_root(r);
    for (char *rest = copy; rest && err == 0;) {
        const char *name = strsep(&rest, "/");
        size_t shown;
        if (strcmp(name, ".") == 0) {
            r->floor = strlen(r->at.d->path);
            continue;
        }
        err = resolve_step(r, name);
        if (err == 0 && vfs_place_is_link(r->at) && !vfs_link_is(name, strlen(name), &shown)) {
            r->ends_in_link = !rest;
            r->end_link = r->n_links;
            err = resolve_follow(r);
        }
    }
    return err == 0 && r->above ? -EXDEV : err;
}

void vfs_resolution_free(struct vfs_resolution *r)
{
    while (r->n_links)
        vfs_dir_unpin(r->v, r->links[--r->n_links].d);
    resolve_move(r, (struct vfs_place){0});
}

const char *vfs_resolve_error(int err)
{
    return err == -EXDEV ? "the link's target is outside the mount" : strerror(-err);
}
