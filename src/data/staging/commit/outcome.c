/* SPDX-License-Identifier: Apache-2.0 */
/* Response handling for commits: updates a staged file when one of its requests succeeds or
 * fails. */
#include "data/staging/commit/commit.h"

#include "backend/layers/layers.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define COMMIT_MAX_RESTARTS 20 /* restarts in a row after concurrent writes */

#define COMMIT_RETRY_NS (10 * ZC_NS_PER_S) /* each failure adds this to the delay of the retry */
#define COMMIT_RETRY_STEPS UINT64_C(3)

/* A script that has missed a rejection deletes its input or an old checkpoint within this time. */
#define REJECTION_UNKNOWN_NS (60 * ZC_NS_PER_S)
#define FULL_RETRY_NS (30 * ZC_NS_PER_S) /* the shortest pause between retries in a full store */
#define FULL_RETRY_REST 10 /* as a multiple of the upload's duration, which may fail at its end */

static bool error_is_outage(int err)
{
    return zc_error_is_retryable(err) || err == -EIO;
}

void outcome_restore(struct zc_staged *f)
{
    bool failed = file_has_error(f) && file_has_seal(f) && f->change.failed >= f->seal.change;
    bool retries = f->commit.due_ns || f->change.wanted > f->change.stored;
    if (f->state != STAGED_LIVE || !failed || !retries)
        return;
    if (!file_is_confirmed(f))
        f->seal.promise = PROMISE_RETRY;
    if (f->upload && f->upload->finish == FINISH_LOST)
        f->upload->finish = FINISH_UNRESOLVED;
}

void outcome_succeeded(struct zc_staged *f, uint64_t changes, const struct zc_attr *attr)
{
    commit_advance(f, ON_STORED);
    f->change.stored = changes;
    f->change.prior_offset = UINT64_MAX;
    f->remote.committed_ns = zc_now_ns();
    f->time.uploaded_ns = zc_wall_ns();
    f->time.named_ns = 0;
    f->change.wanted = ZC_MAX(f->change.wanted, changes);
    f->change.failed = f->commit.restarts = 0;
    f->transport.no_part_copy = f->transport.no_multipart = false;
    space_note_stored(f);
    f->precondition.base.outcome = OUTCOME_KNOWN;
    f->precondition.truncated = f->commit.detached && f->precondition.truncated;
    position_note_stored(f, changes);
    f->precondition.kind =
        f->precondition.kind == PRECONDITION_CREATE ? PRECONDITION_REPLACE : f->precondition.kind;
    if (!file_is_confirmed(f) || !file_has_seal(f))
        f->seal.promise = PROMISE_NONE;
    file_set_attr(f, attr);
    history_note_upload(f);
    precondition_set_base(f, f->remote.version);
    f->precondition.fingerprint[0] = '\0';
    f->precondition.base.empty = attr->size == 0;
    log_set_conflict(f, false);
    if (!file_is_fragment(f))
        diagnosis_clear(&f->diagnosis);
    zc_stat_count(&f->stage->stats.commits, 1);
    zc_stat_count(&f->stage->stats.commit_bytes, attr->size);
}

void outcome_upload_stored(struct zc_staged *f, uint64_t size)
{
    for (uint32_t i = 0; i < f->spans.n && i < size / f->spans.size; i++) {
        if (f->spans.at[i].where == SPAN_UPLOAD)
            spans_move(&f->spans, i, SPAN_STORE);
    }
}

/* Returns true if an application waits for a rename or an exclusive create of the file. */
static bool outcome_has_claimant(const struct zc_staged *f)
{
    return f->rename.old_path ||
           (f->precondition.kind == PRECONDITION_CREATE && !zc_list_empty(&f->waiters));
}

bool outcome_is_rejection(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    int err = f->failures.last_err;
    return file_has_error(f) && err && !error_is_outage(err) && !file_found_store_full(f);
}

bool outcome_may_fit(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (!file_has_error(f) || !file_found_store_full(f) || f->state != STAGED_LIVE || !f->source ||
        !file_has_seal(f) || file_is_uploading(f) || f->pause || order_waits(f->order.state) ||
        atomic_load(&f->stage->draining))
        return false;
    /* Other machines delete files too, and some stores update their usage only periodically. */
    return f->failures.deletions != atomic_load(&f->source->deletions) ||
           zc_now_ns() >= f->failures.full_retry_ns;
}

/* Notes a failure that is no timeout. -EIO may be an unknown rejection or an outage, so only its
 * duration counts. */
