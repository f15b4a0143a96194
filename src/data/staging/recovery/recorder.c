/* SPDX-License-Identifier: Apache-2.0 */
/* The recorder keeps the recovery record of each staged file in step with its state. */
#include "base/log.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <string.h>

static char *copy(const char *s)
{
    return s ? strdup(s) : NULL;
}

bool file_is_finished(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->writers || f->rename.old_path)
        return false;
    if (f->inherited) /* an upload that ends in quarantine has found another version */
        return f->record.finished && !(f->state == STAGED_QUARANTINED && f->failures.last_err);
    return f->state == STAGED_LIVE && file_has_error(f) && file_has_seal(f) &&
           f->seal.change == f->change.last && f->working.phase != PHASE_ABANDONED;
}

bool file_needs_record(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->content.size > 0 || file_is_confirmed(f))
        return true;
    /* A job that takes a lock beside a read-only data set has lost nothing. */
    if (stage_is_lock(f->path) && !file_replaces_data(f))
        return false;
    return f->inherited ? f->diagnosis.kind == DIAGNOSIS_FAILURE : file_is_finished(f);
}

/* Builds the recovery record for the file's current state. publishes: the next mount is to upload
 * the file. */
static struct stage_record file_state(const struct zc_staged *f, bool publishes)
{
    zc_assert_locked(&f->lock);
    const struct stage_upload *up = upload_unfinished(f);
    bool away = f->spans.nonresident > 0;
    /* A rename may replace a target that the mount has not seen, but its recovery after a crash
     * must not. So an unknown base version is recorded as "no file". */
    const char *base = f->rename.old_path ? "" : NULL;
    if (f->precondition.base.known)
        base = f->precondition.base.version;
    return (struct stage_record){
        .source = copy(f->identity),
        .credentials = copy(f->credentials),
        .path = copy(f->path),
        .set = f->set,
        .exclusive = f->precondition.kind == PRECONDITION_CREATE,
        .changes = f->precondition.kind == PRECONDITION_MODIFY,
        .safe = publishes,
        .bounded = publishes && f->record.bounded,
        .finished = !publishes && file_is_finished(f),
        .sealed = publishes ? f->seal.size : f->content.size,
        .ordered = order_is_renamed(f->order.state),
        .kept = f->overwrite.kept,
        .mark = copy(f->precondition.mark),
        .base = copy(base),
        .fingerprint = copy(f->precondition.fingerprint[0] ? f->precondition.fingerprint : NULL),
        .since_ns = f->order.dirty_ns,
        .upload = copy(up ? up->id : NULL),
        .upload_path = copy(up ? up->path : NULL),
        .away = away ? spans_text(&f->spans) : NULL,
        .span = away ? f->spans.size : 0,
        .version = copy(away ? f->remote.version : NULL),
        .version_size = away ? f->remote.attr.size : 0,
        .error = diagnosis_format(&f->diagnosis)};
}

/* Removes the recovery record from the disk. */
static void file_remove_record(struct zc_staged *f)
{
    zc_assert_locked(&f->record.lock);
    struct zc_stage *s = f->stage;
    stagedir_discard(s->dirfd, f->id, "rec"); /* recovery ignores a record without its data */
    if (!f->record.synced)
        return;
    f->record.synced = false;
    stage_run(s, &s->sync);
}

/* Makes a generation durable that was sealed without an fsync, as by a log's timer, and returns
 * true on success. */
static bool file_sync_seal(struct zc_staged *f, uint64_t change)
{
    zc_assert_locked(&f->record.lock);
    if (change > f->record.synced_change && f->content.fd >= 0 && fsync(f->content.fd) < 0)
        return false;
    f->record.synced_change = change;
    return true;
}

/* The next mount deletes a staging file without a record, so the journal of lost changes, which has
 * reserved space, stands in for a record that could not be written. */
static void file_note_missing_record(struct zc_staged *f, bool missing)
{
    zc_assert_locked(&f->record.lock);
    if (!missing && !f->record.missing_at)
        return;
    zc_autofree char *before = zc_steal_ptr(&f->record.missing_at);
    pthread_mutex_lock(&f->lock);
    if (missing && losses_note_file(f, NULL, ZC_LOSS_UNRECORDED))
        f->record.missing_at = strdup(f->path);
    if (before && !(f->record.missing_at && strcmp(before, f->record.missing_at) == 0))
        losses_end(&f->stage->losses, f->identity, before, ZC_LOSS_UNRECORDED);
    pthread_mutex_unlock(&f->lock);
    journal_flush(f->stage);
}

