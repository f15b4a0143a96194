/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Write preconditions decide which version in the store a commit may replace. The base version is
 * the one that the store had when the file was opened, or the result of the file's last commit.
 * Each upload names it, so that another writer's version is always detected. What happens then
 * depends on the kind:
 *
 *     REPLACE   If an application waits for the commit, the last close wins. A background
 *               commit replaces the version only if it is older than the last local write;
 *               otherwise the staged file is quarantined. See also orphan.c.
 *     MODIFY    The other version stays, and the staged file is quarantined (-ESTALE).
 *     CREATE    The other version stays (-EEXIST).
 *
 * The backend replaces the other version by itself if the request's overwrite_until_ns allows that
 * (backend/layers/confirm.c). So response.c sees a refusal only if the other version is to stay.
 *
 * A file that is recovered after a crash replaces only its base version, and so does the periodic
 * commit of an open log.
 *
 * If a response is lost, the backend finds out the outcome from the object's mark in stores that
 * keep marks (S3). For other stores see reconcile.c.
 */
#include "data/staging/commit/internal.h"

#include <string.h>

void precondition_set_base(struct zc_staged *f, const char *version)
{
    f->precondition.base.exists = version != NULL;
    f->precondition.base.known = !version || version[0];
    f->precondition.base.empty = false;
    strcpy(f->precondition.base.version, version ? version : "");
}

void precondition_init(struct zc_staged *f, const struct zc_staged_config *cfg)
{
    f->precondition.kind = cfg->exclusive ? PRECONDITION_CREATE : PRECONDITION_REPLACE;
    precondition_set_base(f, cfg->replaces);
    f->precondition.base.empty = cfg->replaces_empty;
    f->precondition.truncated = f->precondition.base.exists;
    zc_mark_new("", f->precondition.mark);
}

void zc_staged_set_modifying(struct zc_staged *f, bool appends)
{
    pthread_mutex_lock(&f->lock);
    /* A file stays staged for a moment after its close, which must not change the result. */
    bool stored = f->remote.closed_ns && !file_is_unsent(f) && f->precondition.base.version[0] &&
                  !f->rename.old_path;
    if (f->precondition.kind == PRECONDITION_REPLACE && (f->content.size == 0 ? appends : stored))
        f->precondition.kind = PRECONDITION_MODIFY;
    pthread_mutex_unlock(&f->lock);
}

void precondition_note_emptied(struct zc_staged *f)
{
    if (f->precondition.kind == PRECONDITION_MODIFY)
        f->precondition.kind = PRECONDITION_REPLACE;
    if (f->precondition.base.exists || f->overwrite.previous)
        f->precondition.truncated = true;
}

void precondition_waive(struct zc_staged *f)
{
    f->precondition.kind = PRECONDITION_REPLACE;
    f->precondition.base.known = false;
}

/* ------------------------------------------------------------------ several saves of one path */

void precondition_inherit(struct zc_staged *f, const struct staged_precondition *previous)
{
    f->precondition.base = previous->base;
    f->precondition.base.request_change = 0;
    strcpy(f->precondition.fingerprint, previous->fingerprint);
    /* A shared token lets the backend recognize both saves as the work of one writer. */
    zc_mark_new(previous->mark, f->precondition.mark);
}

void precondition_supersede(struct zc_staged *f, const struct staged_precondition *previous)
{
    precondition_inherit(f, previous);
    f->precondition.truncated = previous->base.exists;
}

void precondition_rebase(struct zc_staged *f, const struct stage_base *base)
{
    f->precondition.base = *base;
    f->precondition.base.request_change = 0;
    if (f->precondition.kind == PRECONDITION_CREATE && base->exists)
        f->precondition.kind = PRECONDITION_REPLACE; /* an earlier save has created the file */
}

/* ------------------------------------------------------------------ requests */

/* Returns true if the commit uploads bytes whose close has already returned. This includes the
 * upload under the old name that precedes a rename, because waiting for it does not make the bytes
 * any newer. */
static bool commit_is_background(const struct zc_staged *f)
{
    bool flushes = f->commit.pause == PAUSE_COMMITTING && !f->rename.old_path &&
                   (file_is_confirmed(f) || f->overwrite.previous);
    return flushes || zc_list_empty(&f->commit.waiters);
}

/* A deletion leaves no time to compare. But if it has removed this file's own upload, a local disk
 * would have lost the later writes too. Confirmed ones are uploaded anyway, except to a journal,
 * which would roll back a successor's transactions. */
bool precondition_continues_base(const struct zc_staged *f)
{
    if (!f->precondition.base.version[0] || f->rename.old_path)
        return false;
    return log_is_journal(f->path) ||
           (f->change.stored && !f->precondition.truncated && !file_is_confirmed(f));
}

void precondition_apply(const struct zc_staged *f, struct zc_req *req)
{
    if (f->precondition.kind == PRECONDITION_CREATE)
        req->version = "";
    else if (f->precondition.base.known)
        req->version = f->precondition.base.version;
    /* A recovered file, an open log, or a file without new bytes may replace only its base version,
     * whatever the timestamps say. */
    if (f->precondition.kind != PRECONDITION_REPLACE || commit_is_periodic(f) ||
        ((file_lacks_only_attributes(f) || !f->commit.written_ns) && !f->rename.old_path) ||
        (f->inherited && f->precondition.base.known && !f->rename.old_path))
        return;
    if (commit_is_background(f) && precondition_continues_base(f))
        return;
    req->overwrite_until_ns = commit_is_background(f) ? f->commit.written_ns : INT64_MAX;
    /* Expect no file, as most renames create a new name. After a refusal the backend checks. */
    if (!f->precondition.base.known)
        req->version = "";
}

/* ------------------------------------------------------------------ commits under a new name */

void precondition_rename_begin(struct zc_staged *f, char *take_path, const struct zc_staged_to *to)
{
    zc_assert_locked(&f->lock);
    f->rename.old_path = f->path;
    f->rename.old_kind = f->precondition.kind;
    f->rename.old_base = f->precondition.base;
    f->path = take_path;
    f->precondition.kind = to->exclusive ? PRECONDITION_CREATE : PRECONDITION_REPLACE;
    precondition_set_base(f, to->version);
    /* A file at the new path is unrelated to this one, so its attributes are not inherited. */
    f->precondition.base.exists = f->set.made = false;
    f->precondition.base.outcome = OUTCOME_KNOWN;
}

bool precondition_rename_end(struct zc_staged *f, int err)
{
    zc_assert_locked(&f->lock);
    char *was = zc_steal_ptr(&f->rename.old_path);
    if (!was)
        return false;
    if (err == 0) {
        f->precondition.kind =
            f->rename.old_kind == PRECONDITION_CREATE ? PRECONDITION_REPLACE : f->rename.old_kind;
        free(was);
        return false;
    }
    free(f->path);
    f->path = was;
    f->precondition.kind = f->rename.old_kind;
    f->precondition.base = f->rename.old_base;
    return true;
}
