/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The step of a staged file drives its commit through the phases of machine.h.
 *
 * Every event (a write, a response, a new waiter) is noted in the staged file's struct. commit_step
 * then examines the whole state and does the work that is due. Only one thread at a time does this
 * for a file; a second thread makes the first one repeat the step. So the order of events does not
 * matter, and a backend that completes a request during its submission causes no recursion.
 */
#include "data/staging/commit/internal.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ responses */

static void commit_submit(struct zc_staged *f, const struct todo *todo)
{
    for (struct stage_request *r = todo->first, *next; r; r = next) {
        next = r->next;
        zc_backend_submit(f->source->be, &r->req);
    }
}

/* Schedules a pass of order.c if a file is waiting, because an upload may have ended. */
static void commit_notify_order(struct zc_stage *s)
{
    if (atomic_load(&s->order.waiting))
        zc_worker_post(&s->worker, &s->order.job, atomic_load(&s->order.next_ns));
}

static void commit_done(struct zc_req *req, int err)
{
    struct stage_request *r = zc_container_of(req, struct stage_request, req);
    struct zc_staged *f = r->f;
    struct zc_stage *s = f->stage;
    struct zc_stage_source *src = f->source;
    struct todo todo = {.done = commit_done, .end = &todo.first};
    if (req->op == ZC_OP_BEGIN && err == 0 && req->result.part_unit)
        commit_align_parts(f, r->up, req->result.part_unit);
    pthread_mutex_lock(&f->lock);
    zc_list_del(&r->link);
    if (req->op == ZC_OP_STAT)
        reconcile_found(f, r, err, &todo);
    else if (req->op == ZC_OP_GET)
        reconcile_compared(f, r, err);
    else
        response_take(f, r, err);
    /* After a failed ABORT the record keeps the upload ID, so that the next mount can abort it. */
    if (req->op != ZC_OP_PART && (req->op != ZC_OP_ABORT || err == 0))
        record_mark_outdated(f);
    pthread_mutex_unlock(&f->lock);
    commit_submit(f, &todo);
    commit_step(f);
    commit_notify_order(s);
    file_return(r->detached);
    free(r->text);
    free(r);
    zc_staged_unref(f);
    pthread_mutex_lock(&s->lock);
    atomic_fetch_sub(&s->requests, 1);
    atomic_fetch_sub(&src->requests, 1);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

/* ------------------------------------------------------------------ the next step */

/* Withdraws all requests and completes all waiters of a file that was discarded, or at shutdown. */
static void commit_stop(struct zc_staged *f, struct todo *todo)
{
    bool discarded = file_is_discarded(f);
    f->commit.due_ns = 0;
    upload_drop(f);
    requests_drop(f, NULL);
    waiters_complete(f, &f->commit.waiters, todo, UINT64_MAX, discarded ? 0 : -ESHUTDOWN);
    /* No single response ends a commit that is sending parts. */
    if (file_is_committing(f) && zc_list_empty(&f->transport.requests))
        commit_advance(f, ON_CANCELLED);
    if (!file_is_committing(f))
        waiters_complete(f, &f->commit.pausers, todo, UINT64_MAX, discarded ? -ESTALE : -ESHUTDOWN);
}

/* Refuses a requested commit if the file's source is being removed. */
static void commit_refuse_if_leaving(struct zc_staged *f)
{
    if (!file_is_leaving(f) || file_is_committing(f) || f->change.wanted <= f->change.stored)
        return;
    f->change.wanted = f->change.stored;
    f->commit.err = -ENXIO;
}

/* Adjusts the commit and its upload to the file's changes since the last step. */
static void commit_revise(struct zc_staged *f)
{
    if (f->commit.fault_in_err == -ENOSPC && file_is_committing(f)) {
        f->transport.no_part_copy = false; /* the copy may have failed because of an outage */
        outcome_failed(f, -EIO,
                       "the store did not copy its unchanged parts, which do not fit in the cache");
    } else if (f->commit.fault_in_err < 0 && file_is_committing(f)) {
        outcome_failed(f, f->commit.fault_in_err,
                       "the version that it changes cannot be read any more");
    }
    f->commit.fault_in_err = 0;
    if (f->upload && !file_is_committing(f) && !upload_is_even(f->upload, f->content.size))
        upload_abandon(f);              /* the next upload gets larger parts */
    if (atomic_load(&f->stage->frozen)) /* the handover state cannot express it */
        commit_cancel_detached(f);
}

/* Lets go of the earlier generations that the file does not need any more. */
static void commit_release_previous(struct zc_staged *f, struct todo *todo)
{
    if (f->commit.detached && !file_is_committing(f)) {
        todo->released = zc_steal_ptr(&f->commit.detached);
        upload_drop(f); /* its parts are those of the detached generation */
    }
    todo->obsolete = overwrite_take_obsolete(f);
}

/* Returns true if the order of uploads lets a commit begin. The vfs waits for earlier saves before
 * it pauses a file, since it may pause those too. A comparison only reads, and writers wait for it. */
static bool commit_is_in_order(const struct zc_staged *f)
{
    bool waits = order_waits(f->order.state) || order_holds_retry(f);
    return !waits || f->commit.pause || file_awaits_comparison(f);
}

static void commit_decide(struct zc_staged *f, struct todo *todo)
{
    fragment_quarantine(f);
    overwrite_update_idle(f);
    todo->unname = f->commit.unname && !f->commit.pause;
    f->commit.unname = f->commit.unname && !todo->unname;
    commit_refuse_if_leaving(f);
    if (file_is_discarded(f) || atomic_load(&f->stage->stopping)) {
        commit_stop(f, todo);
        commit_release_previous(f, todo);
        uploads_abort(f, todo);
        return;
    }
    commit_revise(f);
    commit_release_previous(f, todo);
    waiters_complete(f, &f->commit.waiters, todo, f->change.stored, 0);
    if (f->commit.err)
        waiters_complete(f, &f->commit.waiters, todo, UINT64_MAX, f->commit.err);
    f->commit.err = 0;
    pausers_grant(f, todo);
    pausers_expire(f, todo);
    if (atomic_load(&f->stage->frozen))
        return;
    bool may = f->state == STAGED_LIVE && !file_is_committing(f) && f->commit.pause != PAUSE_IDLE &&
               !f->content.truncating;
    /* Checked twice, because the turn can show that another save has made the comparison. */
    if (may && f->change.wanted > f->change.stored && commit_is_in_order(f) && turn_take(f) &&
        commit_is_in_order(f))
        commit_begin(f, todo);
    if (!zc_list_empty(&f->commit.waiters))
        requests_promote(f);
    commit_send(f, todo);
    uploads_abort(f, todo);
    todo->promote = promote_claim(f);
}

static bool commit_is_kept_in_quarantine(struct zc_staged *save)
{
    pthread_mutex_lock(&save->lock);
    bool quarantined = save->overwrite.kept && save->state == STAGED_QUARANTINED;
    pthread_mutex_unlock(&save->lock);
    return quarantined;
}

/* Removes the file's name from the mount, which then shows the previous save or the store's
 * file. */
static void commit_unname(struct zc_staged *f)
{
    struct zc_staged *previous = overwrite_detach_previous(f);
    pthread_mutex_lock(&f->lock);
    struct zc_stage_source *src = f->source;
    /* A removed source leaves its saves behind, among them empty markers such as _SUCCESS. */
    bool resumes = file_is_leaving(f) && f->state == STAGED_LIVE && file_needs_record(f);
    bool empty = (f->content.size == 0 && !resumes) || !file_is_unsent(f);
    bool sealed = file_has_seal(f);
    bool fragment = !empty && fragment_is_current(f);
    overwrite_note_unnamed(f);
    pthread_mutex_unlock(&f->lock);
    if (fragment) /* before its directory can be removed */
        fragments_watch(f);
    /* One conflict hits all kept saves of a path. Only the newest stays in quarantine, or an operator
     * who retries each could replace it with an older one. */
    if (previous && sealed && commit_is_kept_in_quarantine(previous))
        overwrite_discard(zc_steal_ptr(&previous));
    if (src)
        src->unnamed(src, f, previous);
    if (previous)
        zc_staged_unref(previous);
    if (empty)
        zc_staged_discard(f);
    else
        record_update(f);
}

static void commit_do(struct zc_staged *f, struct todo *todo)
{
    journal_flush(f->stage); /* lost changes that have begun or ended under the file's lock */
    overwrite_discard(todo->obsolete);
    file_return(todo->released);
    if (todo->record)
        record_update(f);
    if (todo->unname)
        commit_unname(f);
    commit_submit(f, todo);
    waiters_notify(&todo->completed);
    if (todo->fault_in) {
        zc_staged_ref(f);
        stage_run(f->stage, &f->transport.fault_in_job);
    }
    if (todo->promote)
        promote_start(f);
}

void commit_step(struct zc_staged *f)
{
    zc_staged_ref(f);
    pthread_mutex_lock(&f->lock);
    bool owner = f->commit.step == STEP_IDLE;
    f->commit.step = STEP_REPEAT;
    while (owner && f->commit.step == STEP_REPEAT) {
        struct todo todo = {.done = commit_done};
        todo.end = &todo.first;
        zc_list_init(&todo.completed);
        f->commit.step = STEP_RUNNING;
        commit_decide(f, &todo);
        commit_check_invariants(f);
        zc_wait_charge(&f->transport.parts_wait,
                       todo.parts_limited ? &zc_fetch_waits(f->stage->cfg.fetch)->upload_parts
                                          : NULL);
        if (todo.obsolete) /* it must not get a turn before it is discarded */
            f->commit.step = STEP_REPEAT;
        else
            turn_leave(f);
        todo.record |= record_take_outdated(f);
        pthread_mutex_unlock(&f->lock);
        commit_do(f, &todo);
        pthread_mutex_lock(&f->lock);
    }
    if (owner)
        f->commit.step = STEP_IDLE;
    pthread_mutex_unlock(&f->lock);
    zc_staged_unref(f);
}

void commit_start_background(struct zc_staged *f)
{
    int r = zc_staged_open_data(f);
    pthread_mutex_lock(&f->lock);
    /* Since the caller released the lock, the file may have been quarantined or lost its source. */
    bool live = f->state == STAGED_LIVE && f->source;
    f->commit.due_ns = 0;
    if (live && r == 0)
        commit_request(f);
    else if (live && !file_is_committing(f)) /* other files may be waiting for this one */
        outcome_failed(f, -EIO, strerror(-r));
    bool held = order_holds_retry(f);
    pthread_mutex_unlock(&f->lock);
    if (held)
        zc_worker_post(&f->stage->worker, &f->stage->order.job,
                       atomic_load(&f->stage->order.next_ns));
    commit_step(f);
}

/* ------------------------------------------------------------------ discarding a file */

bool file_discard_on(struct zc_staged *f, enum publication_event event)
{
    pthread_mutex_lock(&f->lock);
    bool discards = f->state < STAGED_CACHED && file_verdict(f, event) == VERDICT_DISCARD;
    bool loses = discards && event == EVENT_NO_SPACE;
    if (loses)
        losses_note_file(f, f->source, ZC_LOSS_FRAGMENT);
    if (discards)
        file_transition(f, TRANSITION_DISCARD);
    pthread_mutex_unlock(&f->lock);
    if (!discards)
        return false;
    if (loses) /* before the file's record, which shows the same, is removed */
        journal_sync(f->stage);
    overwrite_discard(overwrite_detach_previous(f)); /* first, or a crash would bring it back */
    record_update(f);
    stagedir_discard(f->stage->dirfd, f->id, "data");
    commit_step(f);
    file_delist(f);
    return true;
}

void zc_staged_discard(struct zc_staged *f)
{
    file_discard_on(f, EVENT_UNLINK);
}

void overwrite_discard(struct zc_staged *previous)
{
    if (!previous)
        return;
    zc_staged_discard(previous);
    zc_staged_unref(previous);
}
