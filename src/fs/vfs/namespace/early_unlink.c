/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The early answer to an unlink that waits for the download of an open file (preserve_open.c), or
 * with write-back for the upload of saves in other directories (data/staging/ordering/barrier.c).
 *
 * The kernel locks the directory until it has the answer. So after a grace period the name is hidden
 * and the unlink succeeds. The operation keeps its name lock, and deletes the file in the store when
 * the transfers have ended.
 */
#include "base/log.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <string.h>

#define EARLY_MAX_DEFERRED 1024  /* for each source; further unlinks wait for the saves */
#define EARLY_SMALL_BYTES ZC_MIB /* lock files and most journals are smaller */

enum early_state {
    EARLY_WAITING,   /* for the download */
    EARLY_ANSWERING, /* the timer is using the operation */
    EARLY_DOWNLOADED
};

struct early_unlink {
    struct zc_job timer;
    struct edit *e;
    _Atomic enum early_state state;
    _Atomic unsigned refs; /* of the timer and of the download */
    int err;               /* of the download */
};

static void early_unref(struct early_unlink *u)
{
    if (atomic_fetch_sub(&u->refs, 1) == 1)
        free(u);
}

/* An unlink that has succeeded deletes the file even if the download has failed. */
static void early_continue(const struct early_unlink *u)
{
    edit_continue(u->e, u->e->hidden.name ? 0 : u->err);
}

/* Takes the place of the answer when the operation ends. */
static void early_end(const struct edit *e, int err)
{
    struct vfs_dir *d = e->d;
    if (err < 0)
        zc_stage_note_undone(e->v->cfg.stage, &e->src->stage, e->path, &e->file.attr);
    zc_stage_end_loss(e->v->cfg.stage, &e->src->stage, e->path, ZC_LOSS_DEFERRED);
    pthread_mutex_lock(&d->lock);
    struct vfs_hidden_name **link = &d->hidden;
    while (*link != &e->hidden)
        link = &(*link)->next;
    *link = e->hidden.next;
    vfs_changed(d, e->name);
    if (err < 0)
        vfs_dir_mark_incomplete(d);
    pthread_mutex_unlock(&d->lock);
    if (err < 0) {
        edit_refuse_waiters(e); /* they expect a free name, and would append to the old content */
        zc_warn("%s/%s was unlinked, but stays in the store: %s", e->src->cfg.be->url, e->path,
                strerror(-err));
    }
    pthread_mutex_lock(&e->v->ops_lock);
    e->v->early_unlinks--;
    e->src->early_unlinks--;
    pthread_cond_broadcast(&e->v->ops_idle);
    pthread_mutex_unlock(&e->v->ops_lock);
}

static void early_removed(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    vfs_names_stored(e->v, e->d);
    edit_end(e, err == -ENOENT || err == -ESTALE ? 0 : err);
}

/* Tries the pending saves once more, and ends the operation if one of them fails. */
static void early_await_saves(struct edit *e)
{
    const struct zc_stage_change change = {
        .from = e->path, .group = e->group, .deferred = e->hidden.name != NULL};
    e->saves_pending = false;
    zc_stage_barrier(e->v->cfg.stage, &e->src->stage, change, edit_continue, e);
}

/* Returns true if something waits for the deferred deletion, which therefore must end. */
static bool early_is_awaited(void *user)
{
    struct edit *e = user;
    return e->since_ns <= atomic_load(&e->src->unlinks_due_ns) || atomic_load(&e->src->removed) ||
           atomic_load(&e->v->ending) || vfs_name_lock_demand(e->v, &e->hold) != VFS_DEMAND_NONE;
}

static void early_deferral_ended(void *user, int err)
{
    struct edit *e = user;
    /* An application that takes its lock file again must not wait for another job's upload. */
    bool reused = e->file.attr.size < EARLY_SMALL_BYTES &&
                  vfs_name_lock_demand(e->v, &e->hold) == VFS_DEMAND_NAME;
    e->saves_pending = false;
    if (err != -ECANCELED)
        edit_continue(e, err);
    else if (reused)
        edit_restart(e);
    else
        early_await_saves(e);
}

static void early_probe(struct edit *e, void (*done)(struct zc_req *, int))
{
    e->req.op = ZC_OP_LOOK;
    e->req.version = e->file.version;
    edit_submit(e, done);
}

/* Turns the first probe back into a deletion of whichever version the store has. */
static void early_restore_request(struct zc_req *req)
{
    req->op = ZC_OP_REMOVE;
    req->version = NULL;
}

