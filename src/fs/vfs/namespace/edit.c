/* SPDX-License-Identifier: Apache-2.0 */
/* The common steps of namespace operations: locking names, pausing staged files, sending the
 * request and updating the directory cache. */
#include "fs/vfs/namespace/edit.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/listings/change_log.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ starting an operation */

static bool edit_may_write(const struct vfs_dir *d)
{
    return d->src && d->src->cfg.writable;
}

/* Finds the directory in which a name will change, and copies the name to `own`. *d, if set, is
 * pinned even after an error. */
static int edit_dir(struct zc_vfs *v, uint64_t node, const char *name, struct vfs_dir **d,
                    char own[ZC_NAME_BYTES])
{
    if (strlen(name) >= ZC_NAME_BYTES)
        return -ENAMETOOLONG;
    strcpy(own, name);
    *d = vfs_dir_of_node(v, node);
    if (!*d)
        return vfs_not_dir(v, node);
    return edit_may_write(*d) ? vfs_dir_dead(*d) : vfs_refuse_write((*d)->src);
}

/* Finds the current directory and name of e->node, which a rename may have changed. */
static int edit_find_node(struct edit *e)
{
    struct vfs_dir *d = vfs_dir_containing(e->v, e->node, &e->index);
    if (!d)
        return -ESTALE;
    if (e->d)
        vfs_dir_unpin(e->v, e->d);
    e->d = d;
    pthread_mutex_lock(&d->lock);
    int r = e->index < d->n && !vfs_dir_removed(d) ? 0 : -ESTALE;
    if (r == 0)
        strcpy(e->name, vfs_entry_text(d, &d->entries[e->index]));
    pthread_mutex_unlock(&d->lock);
    return r;
}

static int edit_dirs(struct edit *e, const char *name, const char *to_name)
{
    int r = e->node ? edit_find_node(e) : edit_dir(e->v, e->parent, name, &e->d, e->name);
    if (r == 0 && to_name)
        r = edit_dir(e->v, e->to_parent, to_name, &e->to, e->to_name);
    if (r < 0)
        return r;
    e->src = e->d->src;
    if (e->to && e->to->src != e->src)
        return -EXDEV;
    return edit_may_write(e->d) ? 0 : vfs_refuse_write(e->src);
}

/* Builds the paths of the operation's names from the directories' current paths, and returns those
 * directory paths in `dirs`. */
static int edit_paths(struct edit *e, const char *dirs[2])
{
    int r = e->node ? edit_find_node(e) : 0;
    if (!e->node)
        vfs_link_stored_name(e->d, e->name);
    if (r == 0 && e->to)
        r = vfs_link_new_name(e->name, e->to_name, e->other);
    if (r < 0)
        return r;
    dirs[0] = e->d->path;
    dirs[1] = e->to ? e->to->path : NULL;
    free(e->path);
    free(e->to_path);
    e->req.path = e->hold.path = e->path = vfs_entry_path(e->d, e->name);
    e->hold.to = e->to_path = e->to ? vfs_entry_path(e->to, e->to_name) : NULL;
    return e->path && !e->to == !e->to_path ? 0 : -ENOMEM;
}

/* Returns true if a rename changed the paths between edit_paths and the acquisition of the name
 * lock. */
static bool edit_moved(const struct edit *e, const char *const dirs[2])
{
    return e->d->path != dirs[0] || (e->to && e->to->path != dirs[1]) ||
           (e->node && vfs_position_of(e->v, e->node) != vfs_node(e->d->id, e->index));
}

void edit_lock_names(struct edit *e)
{
    const char *dirs[2] = {NULL, NULL};
    int r;
    do {
        vfs_name_lock_release(e->v, &e->hold);
        r = e->d ? edit_paths(e, dirs) : 0;
        if (r == 0 && !vfs_name_lock_acquire(e->v, &e->hold))
            return;
    } while (r == 0 && e->d && edit_moved(e, dirs));
    if (r == 0 && e->parent)
        r = vfs_dir_dead(e->d);
    if (r == 0 && e->to)
        r = vfs_dir_dead(e->to);
    if (r < 0)
        edit_end(e, r);
    else
        edit_restart(e);
}

