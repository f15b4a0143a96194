/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renames of files, and the checks that all renames share. The requests depend on what the store
 * has of the file:
 *
 *     all of its bytes              RENAME
 *     a part, under the old name    upload the rest under the old name; RENAME
 *     otherwise                     upload under the new name; remove the old name
 *
 * Other machines therefore see the previous file at the new name, and then the whole new file. Both
 * files are paused during the rename, so no commit of the replaced file can follow the commit of
 * the new one.
 *
 * With --defer-renames, a file that only this mount has is renamed without any request.
 */
#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

/* ------------------------------------------------------------------ after the store has the new
 * name */

/* Returns true if a regular file replaces a symbolic link. The file then hides the link even if the
 * link cannot be removed. */
static bool rename_hides(const struct edit *e)
{
    return strlen(e->other) > strlen(e->to_name);
}

static void rename_other_gone(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    free((char *)req->path);
    bool gone = err == 0 || err == -ENOENT || rename_hides(e);
    if (gone)
        edit_remove_entry(e, &e->over, e->to, e->other);
    edit_end(e, gone ? 0 : err);
}

/* Removes the symbolic link that the renamed file replaces, or the file that the renamed link
 * replaces. */
static void rename_other(struct edit *e)
{
    e->req = (struct zc_req){.op = ZC_OP_REMOVE,
                             .kind = ZC_KIND_FILE,
                             .named_ns = ZC_NAMED_NOW,
                             .stall_ns = e->src->cfg.write_timeout_ns,
                             .path = vfs_entry_path(e->to, e->other)};
    if (e->req.path)
        edit_remove(e, &e->over, rename_other_gone);
    else
        rename_other_gone(&e->req, -ENOMEM);
}

/* Finishes the rename. If err is 0, the directory cache already has the new name. */
static void rename_end(struct edit *e, int err)
{
    vfs_names_changed(e->v, e->d);
    vfs_names_changed(e->v, e->to);
    if (err == 0)
        zc_stage_move_losses(e->v->cfg.stage, &e->src->stage, e->path, e->to_path);
    if (err == 0)
        vfs_links_renamed(e->src, e->path, e->to_path);
    if (err == 0 && e->other[0]) {
        rename_other(e);
        return;
    }
    if (err == 0 && e->over.kept)
        vfs_staged_unnamed(&e->src->stage, e->over.f, NULL);
    else if (err == 0)
        edit_discard(e, &e->over);
    edit_end(e, err);
}

/* Moves the inode to its new name in the directory cache. */
static int rename_entry(struct edit *e, const struct zc_attr *a)
{
    uint32_t index;
    return vfs_entry_rename(e->v, e->d, e->file.index, e->to, e->to_name, a, e->file.f, &index);
}

/* Invalidates the new entry if another node has changed the same name while this rename was in
 * flight. */
static void rename_check_race(struct edit *e)
{
    pthread_mutex_lock(&e->to->lock);
    uint32_t i = vfs_dir_find(e->to, e->to_name);
    if (i != UINT32_MAX)
        vfs_invalidate_if_raced(e->v, e->to, i, e->since_ns);
    pthread_mutex_unlock(&e->to->lock);
}

/* ------------------------------------------------------------------ rename by a RENAME request */

static void rename_done(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    struct edit_file *x = &e->file;
    const struct zc_attr *a = &req->result.attr;
    if (err < 0) {
        edit_end(e, err);
        return;
    }
    /* The expected version was renamed: its cached bytes stay valid, and its readers continue. */
    if (req->result.same) {
        const struct zc_fetch_file old = {e->path, x->version, x->attr.size},
                                   now = {e->to_path, a->version, a->size};
        zc_fetch_renamed(e->v->fetch, e->src->fetch, &old, &now);
        err = rename_entry(e, a);
        /* Another machine had replaced the stored file, so the staged file keeps its own base
     * version. */
    } else if (x->f) {
        a = &x->attr;
        err = rename_entry(e, a);
    } else { /* Another machine had replaced the file, so the new name needs a new inode. */
        err = edit_add_entry(e->v, e->to, e->to_name, a, NULL, NULL);
        edit_remove_entry(e, x, e->d, e->name);
        /* The kernel moves its old inode to the new name. */
        zc_vfs_invalidate(e->v, e->src, e->to_path, ZC_CHANGED_NAME);
    }
    int r = edit_resume(x, e->to_path, a);
    rename_check_race(e);
    rename_end(e, err < 0 ? err : r);
}