static void outcome_note_rejection(struct zc_staged *f, int err)
{
    struct staged_rejection *rejection = &f->failures.rejection;
    if (rejection->change != f->seal.change)
        *rejection = (struct staged_rejection){f->seal.change, zc_now_ns() + REJECTION_UNKNOWN_NS};
    if (!error_is_outage(err) && !f->failures.unchecked && file_is_awaited(f))
        rejection->known_ns = 0;
}

void outcome_failed(struct zc_staged *f, int err, const char *why)
{
    zc_assert_locked(&f->lock);
    bool ours = err == -ECANCELED && (file_is_discarded(f) || atomic_load(&f->stage->stopping));
    bool uploaded = file_is_committing(f) && !commit_phase_reconciles(f->commit.phase);
    int64_t spent_ns = uploaded && f->commit.begun_ns ? zc_now_ns() - f->commit.begun_ns : 0;
    /* the store lost the upload, which had the only copy of some bytes */
    if (err == -ENOENT && upload_has_only_copy(f))
        err = -EIO;
    commit_advance(f, ON_FAILED);
    f->change.wanted = f->change.stored;
    f->change.failed = f->change.last;
    f->commit.restarts = 0;
    f->commit.err = err;
    if (f->step == STEP_RUNNING)
        f->step = STEP_REPEAT; /* to notify the waiters */
    upload_abandon(f);
    /* The retry of a superseded save is recalled, and ends with -ECANCELED even if it timed out. */
    if (zc_error_is_retryable(err) || (ours && file_has_error(f)))
        atomic_store(&f->source->uploads.outage_ns, zc_now_ns());
    if (ours || file_is_fragment(f))
        return;
    f->failures.count++;
    f->failures.last_err = err;
    f->failures.last_ns = zc_now_ns();
    f->failures.full_retry_ns = zc_now_ns() + ZC_MAX(FULL_RETRY_NS, FULL_RETRY_REST * spent_ns);
    const char *cause = why && why[0] ? why : strerror(-err);
    diagnosis_set(&f->diagnosis, DIAGNOSIS_FAILURE, cause);
    /* Few applications repeat a failed close, and none repeats a successful one. */
    bool retries = file_has_seal(f) && error_is_outage(err);
    if (!file_is_confirmed(f))
        f->seal.promise = retries ? PROMISE_RETRY : PROMISE_NONE;
    if (!zc_error_is_retryable(err))
        outcome_note_rejection(f, err);
    if (retries)
        f->commit.due_ns =
            zc_now_ns() + COMMIT_RETRY_NS * (int64_t)ZC_MIN(f->failures.count, COMMIT_RETRY_STEPS);
    if (err == -EEXIST && outcome_has_claimant(f)) /* a lost race for a name is normal */
        return;
    zc_stat_count(&f->stage->stats.failed, 1);
    zc_warn("%s/%s: not written: %s; its bytes stay in %s/%s.data%s", f->source->be->url, f->path,
            cause, f->stage->dir, f->id,
            upload_has_only_copy(f) ? " and, until the mount ends, in an unfinished upload" : "");
}

/* Returns true if a failed request should be repeated, because the file was modified while the
 * request read it. An upload that the store has expired, as some do after a week, is also restarted
 * once. With shared parts, each rival that stores the file first causes a restart. */
static bool outcome_restarts(struct zc_staged *f, const struct stage_request *r, int err)
{
    bool outrun = f->source->be->traits.shared_parts && !upload_has_only_copy(f);
    bool gone = err == -ENOENT && r->up && (f->commit.restarts == 0 || outrun);
    /* Sealed bytes change only through a shared mapping of an adopted file. */
    bool unsealed =
        f->content.passthrough ||
        (r->req.op == ZC_OP_PART && (!file_is_committing(f) || r->changes < f->commit.change));
    bool changed = unsealed && (err == -EAGAIN || err == -ECANCELED) &&
                   (f->content.truncating || f->change.last != r->changes);
    return (gone || changed) && !file_is_discarded(f) && !atomic_load(&f->stage->stopping) &&
           f->commit.restarts++ < COMMIT_MAX_RESTARTS;
}

/* Returns true if a failed write precondition may be the late effect of an upload of ours. The
 * commit then starts again with a reconciliation. */
static bool outcome_reconciles_again(struct zc_staged *f, const struct stage_request *r)
{
    if (r->prior != OUTCOME_UNSETTLED || f->commit.restarts++ >= COMMIT_MAX_RESTARTS)
        return false;
    f->precondition.base.outcome = OUTCOME_UNKNOWN;
    return true;
}