static void edit_lock_released(struct vfs_name_lock *h)
{
    struct edit *e = zc_container_of(h, struct edit, hold);
    if (e->refused)
        edit_end(e, -EIO);
    else
        edit_lock_names(e);
}

void edit_refuse_waiters(const struct edit *e)
{
    pthread_mutex_lock(&e->v->name_locks_mutex);
    zc_list_each (struct vfs_name_lock, h, &e->v->name_lock_waiters, link) {
        if (h->go == edit_lock_released && h->src == e->src && h->path &&
            strcmp(h->path, e->path) == 0)
            zc_container_of(h, struct edit, hold)->refused = true;
    }
    pthread_mutex_unlock(&e->v->name_locks_mutex);
}

static void edit_leave(struct edit *e)
{
    if (e->d)
        vfs_dir_unpin(e->v, e->d);
    if (e->to)
        vfs_dir_unpin(e->v, e->to);
    free(e->path);
    free(e->to_path);
    free(e->tree_prefix);
    zc_buf_free(&e->old_names);
}

void edit_start(const struct edit *what, const char *name, const char *to_name)
{
    struct edit *e = zc_req_copy(&what->req, sizeof(*e), offsetof(struct edit, req));
    if (!e) {
        what->answer(what, -ENOMEM);
        return;
    }
    memcpy(e, what, offsetof(struct edit, req));
    int r = e->src ? 0 : edit_dirs(e, name, to_name);
    if (r == 0)
        r = vfs_op_begin(e->v, &e->op, e->src, &e->req);
    if (r < 0) {
        e->answer(e, r);
        edit_leave(e);
        free(e);
        return;
    }
    e->since_ns = zc_now_ns();
    edit_caller_begin(e);
    e->req.stall_ns = e->src->cfg.write_timeout_ns;
    e->hold.src = e->src;
    /* use the operation's own copy of the path */
    e->hold.path = what->hold.path ? e->req.path : NULL;
    e->hold.go = edit_lock_released;
    edit_lock_names(e);
}

void edit_restart(struct edit *e)
{
    /* The source may have been removed while the operation was waiting. */
    int r = atomic_load(&e->src->removed) ? -ESTALE : e->begin(e);
    if (r < 0)
        edit_end(e, r);
}

static void edit_revalidated(void *user, int err, const struct zc_node *node)
{
    struct edit *e = user;
    if (err == 0)
        zc_vfs_forget(e->v, node->id, 1);
    edit_restart(e);
}

void edit_revalidate(struct edit *e)
{
    e->asked = true;
    zc_vfs_revalidate(e->v, vfs_dir_node(e->v, e->d), e->name, edit_revalidated, e);
}

int edit_name_ok(const struct edit *e, const char *path, enum zc_kind kind)
{
    struct zc_error why = {0};
    int r = zc_backend_name_ok(e->src->cfg.be, path, kind, &why);
    if (vfs_attrs_reserve(e->src, "", path))
        r = zc_error_set(&why, -EPERM, "%s/%s is reserved by --%s: use another name",
                         e->src->cfg.be->url, path,
                         e->src->cfg.persists_attrs ? "persist-attributes" : "global-locks");
    if (r < 0)
        zc_warn("%s", why.text);
    return r;
}

/* ------------------------------------------------------------------ the files at the names */

int edit_resume(struct edit_file *x, const char *path, const struct zc_attr *attr)
{
    bool paused = x->paused;
    x->paused = false;
    return paused ? zc_staged_resume(x->f, path, attr) : 0;
}

static void file_leave(struct edit_file *x)
{
    edit_resume(x, NULL, NULL);
    if (x->f)
        zc_staged_unref(zc_steal_ptr(&x->f));
}

