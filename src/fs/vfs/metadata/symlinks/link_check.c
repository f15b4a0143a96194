/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The check of symbolic links. Anyone who can write to a store can add a link, and an application
 * would then read or overwrite a local file in place of its data. So a link that is not trusted
 * (link_trust.h) must stay inside the mount.
 *
 * The kernel sends the same request to follow a link and for readlink(2), so a refusal fails both.
 * That also keeps realpath(3) from following the link, and `cp -a` from making a trusted copy.
 */
#include "fs/vfs/metadata/symlinks/link_check.h"

#include "base/log.h"
#include "base/path.h"
#include "base/text.h"
#include "base/thread.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/metadata/symlinks/link_walk.h"
#include "fs/vfs/metadata/symlinks/local_links.h"
#include "fs/vfs/metadata/symlinks/own_links.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#define CHECK_READS_MAX 8 /* of a link, while applications change other links */

struct link_check {
    struct vfs_op op;
    struct vfs_name_lock hold;
    struct zc_vfs *v;
    uint64_t node;
    zc_vfs_target_fn *fn;
    void *user;
    pid_t thread; /* 0 if its mounts are unknown */
    struct zc_buf mounts;
    unsigned reads;
    uint64_t generation; /* of the own links, before the last read */

    /* The link as it was last read. */
    struct zc_vfs_source *src;
    char *path; /* in the source, with the suffix */
    char *dir;  /* as in link_target.h, like `floor` */
    char *floor;
    char *target;
    struct link_bounds bounds;
    bool rewrites; /* the target has a ".." after a name */
};

/* Returns the directory `path` of a source in the form of link_target.h, or NULL without memory. */
static char *check_path(const struct zc_vfs_source *s, const char *path)
{
    char *all = malloc(strlen(s->at) + strlen(path) + sizeof("//"));
    if (!all)
        return NULL;
    char *end = stpcpy(stpcpy(all, *s->at ? "/" : ""), s->at);
    stpcpy(stpcpy(end, *path ? "/" : ""), path);
    return all;
}

/* Adds the daemon's own mount, which stands in for the mounts of an invisible caller. */
static void check_add_own_mount(const struct zc_vfs *v, struct zc_buf *mounts)
{
    const char *point = v->cfg.mountpoint;
    if (point && zc_path_fd(point) < 0)
        zc_vfs_mounts_add(mounts, "/", point);
}

void zc_vfs_mounts_add(struct zc_buf *mounts, const char *root, const char *point)
{
    const char *paths[] = {root, point};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(paths); i++) {
        const char *path = strcmp(paths[i], "/") == 0 ? "" : paths[i];
        zc_buf_add(mounts, path, strlen(path) + 1);
    }
}

/* ------------------------------------------------------------------ results */

static void check_forget_link(struct link_check *c)
{
    free(zc_steal_ptr(&c->path));
    free(zc_steal_ptr(&c->dir));
    free(zc_steal_ptr(&c->floor));
    free(zc_steal_ptr(&c->target));
}

static void check_end(struct link_check *c, int err, const char *target)
{
    c->fn(c->user, err, target);
    vfs_op_end(c->v, &c->op);
    check_forget_link(c);
    zc_buf_free(&c->mounts);
    free(c);
}

static void check_log(const struct link_check *c)
{
    zc_autobuf struct zc_buf link = {0}, target = {0};
    const char *name = strrchr(c->path, '/');
    zc_autofree char *path = zc_text_format("%s/%s", c->dir, name ? name + 1 : c->path);
    if (!path)
        return;
    path[strlen(path) - strlen(VFS_LINK_SUFFIX)] = '\0';
    zc_text_add_escaped(&link, path);
    zc_text_add_escaped(&target, c->target);
    if (link.failed || target.failed)
        return;
    if (c->src->links_unrecorded)
        zc_warn("the symbolic link %.300s -> %.300s leads out of the mount, and is followed only "
                "because an older release began this mount: check its target, and give the next "
                "mount --allow-external-links if it needs such links",
                link.p, target.p);
    else
        zc_warn("the symbolic link %.300s -> %.300s is refused, because it may lead out of the "
                "mount, and this mount has not created it: if you trust everyone who can write to "
                "its source, mount that source with --allow-external-links%s",
                link.p, target.p,
                c->src->cfg.tenant_len ? ", or set that attribute of its volume" : "");
}

static void check_refuse(struct link_check *c)
{
    zc_stat_count(&c->src->stats.refused_links, 1);
    check_log(c);
    check_end(c, -EACCES, NULL);
}

/* Another client could replace the name before a ".." with a link once the walk has passed it. The
 * kernel therefore gets an equivalent target that has ".." only at its start. */
static int check_rewrite(struct link_check *c, const char *path, char **out)
{
    zc_autofree char *target = link_target_between(c->dir, path), *located = NULL;
    int r = target ? link_target_locate(&c->bounds, c->dir, target, &located) : -ENOMEM;
    if (r < 0)
        return r;
    if (strcmp(located, path) != 0 || strlen(target) > VFS_LINK_TARGET_MAX)
        return -EXDEV;
    *out = zc_steal_ptr(&target);
    return 0;
}

static void check_walked(void *user, int err, const char *path)
{
    struct link_check *c = user;
    zc_autofree char *rewritten = NULL;
    if (err == 0 && c->rewrites)
        err = check_rewrite(c, path, &rewritten);
    if (err == -EXDEV)
        check_refuse(c);
    else
        check_end(c, err, rewritten ? rewritten : c->target);
}

/* ------------------------------------------------------------------ the decision */

static void check_read(struct link_check *c);

