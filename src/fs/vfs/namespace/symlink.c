/* SPDX-License-Identifier: Apache-2.0 */
/* Symbolic links: symlink(2) and readlink(2). */
#include "fs/vfs/namespace/edit.h"
#include "fs/vfs/metadata/symlink_names.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define LINK_TARGET_MAX 4095 /* bytes, as in Linux */

/* ---- symlink ---- */

static void symlink_answer(const struct edit *e, int err)
{
    if (e->req.fd >= 0)
        close(e->req.fd);
    edit_answer_made(e, err);
}

static int symlink_begin(struct edit *e)
{
    int r = vfs_link_is_taken(e->d, e->name) ? -EEXIST : edit_name_ok(e, e->path, ZC_KIND_FILE);
    if (r == 0 && edit_await_saves(e, NULL, e->path))
        edit_submit(e, edit_created);
    return r;
}

void zc_vfs_symlink(struct zc_vfs *v, const char *target, uint64_t parent, const char *name,
                    zc_vfs_lookup_fn *fn, void *user)
{
    char own[2 * ZC_NAME_BYTES];
    size_t n = strlen(target);
    const struct edit what = {.v = v,
                              .parent = parent,
                              .begin = symlink_begin,
                              .answer = symlink_answer,
                              .made = fn,
                              .user = user,
                              .req = {.op = ZC_OP_PUT,
                                      .version = "", /* precondition: the name must not exist */
                                      .fd = memfd_create("link", MFD_CLOEXEC),
                                      .len = n}};
    int r = what.req.fd < 0 ? -errno : 0;
    if (r == 0 && n > LINK_TARGET_MAX)
        r = -ENAMETOOLONG;
    snprintf(own, sizeof(own), "%.300s%s", name, VFS_LINK_SUFFIX);
    if (r == 0 && write(what.req.fd, target, n) != (ssize_t)n)
        r = -ENOMEM;
    if (r < 0)
        symlink_answer(&what, r);
    else
        edit_start(&what, own, NULL);
}

/* ---- readlink ---- */

struct link_read {
    struct vfs_op op;
    bool begun; /* `op` is registered */
    struct zc_req req;
    struct vfs_name_lock hold;
    struct zc_vfs *v;
    uint64_t node;
    struct vfs_dir *d; /* pinned */
    zc_vfs_target_fn *fn;
    void *user;
    char *path;
    char version[ZC_VERSION_MAX + 1];
    size_t n;
    char target[LINK_TARGET_MAX + 1];
};

static void link_read_end(struct link_read *l, int err)
{
    if (err == 0 && (!l->n || strlen(l->target) != l->n))
        err = -EINVAL;
    l->fn(l->user, l->d ? vfs_dir_error(l->d, err) : err, l->target);
    if (l->d)
        vfs_dir_unpin(l->v, l->d);
    if (l->begun)
        vfs_op_end(l->v, &l->op);
    free(l->path);
    free(l);
}

static int link_read_data(struct zc_req *req, const void *p, size_t n)
{
    struct link_read *l = zc_container_of(req, struct link_read, req);
    if (n > LINK_TARGET_MAX - l->n)
        return -EBADMSG;
    memcpy(l->target + l->n, p, n);
    l->n += n;
    return 0;
}

/* Prepares the GET for the link at entry `index`, or for the link that has replaced it. */
static int link_read_name(struct link_read *l, uint32_t index)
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
    if (!vfs_entry_is_link(l->d, e) || !e->size || e->size > LINK_TARGET_MAX)
        return -EINVAL;
    zc_autofree char *was = l->path;
    l->path = vfs_entry_path(l->d, vfs_entry_text(l->d, e));
    if (!l->path)
        return -ENOMEM;
    vfs_entry_version(l->d, e, version);
    if (was && strcmp(was, l->path) == 0 && strcmp(version, l->version) == 0)
        return -ESTALE; /* the store has just refused this very path and version */
    strcpy(l->version, version);
    l->req.path = l->path;
    l->req.version = l->version;
    l->req.len = l->req.size = e->size;
    l->n = 0;
    return 0;
}

static int link_read_find(struct link_read *l)
{
    uint32_t index;
    struct vfs_dir *d = l->node == ZC_NODE_ROOT ? NULL : vfs_dir_containing(l->v, l->node, &index);
    if (!d)
        return -ESTALE;
    if (l->d)
        vfs_dir_unpin(l->v, l->d);
    l->d = d;
    pthread_mutex_lock(&d->lock);
    int r = link_read_name(l, index);
    pthread_mutex_unlock(&d->lock);
    return r;
}

/* Retries after the store did not have the link's version. Waits for a local rename or replacement
 * in progress, then reads the current link. If another machine has changed it, the result is
 * -ESTALE. */
static void link_read_again(struct vfs_name_lock *h)
{
    struct link_read *l = zc_container_of(h, struct link_read, hold);
    if (!vfs_name_lock_wait(l->v, h))
        return;
    int r = link_read_find(l);
    if (r == -ESTALE)
        zc_vfs_stale(l->v, l->node);
    if (r < 0)
        link_read_end(l, r);
    else
        zc_backend_submit(l->d->src->cfg.be, &l->req);
}

static void link_read_done(struct zc_req *req, int err)
{
    struct link_read *l = zc_container_of(req, struct link_read, req);
    if (err != -ESTALE && err != -ENOENT) {
        link_read_end(l, err);
        return;
    }
    l->hold = (struct vfs_name_lock){.src = l->d->src, .path = l->path, .go = link_read_again};
    link_read_again(&l->hold);
}

void zc_vfs_readlink(struct zc_vfs *v, uint64_t node, zc_vfs_target_fn *fn, void *user)
{
    struct link_read *l = calloc(1, sizeof(*l));
    if (!l) {
        fn(user, -ENOMEM, NULL);
        return;
    }
    l->v = v;
    l->node = node;
    l->fn = fn;
    l->user = user;
    l->req = (struct zc_req){
        .op = ZC_OP_GET, .prio = ZC_PRIO_DEMAND, .data = link_read_data, .done = link_read_done};
    int r = link_read_find(l);
    if (r == 0)
        r = vfs_op_begin(v, &l->op, l->d->src, &l->req);
    if (r < 0) {
        link_read_end(l, r);
        return;
    }
    l->begun = true;
    zc_backend_submit(l->d->src->cfg.be, &l->req);
}
