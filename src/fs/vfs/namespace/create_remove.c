/* SPDX-License-Identifier: Apache-2.0 */
/* Creation and removal of names: create, mkdir, unlink and rmdir. */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

/* Returns the attributes of a file or directory that this operation has just created. */
static struct zc_attr made_attr(const struct edit *e, enum zc_kind kind)
{
    return (struct zc_attr){.kind = kind,
                            .mtime_ns = zc_wall_ns(),
                            .mode = e->req.set.mode,
                            .uid = ZC_ID_UNSET,
                            .gid = ZC_ID_UNSET,
                            .version = ""};
}

bool edit_has_local_content(const struct edit *e, const char *path)
{
    return vfs_has_unsent_below(e->v, e->src, path) ||
           vfs_marker_is_pending(e->v, e->src, path, false);
}

void edit_created(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    struct vfs_dir *d = e->to ? e->to : e->d;
    if (err == 0 && e->to && e->src->keys_only) /* a hard link has the mode of the original */
        req->result.attr.mode = e->file.attr.mode;
    if (err == 0)
        err = edit_add_entry(e->v, d, e->to ? e->to_name : e->name, &req->result.attr, NULL,
                             &e->shown);
    vfs_names_changed(e->v, d);
    edit_end(e, err);
}

/* ------------------------------------------------------------------ files */

static void create_answer(const struct edit *e, int err)
{
    e->created(e->user, err, &e->shown, e->f);
}

static void create_undone(struct zc_req *req, int err)
{
    edit_end(zc_container_of(req, struct edit, req), -ECANCELED);
}

static void create_failed(struct edit *e, int err)
{
    const struct zc_staged_status is = zc_staged_status(e->f);
    strcpy(e->req.mark, is.doubt);
    zc_staged_discard(e->f);
    zc_staged_close(e->f);
    zc_staged_unref(zc_steal_ptr(&e->f));
    if (err == -EEXIST) { /* another machine has created the file since the last listing */
        pthread_mutex_lock(&e->d->lock);
        vfs_dir_mark_incomplete(e->d);
        pthread_mutex_unlock(&e->d->lock);
    }
    /* The answer follows the removal, so that a repeated create does not find its own lock. */
    if (err == -ECANCELED && is.sent) {
        e->req.op = ZC_OP_REMOVE;
        e->req.version = strcpy(e->file.version, is.version);
        edit_submit(e, create_undone);
        return;
    }
    /* After a lost response the store may have the file, which would be a lock file that no
     * process owns, so remove it. Without marks it cannot be told from another machine's file,
     * and stays. */
    if (!e->req.mark[0] || !e->src->cfg.be->traits.marks) {
        edit_end(e, err);
        return;
    }
    /* set before the answer, so that a handover waits for the removal */
    e->req.op = ZC_OP_REMOVE;
    e->req.stall_ns = ZC_STALL_UNLIMITED; /* never give up: no other party knows of the file */
    create_answer(e, err);
    e->answer = NULL;
    edit_submit(e, create_undone);
}

static void create_end(void *user, int err)
{
    struct edit *e = user;
    const struct zc_attr a = made_attr(e, ZC_KIND_FILE);
    if (err == 0 && e->flags & O_EXCL && e->wanted && !e->wanted(e->user))
        err = -ECANCELED;
    if (err == 0)
        err = edit_add_entry(e->v, e->d, e->name, &a, e->f, &e->shown);
    if (err < 0) {
        create_failed(e, err);
        return;
    }
    zc_stage_note_creation(e->v->cfg.stage, &e->src->stage, e->path, e->since_ns);
    vfs_names_changed(e->v, e->d);
    edit_end(e, 0);
}

static int create_begin(struct edit *e)
{
    const struct zc_staged_config cfg = {.source = &e->src->stage,
                                         .path = e->path,
                                         .set = e->req.set,
                                         .exclusive = e->flags & O_EXCL,
                                         .untouched = !(e->flags & O_TRUNC)};
    /* With O_APPEND, revalidate first, in order to append to a file that another machine has just
     * created. In a close-to-open source, the kernel's lookup has just done so. */
    if (e->flags & O_APPEND && !(e->flags & (O_EXCL | O_TRUNC)) && !e->asked &&
        !vfs_is_close_to_open(e->d)) {
        edit_revalidate(e);
        return 0;
    }
    /* The name has appeared since the kernel's lookup. ESTALE makes the kernel repeat that
     * lookup. */
    if (edit_lookup(e, &e->file, e->d, e->name))
        return cfg.exclusive ? -EEXIST : -ESTALE;
    int r = edit_name_ok(e, e->path, ZC_KIND_FILE);
    if (r == 0)
        r = zc_staged_new(e->v->cfg.stage, &cfg, &e->f);
    if (r < 0)
        return r;
    /* An exclusive create is committed at once, so that only one machine succeeds and lock files
     * work. With write-back the create does not wait; the store refuses the upload later if another
     * machine has created the file. */
    if (cfg.exclusive && !e->src->stage.write_back && !zc_staged_is_temporary(e->path))
        zc_staged_commit(e->f, ZC_COMMIT_NOW, create_end, e);
    else
        create_end(e, 0);
    return 0;
}