int file_record(struct zc_staged *f, bool sync)
{
    struct stage_record r = {0};
    int e = 0;
    pthread_mutex_lock(&f->record.lock);
    pthread_mutex_lock(&f->lock);
    bool had = f->record.exists, had_failed = f->record.failed;
    enum verdict verdict = file_is_unsent(f) ? file_verdict(f, EVENT_CRASH) : VERDICT_DISCARD;
    uint64_t sealed = f->seal.change;
    bool has = f->record.exists = verdict != VERDICT_DISCARD && file_needs_record(f);
    if (has)
        r = file_state(f, verdict == VERDICT_PUBLISH);
    f->record.safe |= r.safe;
    f->record.finished |= r.finished;
    pthread_mutex_unlock(&f->lock);
    if (has) {
        if (sync)
            f->record.synced_change = sealed;
        f->record.synced = sync || f->record.synced;
        r.synced = f->record.synced && (!(r.safe || r.finished) || file_sync_seal(f, sealed));
        e = r.source && r.path && r.mark && !r.credentials == !f->credentials &&
                    !r.version == !r.away
                ? stagedir_write_record(f->stage->dirfd, f->id, &r, f->record.synced)
                : -ENOMEM;
    } else if (had) {
        file_remove_record(f);
    }
    if (e < 0 && !had_failed)
        zc_warn("%s/%s.rec cannot be written: %s; a crash would lose what was written to %s",
                f->stage->dir, f->id, strerror(-e), r.path ? r.path : "a file");
    file_note_missing_record(f, e < 0 && !stagedir_has(f->stage->dirfd, f->id, "rec"));
    pthread_mutex_lock(&f->lock);
    f->record.failed = e < 0;
    f->record.safe = e < 0 ? f->record.safe : r.safe;
    f->record.finished &= e < 0 || r.finished;
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->record.lock);
    stage_record_free(&r);
    return e;
}

void record_update(struct zc_staged *f)
{
    (void)file_record(f, false); /* see record_is_due */
}

bool record_is_due(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->record.failed || (!f->record.exists && file_is_unsent(f) && file_needs_record(f));
}

int record_prepare_modification(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool bounds = (file_is_confirmed(f) || file_has_seal(f)) && !f->record.bounded;
    bool outdated = f->record.safe || f->record.finished;
    if (f->seal.promise != PROMISE_NONE && file_verdict(f, EVENT_CRASH) == VERDICT_PUBLISH)
        outdated = bounds;
    f->record.bounded |= bounds;
    pthread_mutex_unlock(&f->lock);
    int r = outdated ? file_record(f, false) : 0;
    if (r < 0 && bounds) {
        pthread_mutex_lock(&f->lock);
        f->record.bounded = false;
        pthread_mutex_unlock(&f->lock);
    }
    return r;
}

/* ------------------------------------------------------------------ events */

void record_mark_outdated(struct zc_staged *f)
{
    f->record.outdated = true;
}

void record_refresh(struct zc_staged *f)
{
    f->record.outdated |= f->record.exists;
}

bool record_take_outdated(struct zc_staged *f)
{
    bool outdated = f->record.outdated;
    f->record.outdated = false;
    return outdated;
}

void record_unbound(struct zc_staged *f)
{
    f->record.bounded = false;
}

void record_note_left_behind(struct zc_staged *f)
{
    f->record.written_ns = zc_wall_ns();
}

void record_note_fault_in(struct zc_staged *f)
{
    zc_assert_locked(&f->record.lock);
    /* A durable record may call the span resident only after another fsync of the data. */
    f->record.synced_change = 0;
}

void record_fork(struct zc_staged *f, struct zc_staged *p, bool reversed)
{
    zc_assert_locked(&f->record.lock);
    p->record.safe = f->record.exists;
    p->record.synced = f->record.synced;
    p->record.failed = f->record.failed;
    p->record.exists = f->record.exists || reversed;
    p->record.outdated = f->record.outdated || reversed;
    if (!reversed)
        f->record.exists = f->record.safe = f->record.synced = false;
    f->record.bounded = false;
}

void record_bound_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "record_bounded", f->record.bounded);
}