static void outcome_part(struct zc_staged *f, struct stage_request *r, int err)
{
    struct upload_part *p = &r->up->parts[r->req.part];
    p->in_flight = false;
    if (err == 0) {
        free(p->text);
        p->text = strdup(r->req.result.text);
        p->len = r->req.len;
        p->sent = r->changes;
        if (p->text)
            return;
        err = -ENOMEM;
    }
    if (r->up != f->upload)
        return;
    if (r->req.source && err != -ENOENT && err != -ECANCELED) {
        f->transport.no_part_copy =
            true; /* upload the bytes instead of copying them in the store */
        return;
    }
    if (outcome_restarts(f, r, err)) {
        if (err == -ENOENT) { /* restart the commit with a new upload */
            if (file_is_committing(f))
                commit_advance(f, ON_REPEAT);
            upload_abandon(f);
        }
        return;
    }
    if (file_is_committing(f)) {
        outcome_failed(f, err, r->req.err.text);
        return;
    }
    /* An early part failed. Pause early uploads; the commit reports the error if it persists. */
    f->transport.early_parts_ns = zc_now_ns() + STAGE_RETRY_NS;
    upload_abandon(f);
}

static void outcome_begin(struct zc_staged *f, struct stage_request *r, int err)
{
    struct stage_upload *up = r->up;
    if (err == 0)
        up->id = strdup(r->req.result.text);
    if (up->id || up != f->upload)
        return;
    if (err == -ENOTSUP) { /* no part was uploaded yet, so a single PUT can still send the file */
        f->transport.no_multipart = true;
        if (f->commit.phase == COMMIT_SENDING_PARTS)
            commit_advance(f, ON_REPEAT);
    }
    if (f->commit.phase == COMMIT_SENDING_PARTS)
        outcome_failed(f, err ? err : -ENOMEM, r->req.err.text);
    f->transport.early_parts_ns = zc_now_ns() + STAGE_RETRY_NS;
    upload_abandon(f);
}

/* Handles a failed write precondition: the store keeps another writer's file, and applications see
 * that file. If an application waits for a rename or an exclusive create, it only gets the error. */
static void outcome_conflict(struct zc_staged *f, int err, const char *why)
{
    bool exclusive = f->precondition.kind == PRECONDITION_CREATE;
    if (outcome_has_claimant(f)) {
        outcome_failed(f, err, why);
        return;
    }
    if (!exclusive && f->content.size == 0 && !f->pause &&
        file_verdict(f, EVENT_CONFLICT) == VERDICT_DISCARD)
        commit_advance(f, ON_SKIPPED); /* commit_unname discards the empty file */
    else
        outcome_failed(f, err, why);
    file_quarantine(f);
}

/* Handles a save that another writer has superseded since its caller was killed. A file that was
 * being renamed loses its old name too, as it would have on a local disk. */
static void outcome_superseded(struct zc_staged *f, const char *why)
{
    if (file_is_awaited(f)) { /* a later call has arrived since the check, and wins */
        commit_advance(f, ON_REPEAT);
        return;
    }
    outcome_failed(f, -ESTALE, why);
    file_quarantine(f);
}

/* ------------------------------------------------------------------ dispatching responses */

/* Gives up an upload that was to change only the mode or mtime. The store has lost nothing, and the
 * mount keeps showing the attributes, so the file does not stay staged. */
static void outcome_attributes_failed(struct zc_staged *f, int err, const char *why)
{
    commit_advance(f, ON_SKIPPED);
    f->commit.restarts = 0;
    f->change.stored = f->change.wanted = f->change.last;
    f->seal.promise = PROMISE_NONE;
    f->remote.attr.mtime_ns = f->time.mtime_ns;
    zc_warn("%s/%s: its mode and time were not stored, and hold only on this mount: %s",
            f->source->be->url, f->path, why[0] ? why : strerror(-err));
}

/* Ends the commit of a generation that has no new bytes, as if the store had taken it. */
static void outcome_skipped(struct zc_staged *f)
{
    commit_advance(f, ON_SKIPPED);
    f->change.stored = f->commit.change;
    if (!file_has_seal(f))
        f->seal.promise = PROMISE_NONE;
}

/* Ends a commit of unchanged bytes that the store has declined. The base version stays. */
static void outcome_declined(struct zc_staged *f)
{
    struct zc_attr attr = f->remote.attr;
    if (!attr.version)
        attr.mode = attr.uid = attr.gid = ZC_ID_UNSET;
    attr.version = f->precondition.base.version;
    attr.mtime_ns = f->time.mtime_ns;
    outcome_skipped(f);
    file_set_attr(f, &attr);
}

