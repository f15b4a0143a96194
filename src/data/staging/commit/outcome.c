/* SPDX-License-Identifier: Apache-2.0 */
/* The outcomes of a commit: the effects of success and of each kind of failure on a staged file. */
#include "data/staging/commit/internal.h"

#include "backend/layers/layers.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define COMMIT_RETRY_NS (10 * ZC_NS_PER_S) /* each failure adds this to the delay of the retry */
#define COMMIT_RETRY_STEPS UINT64_C(3)

/* A script that has missed a rejection deletes its input or an old checkpoint within this time. */
#define REJECTION_UNKNOWN_NS (60 * ZC_NS_PER_S)
#define FULL_RETRY_NS (30 * ZC_NS_PER_S) /* the shortest pause between retries in a full store */
#define FULL_RETRY_REST 10 /* as a multiple of the upload's duration, which may fail at its end */

bool error_is_outage(int err)
{
    return zc_error_is_retryable(err) || err == -EIO;
}

void outcome_succeeded(struct zc_staged *f, uint64_t changes, const struct zc_attr *attr)
{
    commit_advance(f, ON_STORED);
    losses_note_upload(f);
    f->change.stored = changes;
    f->change.prior_offset = UINT64_MAX;
    f->remote.committed_ns = zc_now_ns();
    f->remote.uploaded_ns = zc_wall_ns();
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
           (f->precondition.kind == PRECONDITION_CREATE && !zc_list_empty(&f->commit.waiters));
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
        !file_has_seal(f) || file_is_uploading(f) || f->commit.pause ||
        order_waits(f->order.state) || atomic_load(&f->stage->draining))
        return false;
    /* Other machines delete files too, and some stores update their usage only periodically. */
    return f->failures.deletions != atomic_load(&f->source->deletions) ||
           zc_now_ns() >= f->failures.full_retry_ns;
}

int64_t outcome_rejection_known_ns(const struct zc_staged *f)
{
    const struct staged_rejection *rejection = &f->failures.rejection;
    return file_has_seal(f) && rejection->change == f->seal.change ? rejection->known_ns
                                                                   : INT64_MAX;
}

void outcome_share_rejection(struct zc_staged *f, int64_t known_ns)
{
    if (known_ns < outcome_rejection_known_ns(f))
        f->failures.rejection = (struct staged_rejection){f->seal.change, known_ns};
    if (!file_is_confirmed(f)) /* the next mount must not resume it without the rejected save */
        f->seal.promise = PROMISE_NONE;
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
    bool begun = file_is_committing(f),
         uploaded = begun && !commit_phase_reconciles(f->commit.phase);
    int64_t spent_ns = uploaded && f->commit.begun_ns ? zc_now_ns() - f->commit.begun_ns : 0;
    /* the store lost the upload, which had the only copy of some bytes */
    if (err == -ENOENT && upload_has_only_copy(f))
        err = -EIO;
    commit_advance(f, ON_FAILED);
    f->change.wanted = f->change.stored;
    f->change.failed = f->change.last;
    f->commit.restarts = 0;
    f->commit.err = err;
    if (f->commit.step == STEP_RUNNING)
        f->commit.step = STEP_REPEAT; /* to notify the waiters */
    upload_abandon(f);
    /* The retry of a superseded save is recalled, and ends with -ECANCELED even if it timed out. */
    if (zc_error_is_retryable(err) || (ours && file_has_error(f)))
        atomic_store(&f->source->uploads.outage_ns, zc_now_ns());
    if (ours || file_is_fragment(f))
        return;
    f->failures.count++;
    f->failures.last_err = err;
    f->failures.last_ns = zc_now_ns();
    if (!begun) /* or outcome_may_fit would repeat it at once */
        f->failures.deletions = atomic_load(&f->source->deletions);
    f->failures.full_retry_ns = zc_now_ns() + ZC_MAX(FULL_RETRY_NS, FULL_RETRY_REST * spent_ns);
    const char *cause = why && why[0] ? why : strerror(-err);
    diagnosis_set(&f->diagnosis, DIAGNOSIS_FAILURE, cause);
    /* Few applications repeat a failed close, and none repeats a successful one. */
    bool retries = file_has_seal(f) && error_is_outage(err);
    /* The next mount would not know that the writer has seen a refusal, and keep later saves behind it. */
    bool refused = outcome_rejection_known_ns(f) == 0 && !file_is_awaited(f);
    if (!file_is_confirmed(f))
        f->seal.promise = retries && !refused ? PROMISE_RETRY : PROMISE_NONE;
    position_note_failure(f);
    if (!zc_error_is_retryable(err))
        outcome_note_rejection(f, err);
    if (retries)
        f->commit.due_ns =
            zc_now_ns() + COMMIT_RETRY_NS * (int64_t)ZC_MIN(f->failures.count, COMMIT_RETRY_STEPS);
    if (err == -EEXIST && outcome_has_claimant(f)) /* a lost race for a name is normal */
        return;
    zc_stat_count(&f->stage->stats.failed, 1);
    zc_warn("%s/%s: not written: %s", f->source->be->url, f->path, cause);
    zc_warn("%s/%s: its bytes stay in %s/%s.data%s", f->source->be->url, f->path, f->stage->dir,
            f->id,
            upload_has_only_copy(f) ? " and, until the mount ends, in an unfinished upload" : "");
}

/* Handles a failed write precondition: the store keeps another writer's file, and applications see
 * that file. If an application waits for a rename or an exclusive create, it only gets the error. */
void outcome_conflict(struct zc_staged *f, int err, const char *why)
{
    bool exclusive = f->precondition.kind == PRECONDITION_CREATE;
    if (outcome_has_claimant(f)) {
        outcome_failed(f, err, why);
        return;
    }
    if (!exclusive && f->content.size == 0 && !f->commit.pause &&
        file_verdict(f, EVENT_CONFLICT) == VERDICT_DISCARD)
        commit_advance(
            f, ON_SKIPPED); /* commit_unname discards the file, which completes the waiters */
    else
        outcome_failed(f, err, why);
    file_quarantine(f);
}

/* Handles a save that another writer has overtaken since its caller was killed. A file that was
 * being renamed loses its old name too, as it would have on a local disk. */
void outcome_overtaken(struct zc_staged *f, const char *why)
{
    if (file_is_awaited(f)) { /* a later call has arrived since the check, and wins */
        commit_advance(f, ON_REPEAT);
        return;
    }
    outcome_failed(f, -ESTALE, why);
    file_quarantine(f);
}

/* ------------------------------------------------------------------ ends without an error */

/* Gives up an upload that was to change only the mode or mtime. The store has lost nothing, and the
 * mount keeps showing the attributes, so the file does not stay staged. */
void outcome_attributes_failed(struct zc_staged *f, int err, const char *why)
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
void outcome_skipped(struct zc_staged *f)
{
    commit_advance(f, ON_SKIPPED);
    f->change.stored = f->commit.change;
    if (!file_has_seal(f))
        f->seal.promise = PROMISE_NONE;
}

/* Ends a commit of unchanged bytes that the store has declined. The base version stays. */
void outcome_declined(struct zc_staged *f)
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
void outcome_log_conflict(struct zc_staged *f)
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
