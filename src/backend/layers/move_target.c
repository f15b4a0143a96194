/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Exclusive creation of a directory name in a store that has only keys (S3).
 *
 * mkdir creates the directory marker, "DIR/", on the condition that it does not exist.
 *
 * The marker alone cannot protect a rename, because a rename may replace an empty directory and all
 * markers have the same ETag. A rename therefore claims its target in three steps:
 *
 *     1. Create the lock object "DIR/.zcache-rename", on the condition that it does not exist.
 *     2. List the target. It must contain nothing but the lock and a marker.
 *     3. Write the marker, with the rename's mark as metadata.
 *
 * The lock is removed once all keys are copied; from then on the copies make step 2 fail for other
 * renames. The marker stays, so that a later mkdir fails. Its mark also proves after a crash that
 * the keys below the target belong to this rename, and not to another machine's directory.
 *
 * Some stores drop the metadata of markers (SeaweedFS). There the mark is written to the lock object
 * instead, which then stays until the old keys are removed.
 *
 * Other mounts do not read a directory that has a lock (rename_wait.c). If the store refuses to delete
 * the lock of a complete directory, the rename therefore gives it content, which releases it.
 */
#include "backend/layers/move.h"

#include "base/log.h"
#include "base/text.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#define TARGET_RELEASED_TEXT "The rename to this directory is complete. Delete this file.\n"

int move_target_init(struct move *m, const char *dir)
{
    m->target.marker_path = zc_text_format("%s/", dir);
    m->target.lock_path = zc_text_format("%s/%s", dir, ZC_RENAME_LOCK);
    return m->target.marker_path && m->target.lock_path ? 0 : -ENOMEM;
}

void move_target_free(struct move *m)
{
    free(zc_steal_ptr(&m->target.marker_path));
    free(zc_steal_ptr(&m->target.lock_path));
}

/* A request that creates an empty object, unless the key exists. */
static struct zc_req create_request(const char *path)
{
    return (struct zc_req){.op = ZC_OP_PUT, .path = path, .version = "", .fd = -1};
}

/* ---- mkdir ---- */

static void mkdir_done(void *arg, struct zc_req *req, int err)
{
    move_target_free(arg);
    move_end(arg, err);
}

void move_mkdir(struct move *m)
{
    if (move_target_init(m, m->base.in.path) < 0) {
        mkdir_done(m, NULL, -ENOMEM);
        return;
    }
    const struct zc_req req = create_request(m->target.marker_path);
    move_submit(m, &req, mkdir_done, m);
}

/* ---- claiming the target of a rename ---- */

static void claim_listed(void *arg, struct zc_req *req, int err);

static void claim_list(struct move *m)
{
    const struct zc_req list = {.op = ZC_OP_KEYS, .path = m->base.in.to, .max = 3};
    move_submit(m, &list, claim_listed, m);
}

static bool has_own_mark(const struct move *m, const struct zc_req *look, int err)
{
    return err == 0 && look->result.mark && strcmp(look->result.mark, m->base.in.mark) == 0;
}

static void claim_lock_marked(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    m->target.lock_confirmed = false; /* its version may have changed, so remove it by its mark */
    m->target.claimed = m->target.lock_is_proof = err == 0;
    m->target.done(m, err);
}

static void claim_marker_looked(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    struct zc_req put = create_request(m->target.lock_path);
    if (has_own_mark(m, req, err) && !m->target.replaces_marker) {
        m->target.claimed = true;
        m->target.done(m, 0);
        return;
    }
    put.version = m->target.lock_version[0] ? m->target.lock_version : NULL;
    strcpy(put.mark, m->base.in.mark);
    move_submit(m, &put, claim_lock_marked, m);
}

/* A refused precondition means either that a mkdir has just created the marker, or that the store
 * has real directories (SeaweedFS) and the lock object has created this one. A new listing shows
 * which. */
static void claim_marker_written(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = m->target.marker_path};
    if (err == 0) {
        move_submit(m, &look, claim_marker_looked, m);
        return;
    }
    if (!req->lost)
        m->target.created_marker = false;
    if (err == -EEXIST && !m->target.marker_refused) {
        m->target.marker_refused = true;
        claim_list(m);
        return;
    }
    m->target.done(m, err);
}

static void claim_listed(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    const struct zc_req *in = &m->base.in;
    bool has_marker = false;
    for (size_t i = 0; err == 0 && i < req->result.n; i++) {
        const char *name = req->result.keys[i].name;
        if (!name[0])
            has_marker = true;
        else if (strcmp(name, ZC_RENAME_LOCK) != 0)
            err = -EEXIST;
    }
    if (err == 0 && has_marker && in->no_replace)
        err = -EEXIST;
    if (err < 0) {
        m->target.done(m, err);
        return;
    }
    struct zc_req put = create_request(m->target.marker_path);
    if (has_marker || m->target.marker_refused)
        put.version = NULL;
    strcpy(put.mark, in->mark);
    m->target.created_marker = !has_marker;
    move_submit(m, &put, claim_marker_written, m);
}