/* Gives up the periodic commits of a log whose path another writer has taken. The file stays
 * staged, and its close decides which version wins, as for any other file. */
static void outcome_log_conflict(struct zc_staged *f)
{
    commit_advance(f, ON_SKIPPED);
    f->commit.restarts = 0;
    f->change.wanted = ZC_MAX(f->change.stored, f->change.requested);
    if (commit_is_periodic(f))
        seal_revoke(f);
    log_set_conflict(f, true);
    zc_warn("%s/%s: another client has written this file, so this mount uploads it only at fsync "
            "or close; give each machine its own log",
            f->source->be->url, f->path);
}

static void outcome_committed(struct zc_staged *f, struct stage_request *r, int err)
{
    bool conflict = err == -ESTALE || err == -EEXIST || err == -EOWNERDEAD;
    if (err == 0)
        outcome_succeeded(f, r->changes, &r->req.result.attr);
    else if (outcome_restarts(f, r, err) || (conflict && outcome_reconciles_again(f, r)))
        commit_advance(f, ON_REPEAT);
    else if (err == -EOWNERDEAD)
        outcome_superseded(f, r->req.err.text);
    else if (err == -ENOTSUP && r->req.same_bytes)
        outcome_declined(f);
    else if (file_lacks_only_attributes(f) && !f->rename.old_path)
        outcome_attributes_failed(f, err, r->req.err.text);
    else if (conflict && !f->commit.written_ns && f->working.phase != PHASE_UNTOUCHED &&
             f->precondition.kind == PRECONDITION_REPLACE && !f->rename.old_path)
        outcome_skipped(f); /* the file was written since its creation, so its next seal decides */
    else if (conflict && r->periodic && !f->overwrite.superseded &&
             f->precondition.kind == PRECONDITION_REPLACE)
        outcome_log_conflict(f);
    else if (conflict)
        outcome_conflict(f, f->precondition.kind == PRECONDITION_CREATE ? err : -ESTALE,
                         r->req.err.text);
    else
        outcome_failed(f, err, r->req.err.text);
}

void outcome_take(struct zc_staged *f, struct stage_request *r, int err)
{
    struct stage_upload *up = r->up;
    if (up)
        up->in_flight--;
    if (err == 0 && r->req.op != ZC_OP_BEGIN && r->req.op != ZC_OP_ABORT) {
        atomic_store(&f->source->uploads.progress_ns, zc_now_ns());
        f->transport.parts_err = 0;
    } else if (err < 0 && err != -ENOTSUP && err != -ECANCELED && up && up == f->upload) {
        f->transport.parts_err = err;
    }
    bool replaces = r->req.op == ZC_OP_PUT || r->req.op == ZC_OP_FINISH;
    bool refused = err == -EEXIST || err == -ESTALE; /* the write precondition failed */
    if (err < 0 && r->req.lost && (r->req.op == ZC_OP_APPEND || (replaces && !refused))) {
        f->precondition.base.outcome = OUTCOME_UNKNOWN;
        f->precondition.base.request_change = r->changes;
    }
    switch (r->req.op) {
    case ZC_OP_BEGIN:
        outcome_begin(f, r, err);
        break;
    case ZC_OP_PART:
        outcome_part(f, r, err);
        break;
    case ZC_OP_ABORT: /* uploads_abort frees the upload once it has no ID */
        free(zc_steal_ptr(&up->id));
        break;
    case ZC_OP_APPEND:
        /* The store's file is in an unknown or unexpected state, so upload the whole file
         * instead. */
        if ((err == -ESTALE || err == -ECANCELED) && !file_is_append_only(f)) {
            commit_advance(f, ON_REPEAT);
            f->change.prior_offset = 0;
            break;
        }
        outcome_committed(f, r, err);
        break;
    case ZC_OP_FINISH:
        if (r->req.lost || up->finish != FINISH_NOT_LOST)
            up->finish = error_is_outage(err) ? FINISH_UNRESOLVED : FINISH_LOST;
        if (err == 0) { /* the upload is complete, and needs no ABORT */
            free(zc_steal_ptr(&up->id));
            outcome_upload_stored(f, UINT64_MAX);
        }
        if (up == f->upload)
            upload_abandon(f);
        outcome_committed(f, r, err);
        break;
    default:
        outcome_committed(f, r, err);
    }
}
