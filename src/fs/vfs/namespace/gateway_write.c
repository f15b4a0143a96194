/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes that come from a gateway instead of the kernel. They name a path in a source and bring
 * their data with them. They take name locks like any other operation, pass through the same
 * backend layers, and update the directory cache before they complete, so the mount shows them at
 * once. The parent directories need not be in memory.
 *
 * A file that is staged at that moment is replaced as by a rename: its open handles keep their
 * content.
 */
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <string.h>

/* Returns true if the operation creates, replaces or removes a name. Starting or aborting an
 * upload, and uploading a part, do not. */
static bool send_changes_name(enum zc_op op)
{
    return op >= ZC_OP_WRITES && op != ZC_OP_BEGIN && op != ZC_OP_PART && op != ZC_OP_ABORT;
}

/* Returns true if the request moves its directory's time. An upload replaces a file like a rename. */
static bool send_edits_directory(const struct zc_req *req)
{
    return send_changes_name(req->op) && req->op != ZC_OP_SET && req->op != ZC_OP_APPEND;
}

/* Returns true if the request may delete or replace an existing file. */
static bool send_destroys(const struct zc_req *req)
{
    if (!send_changes_name(req->op) || req->op == ZC_OP_MKDIR || req->kind == ZC_KIND_DIR)
        return false;
    return req->op == ZC_OP_REMOVE || !req->version || req->version[0];
}

/* Returns true if the request is for a file whose parent directory is in memory. */
static bool send_is_known(const struct edit *e)
{
    return e->d && e->req.op != ZC_OP_MKDIR && e->req.kind != ZC_KIND_DIR;
}

/* In a store with only keys, a directory disappears with its last file unless it has a marker. If
 * the parent has become empty, invalidate it and its ancestors, so that the next access queries the
 * store. */
static void send_emptied(struct edit *e)
{
    pthread_mutex_lock(&e->d->lock);
    bool empty = e->d->live == 0;
    pthread_mutex_unlock(&e->d->lock);
    zc_autofree char *path = empty && e->src->keys_only ? strdup(e->d->path) : NULL;
    while (path && *path) {
        zc_vfs_invalidate(e->v, e->src, path, ZC_CHANGED_NAME);
        char *slash = strrchr(path, '/');
        *(slash ? slash : path) = '\0';
    }
}

/* Applies a successful request to the directory cache, and invalidates the kernel's entry. */
static int send_update_cache(struct edit *e)
{
    int r = 0;
    if (!send_is_known(e)) {
        zc_vfs_invalidate(e->v, e->src, e->req.path, ZC_CHANGED_NAME);
        /* a directory's marker is part of its own listing */
        zc_vfs_invalidate(e->v, e->src, e->req.path, ZC_CHANGED_DIRECTORY);
        return 0;
    }
    if (e->req.op == ZC_OP_REMOVE) {
        edit_remove_entry(e, &e->file, e->d, e->name);
        send_emptied(e);
    } else {
        r = edit_add_entry(e->v, e->d, e->name, &e->req.result.attr, NULL, NULL);
        edit_discard(e, &e->file);
    }
    zc_vfs_invalidate_dentry(e->v, vfs_dir_node(e->v, e->d), e->name, false);
    if (send_edits_directory(&e->req))
        vfs_watch_note(e->v, e->d, VFS_NAMES_NOTIFIED);
    return r;
}

static void send_done(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    edit_end(e, err == 0 && send_changes_name(req->op) ? send_update_cache(e) : err);
}

static void send_answer(const struct edit *e, int err)
{
    e->sent(e->user, err, &e->req.result, &e->req.err);
}

static int send_begin(struct edit *e)
{
    bool removes = e->req.op == ZC_OP_REMOVE;
    /* A store with real directories would remove a directory that contains only staged files, and
     * their uploads would then fail. */
    if (removes && e->req.kind == ZC_KIND_DIR && !e->src->keys_only &&
        vfs_has_unsent_below(e->v, e->src, e->req.path))
        return -EEXIST;
    if (!e->d && send_changes_name(e->req.op))
        e->d = vfs_path_pin(e->v, e->src, e->req.path, e->name);
    if (send_is_known(e) && edit_lookup(e, &e->file, e->d, e->name) &&
        e->file.attr.kind == ZC_KIND_DIR)
        return -EISDIR;
    if (removes && e->req.kind == ZC_KIND_FILE && !edit_await_saves(e, e->req.path, NULL))
        return 0;
    if (!edit_pause(e, &e->file))
        return 0;
    if (e->hold.destroys && !edit_preserve(e, &e->file, e->req.path))
        return 0;
    if (send_edits_directory(&e->req))
        e->req.named_ns = removes || e->d ? ZC_NAMED_NOW : ZC_NAMED_UNKNOWN;
    if (removes)
        edit_remove(e, &e->file, send_done);
    else
        edit_submit(e, send_done);
    return 0;
}

/* Validates a gateway request. -EROFS for a read-only source. -ENOTSUP for a multipart upload to a
 * store with real directories, which needs the offset of each part. -EPERM for a reserved path. */
static int send_check(const struct zc_vfs_source *src, const struct zc_req *req,
                      struct zc_error *why)
{
    bool parts = req->op == ZC_OP_BEGIN || req->op == ZC_OP_PART || req->op == ZC_OP_FINISH ||
                 req->op == ZC_OP_ABORT;
    enum zc_kind kind = req->op == ZC_OP_MKDIR ? ZC_KIND_DIR : req->kind;
    if (!src || (req->op >= ZC_OP_WRITES && !src->cfg.writable))
        return zc_error_set(why, -EROFS, "the source is mounted read-only");
    if (req->op >= ZC_OP_WRITES && vfs_attrs_reserve(src, "", req->path))
        return zc_error_set(why, -EPERM,
                            "%s/%.300s is reserved for leases and attributes: leave out %s",
                            src->cfg.be->url, req->path, ZC_ATTRS_DIRECTORY);
    if (parts && !src->keys_only)
        return zc_error_set(why, -ENOTSUP, "%s does not support multipart uploads",
                            src->cfg.be->url);
    return zc_backend_name_ok(src->cfg.be, req->path, kind, why);
}

void zc_vfs_send(struct zc_vfs *v, uint64_t root, const struct zc_req *req, zc_vfs_sent_fn *fn,
                 void *user)
{
    struct zc_error why = {0};
    struct vfs_dir *d = vfs_dir_of_node(v, root);
    struct zc_vfs_source *src = d ? d->src : NULL;
    int r = d ? send_check(src, req, &why) : -ESTALE;
    const struct edit what = {.v = v,
                              .src = src,
                              .begin = send_begin,
                              .answer = send_answer,
                              .sent = fn,
                              .user = user,
                              .hold = {.path = send_changes_name(req->op) ? req->path : NULL,
                                       .tree = req->kind == ZC_KIND_DIR,
                                       .destroys = send_destroys(req)},
                              .req = *req};
    if (d)
        vfs_dir_unpin(v, d);
    if (r < 0)
        fn(user, r, NULL, &why);
    else
        edit_start(&what, NULL, NULL);
}