static void claim_locked(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    m->target.locked = err == 0 || req->lost;
    if (err == -EEXIST)
        move_report_lock(m, m->target.lock_path);
    if (err < 0) {
        m->target.done(m, err);
        return;
    }
    strcpy(m->target.lock_version, req->result.text ? req->result.text : "");
    m->target.lock_confirmed = true;
    claim_list(m);
}

void move_target_claim(struct move *m, move_step_fn *done)
{
    struct zc_req put = create_request(m->target.lock_path);
    move_lock_mark(m, put.mark);
    m->target.done = done;
    move_submit(m, &put, claim_locked, m);
}

static void verify_lock_looked(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    m->target.claimed = m->target.lock_is_proof = has_own_mark(m, req, err);
    m->target.done(m, err == -ENOENT ? 0 : err);
}

static void verify_marker_looked(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = m->target.lock_path};
    m->target.claimed = has_own_mark(m, req, err);
    if (m->target.claimed || (err < 0 && err != -ENOENT))
        m->target.done(m, err);
    else
        move_submit(m, &look, verify_lock_looked, m);
}

void move_target_verify(struct move *m, move_step_fn *done)
{
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = m->target.marker_path};
    m->target.done = done;
    m->target.locked = true; /* the crashed daemon may have left its lock */
    move_submit(m, &look, verify_marker_looked, m);
}

/* ---- releasing it ---- */

static void unlock_overwritten(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    close(m->target.text_fd);
    m->target.done(m, err == -ECANCELED ? err : 0);
}

/* Releases a lock that cannot be deleted, by giving it content. */
static void unlock_overwrite(struct move *m)
{
    struct move_target *t = &m->target;
    zc_autoclose int fd = memfd_create("lock", MFD_CLOEXEC);
    struct zc_req put = {.op = ZC_OP_PUT,
                         .path = t->lock_path,
                         .version =
                             t->lock_confirmed && t->lock_version[0] ? t->lock_version : NULL,
                         .fd = fd,
                         .len = strlen(TARGET_RELEASED_TEXT),
                         .stall_ns = ZC_RENAME_RENEW_NS};
    if (fd < 0 || write(fd, TARGET_RELEASED_TEXT, put.len) != (ssize_t)put.len) {
        t->done(m, 0);
        return;
    }
    t->text_fd = zc_steal_fd(&fd);
    move_lock_mark(m, put.mark);
    move_submit_aside(m, &put, unlock_overwritten, m);
}

static void unlock_done(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    struct zc_old_names *old_names = m->base.in.old_names;
    if (err == 0 || err == -ECANCELED || err == -ESTALE) {
        m->target.done(m, err == -ECANCELED ? err : 0);
        return;
    }
    zc_warn("%s/%s: cannot remove the lock object of a directory rename: %s; delete it",
            m->base.layer->be.url, m->target.lock_path, strerror(-err));
    if (!m->target.claimed || m->failed) {
        m->target.done(m, 0);
        return;
    }
    /* To applications, the lock is one more file that should not be there. */
    if (old_names)
        old_names->fn(old_names, m->target.lock_path, "");
    unlock_overwrite(m);
}

static void unlock_send(struct move *m, int err)
{
    struct move_target *t = &m->target;
    struct zc_req req = {.op = ZC_OP_REMOVE, .path = t->lock_path};
    bool locked = t->locked && !m->renewal.lost;
    t->locked = false;
    if (!locked) {
        t->done(m, 0);
        return;
    }
    if (!t->lock_confirmed) /* another rename may own the lock: compare the mark first */
        memcpy(req.mark, m->base.in.mark, ZC_MARK_TOKEN);
    else if (t->lock_version[0])
        req.version = t->lock_version;
    move_submit(m, &req, unlock_done, m);
}

void move_target_unlock(struct move *m, move_step_fn *done)
{
    m->target.done = done;
    move_renewal_stop(m, unlock_send, 0);
}

static void undo_marker_removed(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    move_target_unlock(m, m->target.done);
}

void move_target_undo(struct move *m, move_step_fn *done)
{
    /* The marker goes first. Once the lock is gone, it may belong to the next rename. */
    const struct zc_req req = {.op = ZC_OP_REMOVE, .path = m->target.marker_path};
    m->target.done = done;
    if (m->target.created_marker && !m->renewal.lost)
        move_submit(m, &req, undo_marker_removed, m);
    else
        move_target_unlock(m, done);
}
