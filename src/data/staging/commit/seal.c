/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sealing applies the publication policy (publication.h) to a staged file.
 *
 * A seal is a change number and a size. It copies nothing: the sealed generation is the start of
 * the staging file, and generation.c keeps those bytes unchanged until the store has them. Commits
 * upload only the sealed generation.
 */
#include "base/log.h"
#include "data/staging/commit/internal.h"

void seal_working_copy(struct zc_staged *f)
{
    f->seal.change = f->change.requested = f->change.last;
    f->seal.size = f->content.size;
    f->seal.sealed_ns = zc_now_ns();
    working_note_seal(f);
    f->seal.written_ns = f->working.phase == PHASE_UNTOUCHED ? 0 : f->time.written_ns;
}

void seal_set_promise(struct zc_staged *f, enum seal_promise promise)
{
    f->seal.promise = promise;
}

void seal_revoke(struct zc_staged *f)
{
    f->seal.change = f->change.wanted = f->change.requested = f->change.stored;
    f->commit.due_ns = 0;
    f->seal.promise = PROMISE_NONE;
}

/* Records a refused write as lost if its writer is done, and no fragment stays staged to show it: the file
 * is unchanged, an intact log, or empty. */
static void seal_note_loss(struct zc_staged *f, enum publication_event event, enum verdict verdict)
{
    bool continues = event == EVENT_SYNC || event == EVENT_TIMER;
    bool stays = verdict == VERDICT_QUARANTINE && f->content.size > 0;
    if (!working_lacks_write(f) || continues || stays || !f->source)
        return;
    /* A new temporary file vanishes, so its rename reports the loss, and no unlink could end the entry. */
    bool vanishes = verdict == VERDICT_QUARANTINE && !f->precondition.base.exists;
    if (!vanishes || !zc_staged_is_temporary(f->path))
        losses_note(f->stage, f->source, f->path, ZC_LOSS_WRITE);
}

enum verdict seal_decide(struct zc_staged *f, enum publication_event event)
{
    zc_assert_locked(&f->lock);
    if (f->state != STAGED_LIVE)
        return VERDICT_WAIT;
    enum verdict verdict = file_verdict(f, event);
    uint64_t requested = f->change.requested;
    seal_note_loss(f, event, verdict);
    if (verdict == VERDICT_PUBLISH)
        seal_working_copy(f);
    else if (verdict == VERDICT_WAIT && (event == EVENT_SYNC || event == EVENT_CLOSE))
        working_note_seal(f); /* the last seal already has this content */
    if (event == EVENT_TIMER) /* see commit_is_periodic */
        f->change.requested = requested;
    else if (f->seal.change == f->change.last)
        f->change.requested = f->change.last;
    if (verdict == VERDICT_QUARANTINE) {
        working_abandon(f);
        fragment_quarantine(f);
    }
    return verdict;
}

void fragment_quarantine(struct zc_staged *f)
{
    if (f->working.phase != PHASE_ABANDONED || !f->source || f->state != STAGED_LIVE ||
        file_has_seal(f))
        return;
    const char *why = "its writer was killed or has failed";
    const char *remedy = "";
    if (working_is_damaged(f))
        why = "a write to it failed";
    else if (atomic_load(&f->stage->draining))
        why = "the mount was stopped while the file was being written";
    else if (f->working.from_scratch && !f->log.conflict)
        remedy = ", and --publish-unfinished uploads all such files";
    diagnosis_set(&f->diagnosis, DIAGNOSIS_FRAGMENT, why);
    if (f->content.size > 0)
        zc_warn(
            "%s/%s is quarantined as incomplete: %s; 'zcache staged' can save or drop it (%s)%s",
            f->source->be->url, f->path, why, f->id, remedy);
    file_quarantine(f);
    commit_cancel_detached(f);
    if (!file_is_committing(f))
        upload_abandon(f);
}
