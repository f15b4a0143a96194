/* SPDX-License-Identifier: Apache-2.0 */
/*
 * setattr: chmod, chown and utimens.
 *
 * A store that has only keys (S3) keeps a mode and an mtime as object metadata, which only an
 * upload sets and no listing reports. There the directory entry holds them for this mount, and
 * owners cannot be changed. A small file is committed again (fs/file/attr.c), which S3 turns into
 * a copy where it can, and a large file that gets a new mtime is copied onto itself. Other mounts
 * learn the executable bit and the mtime from attribute records (backend/attrs/table.h).
 */
#include "fs/vfs/namespace/edit.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"

#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

#include <errno.h>
#include <string.h>

static void set_end(struct edit *e, int err)
{
    pthread_mutex_lock(&e->d->lock);
    vfs_entry_node(e->v, e->d, e->index, &e->shown);
    pthread_mutex_unlock(&e->d->lock);
    edit_end(e, err);
}

static void set_own(struct edit *e)
{
    pthread_mutex_lock(&e->d->lock);
    vfs_entry_set_owner(e->v, e->d, e->index, &e->req.set);
    pthread_mutex_unlock(&e->d->lock);
}

/* Records the version that the file has after the attribute change. If `same` is false, another
 * machine had replaced the file, and the entry is invalidated instead. */
static int set_version(struct edit *e, const struct zc_attr *a, bool same)
{
    const struct zc_fetch_file old = {e->path, e->file.version, e->file.attr.size},
                               now = {e->path, a->version, a->size};
    struct vfs_dir *d = e->d;
    int r = 0;
    if (same)
        zc_fetch_renamed(e->v->fetch, e->src->fetch, &old, &now);
    pthread_mutex_lock(&d->lock);
    if (!same)
        d->entries[e->index].checked_s = 0;
    else if (!(d->entries[e->index].flags & VFS_GONE))
        r = vfs_entry_set(e->v, d, e->index, a);
    if (same)
        vfs_changed(d, e->name);
    pthread_mutex_unlock(&d->lock);
    return r;
}

static void set_done(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    const struct zc_attr *a = err == 0 && req->result.attr.version ? &req->result.attr : NULL;
    if (e->file.f)
        edit_resume(&e->file, NULL, req->result.same ? a : NULL);
    else if (a && a->kind == ZC_KIND_FILE)
        err = set_version(e, a, req->result.same);
    else if (err == 0)
        set_own(e);
    set_end(e, err);
}

/* Applies the attributes to a staged file, where they are visible at once and are sent with the
 * next commit. Returns true if no request is needed, because the store neither has nor is receiving
 * a version without them. */
static bool set_written(struct edit *e)
{
    /* A file that refuses them has no name, or is in the store and so gets the request. */
    (void)zc_staged_set(e->file.f, &e->req.set);
    set_own(e);
    const struct zc_staged_status is = zc_staged_status(e->file.f);
    return !is.in_store && !is.sending;
}

/* Ends the copy of a large file onto itself. The mount shows the attributes even if it failed. */
static void set_copied(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    struct zc_attr a = req->result.attr;
    a.mtime_ns = req->set.mtime_ns;
    if (err < 0)
        zc_warn("%s/%s: its mode and time were not stored, and hold only on this mount: %s",
                e->src->cfg.be->url, e->path, strerror(-err));
    if (e->file.f)
        edit_resume(&e->file, NULL, err == 0 ? &a : NULL);
    else if (err == 0 || err == -ESTALE)
        set_version(e, &a, err == 0);
    set_end(e, 0);
}

/* Returns true if the call gives a file that was just uploaded an earlier time, as shutil.move and
 * unzip do after copying it. Unlike `touch`, such a call signals nothing to other machines. */
static bool set_backdates_upload(const struct edit *e)
{
    return e->req.set.mtime_ns <= e->file.attr.mtime_ns && e->v->cfg.stage &&
           zc_stage_uploaded_recently(e->v->cfg.stage, &e->src->stage, e->file.version);
}

/* Returns true if the store must copy the file onto itself. That takes long and can change the
 * file's version, so a new mode alone does not justify it. Unsent bytes get their own upload. */
static bool set_needs_copy(const struct edit *e)
{
    const struct edit_file *x = &e->file;
    return e->req.set.mtime_set && x->attr.kind == ZC_KIND_FILE && !x->unlinked &&
           !x->attr.archived && x->attr.size > e->src->cfg.be->traits.put_size_max &&
           !(x->f && x->is.unsent) && !set_backdates_upload(e);
}

