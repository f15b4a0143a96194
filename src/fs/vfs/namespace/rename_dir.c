/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renames of directories:
 *
 *     1. The staged files below the directory are paused and uploaded. Failed saves come last and one
 *        by one, so that no marker reaches the store without its data.
 *     2. The store renames the directory. On S3 that takes one copy per file, so a record on
 *        disk lets the next mount resume it after a crash.
 *     3. The staged files are resumed under their new paths.
 *
 * Operations that create or write a file in the directory wait for the name lock. Another node may
 * have changed a file that is open here. The rename does not hide that conflict: the next commit
 * finds a version other than its base, as in any other directory. A copy in S3 may get a new
 * version for the same bytes, though, so base versions are translated to the versions of the
 * copies.
 */
#include "base/log.h"
#include "data/staging/retry.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <search.h>
#include <stdio.h>
#include <string.h>

/* A file whose copy in the store has a different version than the original. */
struct below_copy {
    struct zc_list link;
    struct zc_fetch_file from, to; /* to.version is "" if the store did not report it */
    char texts[];
};

/* A staged file below the directory. */
struct below_file {
    struct zc_list link;
    struct rename_below *b;
    struct zc_staged *f; /* a reference */
    bool paused;
    int64_t retry_position; /* of a failed save that is still to be sent; otherwise 0 */
};

struct rename_below {
    struct edit *e;
    struct zc_job job;
    struct stage_move *note;
    struct zc_copied copied;
    struct zc_list files, copies;
    void *copy_index;    /* a tsearch(3) tree of `copies`, if there are staged files */
    _Atomic size_t left; /* files that are not yet paused and uploaded, plus one */
    _Atomic int err;
    /* a file lost its name meanwhile, so the staged files must be collected again */
    _Atomic bool again;
};

/* ------------------------------------------------------------------ after the store's rename */

static int below_compare(const void *a, const void *b)
{
    const struct below_copy *x = a, *y = b;
    int r = strcmp(x->to.path, y->to.path);
    return r ? r : strcmp(x->from.version, y->from.version);
}

static void below_keep(void *copy)
{
}

/* Returns the version of the copy at `path` if it was made from version `was`; otherwise returns
 * `was`. */
static const char *below_version(const struct rename_below *b, const char *path, const char *was)
{
    const struct below_copy key = {.from.version = was, .to.path = path};
    struct below_copy *const *found = tfind(&key, &b->copy_index, below_compare);
    return found ? (*found)->to.version : was;
}

/* Resumes a staged file, under its new path if the directory was renamed (`moved`). */
static void below_resume(const struct rename_below *b, struct zc_staged *f, bool moved)
{
    struct zc_staged_status is = zc_staged_status(f);
    zc_autofree char *was = moved ? zc_staged_path(f) : NULL, *path = NULL;
    if (was && asprintf(&path, "%s%s", b->e->to_path, was + strlen(b->e->path)) < 0)
        path = NULL;
    is.attr.version = path ? below_version(b, path, is.version) : NULL;
    if (zc_staged_resume(f, path, path ? &is.attr : NULL) < 0 || (moved && !path))
        zc_err("%s was renamed, but an unsent file in it keeps its old path: out of memory",
               b->e->path);
}

static void below_end(struct edit *e, bool moved)
{
    struct rename_below *b = zc_steal_ptr(&e->below);
    zc_list_drain (struct below_file, one, &b->files, link) {
        if (one->paused)
            below_resume(b, one->f, moved);
        zc_staged_unref(one->f);
        free(one);
    }
    tdestroy(b->copy_index, below_keep);
    zc_list_drain (struct below_copy, copy, &b->copies, link)
        free(copy);
    free(b);
}

static void tree_end(struct edit *e, int err)
{
    below_end(e, err == 0);
    edit_end(e, err);
}

/* Updates the directory cache and the cached objects after the store's rename. That may take long,
 * so it runs on a worker and not on a network thread. */