static void check_lock_released(struct vfs_name_lock *h)
{
    struct link_check *c = zc_container_of(h, struct link_check, hold);
    if (vfs_name_lock_wait(c->v, h))
        check_read(c);
}

/* An own link looks foreign while an application renames or replaces it, because its entry and the
 * table of own links change one after the other. Returns true if the link is read again. */
static bool check_repeats(struct link_check *c)
{
    if (!own_links_generation(c->v->own_links) || c->reads >= CHECK_READS_MAX)
        return false;
    c->hold = (struct vfs_name_lock){.src = c->src, .path = c->path, .go = check_lock_released};
    if (!vfs_name_lock_wait(c->v, &c->hold))
        return true;
    if (own_links_generation(c->v->own_links) == c->generation)
        return false;
    check_read(c);
    return true;
}

/* The kernel gets the stored target, because applications compare it with their own paths. Writers of
 * the store cannot change the local links. */
static void *check_resolve_locally(void *user)
{
    struct link_check *c = user;
    zc_autofree char *target = local_links_resolve(&c->bounds, c->thread, c->target), *path = NULL;
    if (!target || link_target_locate(&c->bounds, c->dir, target, &path) < 0) {
        check_refuse(c);
        return NULL;
    }
    c->rewrites = link_target_climbs(path);
    link_walk(c->src, &c->bounds, path, check_walked, c);
    return NULL;
}

/* An absolute target may come back through a local link. That needs a thread, because another file
 * system can hang. */
static void check_outside(struct link_check *c)
{
    pthread_t thread;
    if (*c->target != '/' || !c->thread) {
        check_refuse(c);
        return;
    }
    int r = zc_thread_start(&thread, check_resolve_locally, c);
    if (r == 0)
        pthread_detach(thread);
    else
        check_end(c, r, NULL);
}

static void check_decide(struct link_check *c)
{
    zc_autofree char *path = NULL;
    int r = link_target_locate(&c->bounds, c->dir, c->target, &path);
    if (r == -ENOMEM) {
        check_end(c, r, NULL);
        return;
    }
    bool harmless = r == 0 && !link_walk_is_needed(c->src, c->dir, path);
    if (harmless || vfs_link_is_own(c->src, c->path, c->target)) {
        check_end(c, 0, c->target);
    } else if (c->src->links_unrecorded) {
        if (r < 0 && !atomic_exchange(&c->src->unrecorded_link_logged, true))
            check_log(c);
        check_end(c, 0, c->target);
    } else if (check_repeats(c)) {
        return;
    } else if (r < 0) {
        check_outside(c);
    } else {
        c->rewrites = link_target_climbs(path);
        link_walk(c->src, &c->bounds, path, check_walked, c);
    }
}

/* Notes the link's source and place. Returns 1 if it needs no check, else 0 or a negative errno. */
static int check_describe(struct link_check *c, const char *target)
{
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(c->v, c->node, &d);
    if (!e)
        return -ESTALE;
    int r = vfs_entry_is_link(d, e) ? d->src->cfg.allow_external_links : -ESTALE;
    if (r == 0) {
        c->src = d->src;
        c->path = vfs_entry_path(d, vfs_entry_text(d, e));
        c->dir = check_path(d->src, d->path);
    }
    vfs_dir_leave(c->v, d);
    if (r != 0)
        return r;
    c->floor = c->src->cfg.tenant_len ? check_path(c->src, "") : strdup("");
    c->target = strdup(target);
    c->bounds = (struct link_bounds){c->floor, &c->mounts};
    if (!c->mounts.len && !c->src->cfg.tenant_len)
        check_add_own_mount(c->v, &c->mounts);
    return c->path && c->dir && c->floor && c->target && !c->mounts.failed ? 0 : -ENOMEM;
}

static void check_arrived(void *user, int err, const char *target)
{
    struct link_check *c = user;
    int r = err < 0 ? err : check_describe(c, target);
    if (r == 0)
        check_decide(c);
    else
        check_end(c, ZC_MIN(r, 0), target);
}

static void check_read(struct link_check *c)
{
    check_forget_link(c);
    c->reads++;
    c->generation = own_links_generation(c->v->own_links);
    vfs_link_read(c->v, c->node, check_arrived, c);
}

void vfs_link_read_checked(struct zc_vfs *v, uint64_t node, pid_t thread,
                           const struct zc_buf *mounts, zc_vfs_target_fn *fn, void *user)
{
    struct link_check *c = malloc(sizeof(*c));
    if (c)
        *c = (struct link_check){.v = v, .node = node, .fn = fn, .user = user};
    int r = c ? vfs_op_begin(v, &c->op, NULL, NULL) : -ENOMEM;
    if (r < 0) {
        free(c);
        fn(user, r, NULL);
        return;
    }
    if (mounts && mounts->len) {
        c->thread = thread;
        zc_buf_add(&c->mounts, mounts->p, mounts->len);
    }
    check_read(c);
}

bool vfs_link_suits_view(const struct vfs_dir *d, const char *target)
{
    const struct zc_vfs_source *s = d->src;
    if (vfs_source_trusts_links(s))
        return true;
    /* A pod may have mounted any subdirectory of its volume, at any place. */
    if (s->cfg.tenant_len && (*target == '/' || link_target_climbs(target)))
        return false;
    zc_autobuf struct zc_buf mounts = {0};
    zc_autofree char *dir = check_path(d->src, d->path), *path = NULL;
    check_add_own_mount(s->v, &mounts);
    const struct link_bounds bounds = {"", &mounts};
    return dir && !mounts.failed && link_target_locate(&bounds, dir, target, &path) == 0 &&
           !link_walk_is_needed(s, dir, path);
}