/* Returns true if an upload follows, which makes the attribute record. */
static bool set_precedes_upload(const struct edit *e)
{
    const struct edit_file *x = &e->file;
    return x->f && (x->is.unsent || x->attr.size <= e->src->cfg.be->traits.put_size_max);
}

static void set_announced(void *user)
{
    set_end(user, 0);
}

static void set_copy(void *user)
{
    edit_submit(user, set_copied);
}

/* Applies the attributes in a store that has only keys. */
static void set_in_flat_store(struct edit *e)
{
    struct edit_file *x = &e->file;
    struct zc_set set = e->req.set;
    bool copies = set_needs_copy(e);
    if (copies && !edit_pause(e, x))
        return;
    /* The staged file is losing its name: wait for that, and then start again. */
    if (x->f && !zc_staged_set(x->f, &set) && !edit_pause(e, x))
        return;
    /* The staged file may be uploaded for a new mode, which must not change the mtime. */
    if (x->f && set.mode_set && !set.mtime_set) {
        uint64_t size;
        zc_staged_attr(x->f, &size, &set.mtime_ns);
        set.mtime_set = true;
    }
    pthread_mutex_lock(&e->d->lock);
    vfs_entry_set_local(e->v, e->d, e->index, &set);
    const struct zc_set shown = vfs_entry_local(e->v, e->d, e->index);
    char record[ZC_ATTRS_TEXT];
    bool recorded =
        !set_precedes_upload(e) && vfs_attrs_record(e->v, e->d, e->index, x->version, record);
    pthread_mutex_unlock(&e->d->lock);
    if (x->attr.kind == ZC_KIND_DIR && set.mtime_set && !x->unlinked)
        vfs_announce_dir_mtime(e->src, e->path, set.mtime_ns);
    e->req.set.mode_set = shown.mode_set;
    e->req.set.mode = shown.mode;
    const struct zc_attrs_notice notice = {
        .record = record, .path = e->path, .done = copies ? set_copy : set_announced, .arg = e};
    if (recorded)
        zc_attrs_announce(e->src->cfg.attrs, notice);
    else
        notice.done(e);
}

static int set_begin(struct edit *e)
{
    struct edit_file *x = &e->file;
    if (!edit_lookup(e, x, e->d, NULL) && !x->unlinked)
        return -ESTALE;
    e->req.kind = x->attr.kind;
    e->req.version = x->version;
    if (e->src->keys_only)
        set_in_flat_store(e);
    else if (x->unlinked || (x->f && set_written(e))) /* only this mount can see the file */
        set_end(e, 0);
    else if (edit_pause(e, x))
        edit_submit(e, set_done);
    return 0;
}

bool zc_vfs_setattr_needs_upload(struct zc_vfs *v, uint64_t node, const struct zc_set *set)
{
    struct vfs_dir *d;
    struct zc_node now;
    const struct vfs_entry *e = node == ZC_NODE_ROOT ? NULL : vfs_entry_enter(v, node, &d);
    if (!e)
        return false;
    vfs_entry_node(v, d, (uint32_t)(e - d->entries), &now);
    /* For a larger file see set_needs_copy. */
    bool uploads = d->src && d->src->keys_only && d->src->cfg.writable && !vfs_dir_removed(d) &&
                   !(e->flags & (VFS_DIR | VFS_GONE)) && !now.link &&
                   !vfs_entry_owner(v, e).archived &&
                   now.size <= d->src->cfg.be->traits.put_size_max;
    /* A new mount shows only a part of the stored mode, so rsync sets it again. */
    bool new_mode = uploads && set->mode_set && (set->mode & 0777) != now.mode &&
                    !vfs_attrs_has_mode(d, e, set->mode);
    vfs_dir_leave(v, d);
    return uploads && (set->mtime_set || new_mode);
}

void zc_vfs_setattr(struct zc_vfs *v, uint64_t node, const struct zc_set *set, zc_vfs_lookup_fn *fn,
                    void *user)
{
    const struct edit what = {.v = v,
                              .node = node,
                              .begin = set_begin,
                              .answer = edit_answer_made,
                              .made = fn,
                              .user = user,
                              .req = {.op = ZC_OP_SET, .set = *set}};
    /* The root of a source keeps its attributes, because they decide who can enter the source.
     * Copying tools set them on their destination, so the call must succeed nevertheless. */
    struct zc_vfs_source *s = vfs_source_with_root(v, node);
    if (s && s->cfg.writable)
        zc_vfs_getattr(v, node, fn, user);
    else if (s || node == ZC_NODE_ROOT)
        edit_answer_made(&what, vfs_refuse_write(s));
    else
        edit_start(&what, NULL, NULL);
}