/* Fills x from its directory entry. */
static void file_entry(struct zc_vfs *v, struct edit_file *x, const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = x->index < d->n ? &d->entries[x->index] : NULL;
    x->gone = !e || e->flags & VFS_GONE;
    x->attr = (struct zc_attr){.version = x->version};
    x->version[0] = '\0';
    if (!e)
        return;
    uint32_t told_s =
        e->checked_s && d->state == VFS_LISTED ? ZC_MAX(d->listed_s, e->checked_s) : e->checked_s;
    x->unlinked = vfs_entry_is_unlinked(e);
    x->fresh = vfs_now_s(v) - 1 <= told_s;
    x->attr = vfs_entry_attr(v, d, e, x->version);
}

bool edit_lookup(struct edit *e, struct edit_file *x, struct vfs_dir *d, const char *name)
{
    pthread_mutex_lock(&d->lock);
    x->index = name ? vfs_dir_find(d, name) : e->index;
    file_entry(e->v, x, d);
    struct zc_staged *f = vfs_staged_at(e->v, d, x->index);
    bool other = f != x->f;
    if (f && other)
        zc_staged_ref(f);
    pthread_mutex_unlock(&d->lock);
    if (other && x->f) /* for caller.c, if the file has been uploaded and promoted */
        x->is = zc_staged_status(x->f);
    if (other)
        file_leave(x);
    x->f = f;
    if (f) {
        x->is = zc_staged_status(f);
        if (x->is.version[0])
            strcpy(x->version, x->is.version);
        if (x->is.sent) {
            x->attr.size = x->is.attr.size;
            x->attr.mtime_ns = x->is.attr.mtime_ns;
        }
    }
    return !x->gone;
}

static void edit_paused(void *user, int err)
{
    struct edit *e = user;
    e->pausing->paused = err == 0;
    /* -ESTALE: the name refers to another file by now, so start again. */
    if (err == 0 || err == -ESTALE)
        edit_restart(e);
    else
        edit_end(e, err);
}

bool edit_pause(struct edit *e, struct edit_file *x)
{
    if (!x->f || x->paused)
        return true;
    e->pausing = x;
    zc_staged_pause(x->f, e->since_ns, edit_paused, e);
    return false;
}

void edit_continue(void *user, int err)
{
    if (err < 0)
        edit_end(user, err);
    else
        edit_restart(user);
}

/* Only the first of a series of unlinks spends the grace period. */
static bool edit_grace_is_over(void *user)
{
    const struct edit *e = user;
    return atomic_load(&e->src->early_unlinks) || zc_now_ns() - e->since_ns >= EDIT_GRACE_NS;
}

static void edit_saves_awaited(void *user, int err)
{
    struct edit *e = user;
    e->saves_pending = err == -ECANCELED;
    edit_continue(e, e->saves_pending ? 0 : err);
}

/* Other nodes would still find the file, and a symbolic link may lead to any directory. */
static bool edit_may_defer_deletion(const struct edit *e)
{
    size_t shown;
    return e->parent && e->src->stage.write_back && !e->src->cfg.clustered &&
           !vfs_link_is(e->name, strlen(e->name), &shown);
}

/* The next holder of a lock file may be on another node. It expects the saves that the lock guarded,
 * even if the lock was held too briefly to be uploaded. */
static bool edit_may_release_lock(const struct edit *e)
{
    return e->src->cfg.clustered && e->file.is.claims && !zc_staged_is_temporary(e->name);
}