void zc_vfs_create(struct zc_vfs *v, uint64_t parent, const char *name, uint32_t mode, int flags,
                   bool (*claim)(void *user), zc_vfs_create_fn *fn, void *user)
{
    const struct edit what = {.v = v,
                              .parent = parent,
                              .begin = create_begin,
                              .answer = create_answer,
                              .created = fn,
                              .wanted = claim,
                              .user = user,
                              .flags = flags,
                              .req.named_ns = ZC_NAMED_NOW, /* for a request that undoes it */
                              .req.set = {.mode_set = true, .made = true, .mode = mode & 07777}};
    edit_start(&what, name, NULL);
}

/* ------------------------------------------------------------------ directories */

static int mkdir_add_entry(struct edit *e, const struct zc_attr *attr)
{
    uint32_t index;
    pthread_mutex_lock(&e->d->lock);
    int r = vfs_dir_put(e->v, e->d, e->name, attr, NULL, 0, &index);
    if (r == 0) {
        e->d->entries[index].owner |= VFS_LOCAL_MTIME;
        vfs_entry_ref_node(e->v, e->d, index, &e->shown);
    }
    pthread_mutex_unlock(&e->d->lock);
    return r;
}

static void mkdir_done(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    if (err == -EEXIST) { /* another machine was first; `mkdir -p` looks the name up next */
        zc_vfs_invalidate(e->v, e->src, e->path, ZC_CHANGED_NAME);
        edit_end(e, err);
        return;
    }
    /* The directory is listed at its first use: other clients write keys below it without a marker,
     * so the success proves nothing about its contents. */
    const struct zc_attr attr = made_attr(e, ZC_KIND_DIR);
    if (err == 0)
        err = mkdir_add_entry(e, &attr);
    vfs_names_changed(e->v, e->d);
    edit_end(e, err);
}

static int mkdir_begin(struct edit *e)
{
    int r =
        edit_lookup(e, &e->file, e->d, e->name) ? -EEXIST : edit_name_ok(e, e->path, ZC_KIND_DIR);
    if (r == 0)
        edit_submit(e, mkdir_done);
    return r;
}

void zc_vfs_mkdir(struct zc_vfs *v, uint64_t parent, const char *name, uint32_t mode,
                  zc_vfs_lookup_fn *fn, void *user)
{
    const struct edit what = {.v = v,
                              .parent = parent,
                              .begin = mkdir_begin,
                              .answer = edit_answer_made,
                              .made = fn,
                              .user = user,
                              .req = {.op = ZC_OP_MKDIR,
                                      .version = "",
                                      .named_ns = ZC_NAMED_NOW,
                                      .set = {.mode_set = true, .mode = mode & 07777}}};
    edit_start(&what, name, NULL);
}

/* ------------------------------------------------------------------ removal */

static void remove_done(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    if (err == 0 || err == -ENOENT) {
        edit_remove_entry(e, &e->file, e->d, e->name);
        vfs_names_changed(e->v, e->d);
        zc_stage_end_loss(e->v->cfg.stage, &e->src->stage, e->path, ZC_LOSS_WRITE);
        if (req->kind == ZC_KIND_DIR)
            zc_stage_end_losses_below(e->v->cfg.stage, &e->src->stage, e->path);
        err = 0;
    }
    edit_end(e, err);
}

static int remove_begin(struct edit *e)
{
    enum zc_kind kind = e->req.kind;
    bool there = edit_lookup(e, &e->file, e->d, e->name);
    if (there && e->file.attr.kind != kind)
        return kind == ZC_KIND_DIR ? -ENOTDIR : -EISDIR;
    if (there && kind == ZC_KIND_DIR && edit_has_local_content(e, e->path))
        return -ENOTEMPTY;
    if (kind == ZC_KIND_FILE && !edit_await_saves(e, e->path, NULL))
        return 0;
    if (!edit_pause(e, &e->file) || (kind == ZC_KIND_FILE && !edit_preserve(e, &e->file, e->path)))
        return 0;
    if (e->saves_pending)
        early_unlink_defer(e);
    else
        edit_remove(e, &e->file, remove_done);
    return 0;
}

static void remove_start(struct zc_vfs *v, uint64_t parent, const char *name, enum zc_kind kind,
                         pid_t group, zc_vfs_done_fn *fn, void *user)
{
    const struct edit what = {
        .v = v,
        .parent = parent,
        .group = group,
        .begin = remove_begin,
        .answer = edit_answer_done,
        .done = fn,
        .user = user,
        .hold = {.tree = kind == ZC_KIND_DIR, .destroys = kind == ZC_KIND_FILE},
        .req = {.op = ZC_OP_REMOVE, .kind = kind, .named_ns = ZC_NAMED_NOW}};
    edit_start(&what, name, NULL);
}

void zc_vfs_remove(struct zc_vfs *v, uint64_t parent, const char *name, enum zc_kind kind,
                   zc_vfs_done_fn *fn, void *user)
{
    remove_start(v, parent, name, kind, 0, fn, user);
}

void zc_vfs_unlink(struct zc_vfs *v, uint64_t parent, const char *name, pid_t group,
                   zc_vfs_done_fn *fn, void *user)
{
    remove_start(v, parent, name, ZC_KIND_FILE, group, fn, user);
}