/* Sends the RENAME, now that the store has everything that was written before the rename began. */
static void rename_sent(void *user, int err)
{
    struct edit *e = user;
    if (err < 0) {
        edit_end(e, err);
        return;
    }
    /* e->file still has the state from before the upload. */
    e->creates_old_name =
        zc_staged_is_temporary(e->path) && !e->file.is.in_store && !e->file.is.doubt[0];
    edit_lookup(e, &e->file, e->d, e->name);
    edit_submit(e, rename_done);
}

/* ------------------------------------------------------------------ rename by an upload under the
 * new name */

/* Runs after the removal of the old name. -ESTALE means that another machine has written a file
 * there, which stays. */
static void rename_old_name_removed(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    if (err < 0 && err != -ENOENT && err != -ESTALE) {
        zc_warn("%s/%s was renamed, but its old name could not be removed: %s", e->src->cfg.be->url,
                e->path, req->err.text);
        bool known = req->version && !e->file.is.doubt[0];
        edit_note_old_name(&e->old_names_hook, e->path, known ? req->version : "");
    }
    rename_end(e, rename_entry(e, &e->file.attr));
}

static void rename_committed(void *user, int err)
{
    struct edit *e = user;
    const struct edit_file *x = &e->file; /* the state from before the upload, under the old name */
    if (err == -ESTALE)                   /* the caller is gone, and the target is newer */
        zc_vfs_invalidate(e->v, e->src, e->to_path, ZC_CHANGED_NAME);
    if (err < 0) {
        edit_end(e, err);
    } else if (x->is.in_store || x->is.doubt[0]) {
        /* After a lost response, the old name has either the base version or a version with this
         * file's mark. */
        e->req.op = ZC_OP_REMOVE;
        e->req.version = x->is.in_store && x->version[0] ? x->version : NULL;
        e->req.to = NULL;
        strcpy(e->req.mark, x->is.doubt);
        edit_submit(e, rename_old_name_removed);
    } else {
        rename_old_name_removed(&e->req, 0);
    }
}

/* ------------------------------------------------------------------ deferred renames */

/* Returns true if a single later upload can carry out the rename. Only the store can tell whether a
 * name is free. */
static bool rename_may_defer(const struct edit *e)
{
    const struct edit_file *x = &e->file, *over = &e->over;
    return e->src->stage.defer_renames && !e->saves_awaited && !(e->flags & O_EXCL) &&
           !e->other[0] && x->f && x->is.local &&
           (!over->f || !over->is.unsent || over->is.replaceable);
}

static void rename_defer(struct edit *e)
{
    struct edit_file *over = &e->over;
    int r = zc_staged_rename(e->file.f, e->to_path, over->gone ? NULL : over->version,
                             over->is.unsent ? over->f : NULL);
    over->kept = r == ZC_TARGET_KEPT;
    if (r == -EAGAIN)
        edit_await_saves(e, e->path, e->to_path); /* restarts the rename */
    else if (r < 0)
        edit_end(e, r);
    else
        rename_end(e, rename_entry(e, &e->file.attr));
}

/* ------------------------------------------------------------------ starting a rename */

static void rename_file(struct edit *e)
{
    const struct edit_file *x = &e->file;
    const struct zc_staged_to to = {.path = e->to_path,
                                    .version = e->other[0] ? "" : e->over.version,
                                    .exclusive = e->flags & O_EXCL};
    if (rename_may_defer(e))
        rename_defer(e);
    else if (!x->f || !x->is.unsent)
        edit_submit(e, rename_done);
    else if (zc_staged_uploads_before_rename(x->f, e->to_path))
        zc_staged_send(x->f, NULL, &e->caller, rename_sent, e);
    else
        zc_staged_send(x->f, &to, &e->caller, rename_committed, e);
}