bool edit_await_saves(struct edit *e, const char *from, const char *to)
{
    struct edit_file *x = &e->file;
    bool may_overtake = to || !x->f || x->is.in_store || x->is.doubt[0] || edit_may_release_lock(e);
    if (e->saves_awaited || !e->v->cfg.stage || !may_overtake)
        return true;
    edit_resume(x, NULL, NULL); /* another barrier may be waiting for these files */
    edit_resume(&e->over, NULL, NULL);
    /* The operation may upload the file under its current name, which must keep its order. */
    if (to && x->f && x->is.deferred) {
        int r = zc_staged_open_data(x->f);
        if (r < 0)
            edit_end(e, r);
        else
            zc_staged_commit(x->f, ZC_COMMIT_NOW, edit_continue, e);
        return false;
    }
    e->saves_awaited = true;
    struct zc_stage_change change = {
        .from = from, .to = to, .group = e->group, .size = x->attr.size, .call_ns = e->since_ns};
    if (!to && edit_may_defer_deletion(e))
        change.cancels = edit_grace_is_over;
    zc_stage_barrier(e->v->cfg.stage, &e->src->stage, change, edit_saves_awaited, e);
    return false;
}

void edit_discard(struct edit *e, struct edit_file *x)
{
    if (!x->f)
        return;
    x->paused = false;
    vfs_staged_unnamed(&e->src->stage, x->f, NULL);
    if (atomic_load(&e->src->early_unlinks))
        zc_staged_pass_on_barriers(x->f);
    zc_staged_discard(x->f);
}

/* ------------------------------------------------------------------ requests to the store */

void edit_note_old_name(struct zc_old_names *hook, const char *path, const char *version)
{
    struct edit *e = zc_container_of(hook, struct edit, old_names_hook);
    zc_buf_add(&e->old_names, path, strlen(path) + 1);
    zc_buf_add(&e->old_names, version, strlen(version) + 1);
}

void edit_submit(struct edit *e, void (*done)(struct zc_req *, int))
{
    e->old_names_hook.fn = edit_note_old_name;
    e->req.old_names = e->req.op == ZC_OP_RENAME ? &e->old_names_hook : NULL;
    const char *to = e->req.op == ZC_OP_RENAME ? e->to_path : e->path;
    if (e->req.op == ZC_OP_RENAME || (e->req.op == ZC_OP_SET && e->req.kind == ZC_KIND_FILE))
        e->move = zc_fetch_move_begin(e->v->fetch, e->src->fetch, e->path, to);
    if (e->req.stall_ns != ZC_STALL_UNLIMITED)
        e->req.stall_ns = zc_stage_timeout_ns(&e->src->stage, e->since_ns);
    e->req.caller = e->d ? &e->caller : NULL;
    e->req.done = done;
    zc_backend_submit(e->src->cfg.be, &e->req);
}

/* Unless the request has a precondition, it removes whichever version the store has. After a lost
 * response, however, a version that another machine has created since then is kept. */
void edit_remove(struct edit *e, const struct edit_file *x, void (*done)(struct zc_req *, int))
{
    if (x->f && !x->is.in_store && !x->is.doubt[0]) {
        done(&e->req, 0);
        return;
    }
    if (x->f && !x->is.in_store)
        strcpy(e->req.mark, x->is.doubt);
    if (!e->req.version) {
        e->req.version = x->version[0] ? x->version : NULL;
        e->req.overwrite_until_ns = INT64_MAX;
    }
    edit_submit(e, done);
}

/* ------------------------------------------------------------------ the directory cache */

void edit_remove_entry(struct edit *e, struct edit_file *x, struct vfs_dir *d, const char *name)
{
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    if (i == UINT32_MAX) /* a listing has already marked the entry as gone */
        i = x->index;
    if (i != UINT32_MAX)
        vfs_dir_mark_unlinked(e->v, d, i);
    vfs_changed(d, name);
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unlinked(e->v, d, i);
    vfs_links_removed_entry(d, name);
    edit_discard(e, x);
}

int edit_add_entry(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                   struct zc_staged *f, struct zc_node *node)
{
    uint32_t index;
    pthread_mutex_lock(&d->lock);
    int r = vfs_dir_put(v, d, name, a, f, 0, &index);
    if (r == 0 && node)
        vfs_entry_ref_node(v, d, index, node);
    pthread_mutex_unlock(&d->lock);
    return r;
}

