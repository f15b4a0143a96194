/* SPDX-License-Identifier: Apache-2.0 */
/* symlink(2). A new link is cached like a written file, so reading it needs no request. */
#include "fs/vfs/namespace/edit.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

/* A link that the store has accepted. A worker caches it, because that waits for the disk. */
struct new_link {
    struct zc_job job;
    struct zc_vfs *v;
    uint64_t parent;
    struct zc_node node;
    int content; /* a memory file with the target */
    zc_vfs_lookup_fn *fn;
    void *user;
    char path[]; /* in the source */
};

/* A failure only costs a download at the first readlink. */
static void symlink_cache(const struct new_link *l)
{
    char target[VFS_LINK_TARGET_MAX + 1];
    struct zc_cache_stats cache;
    struct zc_stored stored;
    zc_cache_get_stats(l->v->cache, &cache);
    ssize_t n = pread(l->content, target, sizeof(target), 0);
    zc_autoclose int fd = open(cache.dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    const struct zc_uploaded_file file = {.fd = fd, .folder = cache.dir, .taken = sizeof(target)};
    if (fd < 0 || zc_vfs_stored(l->v, l->node.id, &stored) < 0 || n != (ssize_t)stored.size ||
        zc_cache_reserve_external(l->v->cache, file.taken) < 0)
        return;
    if (write(fd, target, (size_t)n) != n ||
        zc_vfs_cache_upload(l->v, l->parent, l->path, &stored, &file) < 0)
        zc_cache_release_external(l->v->cache, file.taken);
}

static void symlink_finish(struct zc_job *job, bool ending)
{
    struct new_link *l = zc_container_of(job, struct new_link, job);
    if (!ending)
        symlink_cache(l);
    close(l->content);
    l->fn(l->user, 0, &l->node);
    free(l);
}

static void symlink_answer(const struct edit *e, int err)
{
    size_t path_size = err == 0 ? strlen(e->path) + 1 : 0;
    struct new_link *l = err == 0 ? malloc(sizeof(*l) + path_size) : NULL;
    if (!l) {
        if (e->req.fd >= 0)
            close(e->req.fd);
        edit_answer_made(e, err);
        return;
    }
    *l = (struct new_link){.job.run = symlink_finish,
                           .v = e->v,
                           .parent = e->parent,
                           .node = e->shown,
                           .content = e->req.fd,
                           .fn = e->made,
                           .user = e->user};
    memcpy(l->path, e->path, path_size);
    if (!zc_worker_post(&e->v->dir_worker, &l->job, 0))
        symlink_finish(&l->job, true);
}

static void symlink_stored(struct zc_req *req, int err)
{
    const struct edit *e = zc_container_of(req, struct edit, req);
    char target[VFS_LINK_TARGET_MAX + 1] = "";
    if (err == 0 && pread(req->fd, target, VFS_LINK_TARGET_MAX, 0) > 0)
        vfs_links_created(e->src, e->path, target);
    edit_created(req, err);
}

static int symlink_begin(struct edit *e)
{
    int r = vfs_link_is_taken(e->d, e->name) ? -EEXIST : edit_name_ok(e, e->path, ZC_KIND_FILE);
    if (r == 0 && edit_await_saves(e, NULL, e->path))
        edit_submit(e, symlink_stored);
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
                                      .named_ns = ZC_NAMED_NOW,
                                      .fd = memfd_create("link", MFD_CLOEXEC),
                                      .len = n}};
    int r = what.req.fd < 0 ? -errno : 0;
    if (r == 0 && n > VFS_LINK_TARGET_MAX)
        r = -ENAMETOOLONG;
    snprintf(own, sizeof(own), "%.300s%s", name, VFS_LINK_SUFFIX);
    if (r == 0 && write(what.req.fd, target, n) != (ssize_t)n)
        r = -ENOMEM;
    if (r < 0)
        symlink_answer(&what, r);
    else
        edit_start(&what, own, NULL);
}