/* Looks up what applications see at the new name. That may be a symbolic link although a file is
 * renamed, or the reverse. Returns false if the name is free. */
static bool rename_lookup_target(struct edit *e)
{
    pthread_mutex_lock(&e->to->lock);
    bool hidden = rename_hides(e) && vfs_dir_find(e->to, e->to_name) != UINT32_MAX;
    if (hidden || (e->other[0] && vfs_dir_find(e->to, e->other) == UINT32_MAX))
        e->other[0] = '\0';
    pthread_mutex_unlock(&e->to->lock);
    return edit_lookup(e, &e->over, e->to, e->other[0] ? e->other : e->to_name);
}

static int rename_check(struct edit *e)
{
    size_t n = strlen(e->path);
    if (!edit_lookup(e, &e->file, e->d, e->name))
        return -ESTALE; /* the kernel repeats the lookup */
    enum zc_kind kind = e->req.kind = e->file.attr.kind;
    if (strncmp(e->to_path, e->path, n) == 0 && e->to_path[n] == '/')
        return -EINVAL; /* a directory cannot move into itself */
    if (rename_lookup_target(e)) {
        if (e->flags & O_EXCL)
            return -EEXIST;
        if (e->over.attr.kind != kind)
            return kind == ZC_KIND_DIR ? -ENOTDIR : -EISDIR;
        if (kind == ZC_KIND_DIR && edit_has_local_content(e, e->to_path))
            return -ENOTEMPTY;
    }
    return edit_name_ok(e, e->to_path, kind);
}

static bool rename_preserve(struct edit *e)
{
    if (e->flags & O_EXCL)
        return edit_preserve(e, NULL, NULL);
    /* A symbolic link is stored under another name than the file that it replaces. */
    zc_autofree char *other = e->other[0] ? vfs_entry_path(e->to, e->other) : NULL;
    return edit_preserve(e, &e->over, other ? other : e->to_path);
}

static int rename_begin(struct edit *e)
{
    if (strcmp(e->path, e->to_path) == 0) {
        edit_end(e, 0);
        return 0;
    }
    int r = rename_check(e);
    if (r < 0)
        return r;
    if (e->v->cfg.stage)
        zc_stage_forget_creations(e->v->cfg.stage, &e->src->stage, e->to_path);
    e->req.to = e->to_path;
    e->req.version = e->file.version;
    if (e->req.kind == ZC_KIND_DIR && !e->hold.tree) {
        /* Nothing has been changed yet, so the names can be locked again, this time with everything
         * below them. */
        vfs_name_lock_release(e->v, &e->hold); /* other threads read a granted lock */
        e->hold.tree = true;
        edit_lock_names(e);
    } else if (e->req.kind == ZC_KIND_DIR) {
        if (edit_preserve(e, NULL, NULL))
            edit_rename_tree(e);
    } else if ((rename_may_defer(e) || edit_await_saves(e, e->path, e->to_path)) &&
               edit_pause(e, &e->over) && edit_pause(e, &e->file) && rename_preserve(e)) {
        rename_file(e);
    }
    return 0;
}

void zc_vfs_rename(struct zc_vfs *v, uint64_t parent, const char *name, uint64_t to_parent,
                   const char *to_name, bool keep, zc_vfs_done_fn *fn, void *user)
{
    const struct edit what = {
        .v = v,
        .parent = parent,
        .to_parent = to_parent,
        .begin = rename_begin,
        .answer = edit_answer_done,
        .done = fn,
        .user = user,
        .flags = keep ? O_EXCL : 0,
        .hold.destroys = !keep,
        .req = {.op = ZC_OP_RENAME, .no_replace = keep, .named_ns = ZC_NAMED_NOW}};
    edit_start(&what, name, to_name);
}