/* ------------------------------------------------------------------ completion */

void edit_answer_done(const struct edit *e, int err)
{
    /* The store reports a non-empty directory as -EEXIST. */
    bool full = err == -EEXIST && e->req.kind == ZC_KIND_DIR && e->req.done;
    e->done(e->user, full ? -ENOTEMPTY : err);
}

void edit_answer_made(const struct edit *e, int err)
{
    e->made(e->user, err, &e->shown);
}

static void edit_end_losses_at(const struct edit *e, const char *path)
{
    zc_stage_end_loss(e->v->cfg.stage, &e->src->stage, path, ZC_LOSS_WRITE);
    zc_stage_end_loss(e->v->cfg.stage, &e->src->stage, path, ZC_LOSS_DELETION);
}

/* Ends the lost changes at the paths whose objects the request has certainly deleted or replaced. */
static void edit_end_losses(const struct edit *e)
{
    const char *path = e->path ? e->path : e->req.path; /* a gateway has only the latter */
    if (e->req.kind == ZC_KIND_DIR)
        return;
    switch (e->req.op) {
    case ZC_OP_PUT:
    case ZC_OP_FINISH:
    case ZC_OP_COPY:
        edit_end_losses_at(e, e->to_path ? e->to_path : path);
        break;
    case ZC_OP_REMOVE:
        /* A deletion by mark spares other objects, and a rename succeeds even if its deletion fails. */
        if (!e->req.mark[0] && !e->to_path)
            edit_end_losses_at(e, path);
        break;
    case ZC_OP_RENAME: /* edit_record_old_names adds the old name again if it stays */
        zc_stage_end_loss(e->v->cfg.stage, &e->src->stage, path, ZC_LOSS_DELETION);
        if (e->to_path)
            zc_stage_end_loss(e->v->cfg.stage, &e->src->stage, e->to_path, ZC_LOSS_DELETION);
        break;
    default:
        break;
    }
}

/* Tells the stage that the store has executed the operation's request. */
static void edit_note_success(struct edit *e)
{
    if (e->req.op == ZC_OP_REMOVE)
        atomic_fetch_add(&e->src->stage.deletions, 1);
    edit_end_losses(e);
    if (e->path && (e->req.op == ZC_OP_REMOVE || e->req.op == ZC_OP_RENAME))
        zc_stage_note_change(e->v->cfg.stage, &e->src->stage, e->path);
    if (e->to_path)
        zc_stage_note_change(e->v->cfg.stage, &e->src->stage, e->to_path);
}

static void edit_record_old_names(struct edit *e)
{
    const struct zc_buf *names = &e->old_names;
    if (e->creates_old_name && (names->len || names->failed)) {
        zc_stage_note_leftover(e->v->cfg.stage, &e->src->stage, e->path);
        return;
    }
    if (names->failed) {
        zc_stage_note_undone(e->v->cfg.stage, &e->src->stage, e->path,
                             &(struct zc_attr){.version = ""});
        return;
    }
    for (size_t at = 0; at < names->len;) {
        const char *path = names->p + at, *version = path + strlen(path) + 1;
        zc_stage_note_undone(e->v->cfg.stage, &e->src->stage, path,
                             &(struct zc_attr){.version = version});
        at += strlen(path) + strlen(version) + 2;
    }
}

void edit_end(struct edit *e, int err)
{
    file_leave(&e->file);
    file_leave(&e->over);
    if (err == 0 && e->req.done)
        edit_note_success(e);
    edit_record_old_names(e);
    edit_caller_end(e, err);
    if (e->answer)
        e->answer(e, e->d ? vfs_dir_error(e->d, err) : err);
    zc_fetch_move_end(e->v->fetch, e->move);
    vfs_name_lock_release(e->v, &e->hold);
    edit_leave(e);
    vfs_op_end(e->v, &e->op); /* the unmount waits for this call, and then frees e->v */
    free(e);
}