static void tree_moved(struct zc_job *job, bool ending)
{
    struct rename_below *b = zc_container_of(job, struct rename_below, job);
    struct edit *e = b->e;
    zc_stage_note_rename(e->v->cfg.stage, &e->src->stage, e->path);
    zc_stage_move_losses(e->v->cfg.stage, &e->src->stage, e->path, e->to_path);
    vfs_links_renamed(e->src, e->path, e->to_path);
    int r = vfs_dir_rename(e->v, e->d, e->file.index, e->to, e->to_name, &e->file.attr);
    zc_list_each (const struct below_copy, c, &b->copies, link) {
        if (c->to.version[0])
            vfs_file_copied(e->v, e->src, &c->from, &c->to);
    }
    vfs_dirs_recache(e->v, e->src, e->path, e->to_path);
    vfs_names_changed(e->v, e->d);
    vfs_names_changed(e->v, e->to);
    tree_end(e, r);
}

static void tree_done(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    /* If an unmount interrupted the rename, keep the record, so that the next mount resumes it. */
    zc_stage_move_end(e->v->cfg.stage, e->below->note, err != -ECANCELED && err != -ESHUTDOWN);
    if (err == -EEXIST) { /* another machine has created the target */
        zc_vfs_invalidate(e->v, e->src, e->to_path, ZC_CHANGED_NAME);
        zc_vfs_invalidate(e->v, e->src, e->to_path, ZC_CHANGED_DIRECTORY);
    }
    if (err < 0)
        tree_end(e, err);
    else if (!zc_worker_post(&e->v->dir_worker, &e->below->job, 0))
        tree_moved(&e->below->job, true);
}

/* Records a copy whose version differs from the original's. If memory is short, the file is later
 * treated as changed by another machine. */
static void tree_copied(struct zc_copied *copied, const char *path, const char *was,
                        const struct zc_attr *now)
{
    struct rename_below *b = zc_container_of(copied, struct rename_below, copied);
    const char *rest = path + strlen(b->e->path),
               *texts[] = {path, was, b->e->to_path, rest, now->version};
    size_t n = 1;
    if (strcmp(was, now->version) == 0)
        return;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(texts); i++)
        n += strlen(texts[i]) + 1;
    struct below_copy *c = malloc(sizeof(*c) + n);
    if (!c)
        return;
    char *p = c->texts;
    c->from = (struct zc_fetch_file){.path = p, .size = now->size};
    p = stpcpy(p, path) + 1;
    c->from.version = p;
    p = stpcpy(p, was) + 1;
    c->to = (struct zc_fetch_file){.path = p, .size = now->size};
    p = stpcpy(stpcpy(p, b->e->to_path), rest) + 1;
    c->to.version = strcpy(p, now->version);
    zc_list_push_front(&b->copies, &c->link);
    struct below_copy **slot =
        zc_list_empty(&b->files) ? NULL : tsearch(c, &b->copy_index, below_compare);
    if (slot) /* it replaces an earlier copy of the same version */
        *slot = c;
}

/* ------------------------------------------------------------------ before the store's rename */

static struct below_file *below_next_retry(struct rename_below *b)
{
    struct below_file *next = NULL;
    zc_list_each (struct below_file, one, &b->files, link) {
        if (one->retry_position && (!next || one->retry_position < next->retry_position))
            next = one;
    }
    return next;
}