/* Returns true if a probe with this result has found the unlinked version. Comparing the strings
 * is not enough, because S3 versions change their form once an ETag turns out to be unreliable. */
static bool early_found_version(const struct edit *e, int err)
{
    const struct zc_attr *found = &e->req.result.attr;
    return err == 0 && found->kind == ZC_KIND_FILE &&
           (e->req.result.same || strcmp(found->version, e->file.version) == 0);
}

/* Deletes only the unlinked version, because another machine may have saved the file since. On S3,
 * a save of equal bytes has the same version, so a changed time spares the file too. */
static void early_remove_probed(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    req->op = ZC_OP_REMOVE;
    if (early_found_version(e, err) && req->result.attr.mtime_ns == e->file.attr.mtime_ns)
        edit_submit(e, early_removed);
    else
        early_removed(req, err);
}

static int early_remove(struct edit *e)
{
    if (e->saves_pending) {
        const struct zc_stage_change change = {
            .from = e->path, .group = e->group, .cancels = early_is_awaited, .deferred = true};
        zc_stage_barrier(e->v->cfg.stage, &e->src->stage, change, early_deferral_ended, e);
        return 0;
    }
    early_probe(e, early_remove_probed);
    return 0;
}

/* A probe that ends after the caller has gone may have found a successor's file of equal bytes. */
static bool early_may_answer(const struct edit *e, int probe_err)
{
    return early_found_version(e, probe_err) && !atomic_load(&e->caller.gone);
}

static void early_answer(struct edit *e)
{
    e->file.attr.mtime_ns = e->req.result.attr.mtime_ns;
    zc_stage_note_deferred(e->v->cfg.stage, &e->src->stage, e->path, &e->file.attr);
    pthread_mutex_lock(&e->v->ops_lock);
    e->v->early_unlinks++;
    e->src->early_unlinks++;
    pthread_mutex_unlock(&e->v->ops_lock);
    pthread_mutex_lock(&e->d->lock);
    e->hidden = (struct vfs_hidden_name){.next = e->d->hidden, .name = e->name};
    e->d->hidden = &e->hidden;
    pthread_mutex_unlock(&e->d->lock);
    edit_remove_entry(e, &e->file, e->d, e->name);
    e->req.named_ns = zc_wall_ns();
    vfs_names_changed(e->v, e->d);
    e->answer(e, 0);
    e->answer = early_end;
    e->begin = early_remove;
}

static void early_defer_probed(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    early_restore_request(req);
    if (early_may_answer(e, err) && atomic_load(&e->src->early_unlinks) < EARLY_MAX_DEFERRED) {
        early_answer(e);
        edit_restart(e);
        return;
    }
    edit_resume(&e->file, NULL, NULL); /* another barrier may be waiting for this file */
    early_await_saves(e);
}

void early_unlink_defer(struct edit *e)
{
    early_probe(e, early_defer_probed);
}

static void early_probed(struct zc_req *req, int err)
{
    struct early_unlink *u = req->user;
    early_restore_request(req);
    if (early_may_answer(u->e, err))
        early_answer(u->e);
    if (atomic_exchange(&u->state, EARLY_WAITING) == EARLY_DOWNLOADED)
        early_continue(u);
    early_unref(u);
}

static void early_timer(struct zc_job *job, bool ending)
{
    struct early_unlink *u = zc_container_of(job, struct early_unlink, timer);
    enum early_state waiting = EARLY_WAITING;
    if (ending || !atomic_compare_exchange_strong(&u->state, &waiting, EARLY_ANSWERING)) {
        early_unref(u);
        return;
    }
    u->e->req.user = u;
    early_probe(u->e, early_probed);
}

static void early_downloaded(void *user, int err)
{
    struct early_unlink *u = user;
    u->err = err;
    if (atomic_exchange(&u->state, EARLY_DOWNLOADED) == EARLY_WAITING)
        early_continue(u);
    early_unref(u);
}

int early_unlink_preserve(struct edit *e, const struct zc_fetch_scope *scopes, size_t n)
{
    struct zc_vfs *v = e->v;
    struct early_unlink *u = malloc(sizeof(*u));
    if (!u)
        return -ENOMEM;
    *u = (struct early_unlink){.timer.run = early_timer, .e = e, .refs = 2};
    int r = zc_fetch_preserve(v->fetch, scopes, n, early_downloaded, u);
    if (r != 0)
        free(u);
    else if (!zc_worker_post(&v->dir_worker, &u->timer, zc_now_ns() + EDIT_GRACE_NS))
        early_unref(u);
    return r;
}