static void below_sent(void *user, int err)
{
    struct rename_below *b = user;
    struct edit *e = b->e;
    if (err < 0)
        b->err = err;
    if (atomic_fetch_sub(&b->left, 1) > 1)
        return;
    struct below_file *retry = below_next_retry(b);
    if (b->err) {
        tree_end(e, b->err);
    } else if (atomic_load(&e->caller.gone)) {
        /* A successor on another node may have removed some of the files during the uploads. The
         * rest must not appear as a complete checkpoint. */
        tree_end(e, -ECANCELED);
    } else if (b->again) {
        below_end(e, false);
        edit_restart(e);
    } else if (retry) {
        retry->retry_position = 0;
        b->left = 1;
        zc_staged_send(retry->f, NULL, &e->caller, below_sent, b);
    } else {
        if (e->src->keys_only && e->v->cfg.stage)
            b->note = zc_stage_move_begin(e->v->cfg.stage, &e->src->stage, e->path, e->to_path);
        strcpy(e->req.mark, zc_stage_move_mark(b->note));
        e->req.copied = &b->copied;
        e->req.shown_mtime_ns = e->file.attr.mtime_ns;
        e->caller.call_ns = zc_wall_ns(); /* the uploads so far are not a successor's */
        e->moves_tree = true;
        edit_submit(e, tree_done);
    }
}

static void below_paused(void *user, int err)
{
    struct below_file *one = user;
    one->paused = err == 0;
    if (err == -ESTALE)
        one->b->again = true;
    one->retry_position = one->paused ? zc_staged_retry_position(one->f) : 0;
    if (one->paused && !one->retry_position)
        zc_staged_send(one->f, NULL, &one->b->e->caller, below_sent, one->b);
    else
        below_sent(one->b, err == -ESTALE ? 0 : err);
}

static void below_found(void *user, struct zc_staged *f)
{
    struct rename_below *b = user;
    struct below_file *one = malloc(sizeof(*one));
    if (!one) {
        b->err = -ENOMEM;
        return;
    }
    *one = (struct below_file){.b = b, .f = f};
    zc_staged_ref(f);
    zc_list_push_back(&b->files, &one->link);
    b->left++;
}

static void tree_listed(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    req->op = ZC_OP_RENAME;
    req->path = e->path;
    if (err == 0 && req->result.n > 0)
        edit_end(e, -ENOTEMPTY);
    else
        edit_restart(e);
}

static void tree_marker_written(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    req->op = ZC_OP_RENAME;
    if (err < 0)
        edit_end(e, err);
    else
        edit_restart(e);
}

/* Waits for the confirmed saves in the directory, because paused files would be uploaded without
 * regard to the order of deferred renames. Returns like edit_pause. */
static bool tree_await_saves(struct edit *e)
{
    if (!e->src->stage.defer_renames || e->tree_prefix)
        return true;
    char *prefix;
    if (asprintf(&prefix, "%s/", e->path) < 0) {
        edit_end(e, -ENOMEM);
        return false;
    }
    e->tree_prefix = prefix;
    return edit_await_saves(e, NULL, prefix);
}

void edit_rename_tree(struct edit *e)
{
    if (!tree_await_saves(e))
        return;
    /* The store cannot rename a directory of which it has no key. */
    if (!e->marker_written && vfs_marker_is_pending(e->v, e->src, e->path, true)) {
        e->marker_written = true;
        e->req.op = ZC_OP_MKDIR;
        e->req.version = e->req.to = NULL;
        edit_submit(e, tree_marker_written);
        return;
    }
    /* Check first that an existing target is empty: a rename that is going to fail must not upload
     * half-written files. */
    if (!e->asked && !e->over.gone && vfs_has_unsent_below(e->v, e->src, e->path)) {
        e->asked = true;
        e->req.op = ZC_OP_LIST;
        e->req.path = e->to_path;
        e->req.from = NULL;
        edit_submit(e, tree_listed);
        return;
    }
    struct rename_below *b = e->below = malloc(sizeof(*b));
    if (!b) {
        edit_end(e, -ENOMEM);
        return;
    }
    *b = (struct rename_below){.e = e,
                               .job.run = tree_moved,
                               .copied.fn = tree_copied,
                               .files = ZC_LIST_INIT(b->files),
                               .copies = ZC_LIST_INIT(b->copies),
                               .left = 1};
    vfs_staged_each_below(e->v, e->src, e->path, below_found, b);
    zc_list_each (struct below_file, one, &b->files, link)
        zc_staged_pause(one->f, e->since_ns, below_paused, one);
    below_sent(b, 0);
}
