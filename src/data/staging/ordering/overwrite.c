/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Overwriting a file whose previous save is sealed but not uploaded yet. The previous save stays
 * in its own staging file, and is uploaded from there, until the new save is confirmed or in the
 * store. So an interrupted second save leaves the first one intact.
 *
 * The saves of one path take turns to commit. Each turn starts from the base version that the
 * previous turn ended with.
 */
#include "data/staging/internal.h"

/* A FINISH without a response may have turned the only copy of some bytes into the store's version.
 * The earlier saves must leave that version alone while the FINISH is being retried. */
static void turn_note_unresolved(struct stage_turn *turn, const struct zc_staged *f)
{
    if (f->upload && f->upload->finish == FINISH_UNRESOLVED && f->seal.promise != PROMISE_NONE &&
        spans_find(&f->spans, SPAN_UPLOAD) >= 0)
        atomic_store(&turn->unresolved, f);
    else
        atomic_compare_exchange_strong(&turn->unresolved, &f, NULL);
}

struct stage_turn *turn_join(struct zc_staged *previous, const struct zc_staged *f)
{
    struct stage_turn *turn = previous->overwrite.turn;
    if (!turn && (turn = previous->overwrite.turn = calloc(1, sizeof(*turn)))) {
        atomic_init(&turn->files, 1);
        /* After a handover, either file may already have a commit in progress. */
        const struct zc_staged *committing = f && file_is_committing(f) ? f : NULL;
        atomic_init(&turn->owner, file_is_committing(previous) ? previous : committing);
    }
    if (turn)
        atomic_fetch_add(&turn->files, 1);
    if (turn && f)
        turn_note_unresolved(turn, f);
    previous->overwrite.superseded = true;
    return turn;
}

bool zc_staged_supersede(struct zc_staged *f, struct zc_staged *previous)
{
    pthread_mutex_lock(&previous->lock);
    bool follows = file_is_saved(previous);
    struct stage_turn *turn = follows ? turn_join(previous, NULL) : NULL;
    if (follows)
        commit_forbid_append(previous);
    const struct zc_set set = previous->set;
    int64_t named_ns = previous->time.named_ns;
    const struct staged_order order = previous->order;
    const struct staged_precondition precondition = previous->precondition;
    pthread_mutex_unlock(&previous->lock);
    if (!follows)
        return false;
    zc_staged_ref(previous);
    pthread_mutex_lock(&f->lock);
    f->overwrite.previous = previous;
    f->overwrite.turn = turn;
    f->time.named_ns = named_ns;
    f->order = order;
    f->set = set;
    f->set.mtime_set = false;
    precondition_supersede(f, &precondition);
    pthread_mutex_unlock(&f->lock);
    return true;
}

/* ------------------------------------------------------------------ taking turns */

void turn_update_base(struct zc_staged *f)
{
    if (!f->overwrite.turn || f->overwrite.turns_seen == f->overwrite.turn->ended)
        return;
    f->overwrite.turns_seen = f->overwrite.turn->ended;
    if (atomic_load(&f->overwrite.turn->unresolved) == f) /* the other saves have sent nothing */
        return;
    precondition_rebase(f, &f->overwrite.turn->base);
    record_refresh(f);
}

bool turn_take(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    const struct zc_staged *owner = NULL;
    if (f->overwrite.turn && !atomic_compare_exchange_strong(&f->overwrite.turn->owner, &owner, f))
        return owner == f;
    turn_update_base(f);
    return true;
}

bool turn_is_unresolved(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    const struct zc_staged *save =
        f->overwrite.turn ? atomic_load(&f->overwrite.turn->unresolved) : NULL;
    return save && save != f;
}

void turn_leave(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    struct stage_turn *turn = f->overwrite.turn;
    if (turn)
        turn_note_unresolved(turn, f);
    if (!turn || atomic_load(&turn->owner) != f || file_is_committing(f) || f->commit.pause ||
        !zc_list_empty(&f->transport.requests))
        return;
    turn->base = f->precondition.base;
    f->overwrite.turns_seen = ++turn->ended;
    atomic_store(&turn->owner, NULL);
}

/* ------------------------------------------------------------------ the chain of saves */

struct zc_staged *overwrite_detach_previous(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    struct zc_staged *previous = zc_steal_ptr(&f->overwrite.previous);
    pthread_mutex_unlock(&f->lock);
    return previous;
}

bool overwrite_follows_save(const struct zc_staged *f)
{
    return f->overwrite.previous && !atomic_load(&f->overwrite.previous->overwrite.idle);
}

void overwrite_update_idle(struct zc_staged *f)
{
    bool retries = file_is_committing(f) || f->commit.due_ns || f->change.wanted > f->change.stored;
    bool gave_up = f->state != STAGED_LIVE || (file_has_error(f) && !retries);
    atomic_store(&f->overwrite.idle, !file_is_unsent(f) || (gave_up && !overwrite_follows_save(f)));
}

struct zc_staged *overwrite_take_obsolete(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    bool obsolete = f->change.stored > 0 && f->change.stored >= f->overwrite.previous_change;
    return obsolete ? zc_steal_ptr(&f->overwrite.previous) : NULL;
}

void overwrite_note_unnamed(struct zc_staged *f)
{
    f->overwrite.superseded = false;
}

/* ------------------------------------------------------------------ forks */

bool overwrite_prepare_fork(struct zc_staged *f, struct zc_staged *p)
{
    zc_assert_locked(&f->lock);
    p->overwrite.turn = turn_join(f, NULL);
    f->overwrite.superseded = false;
    return p->overwrite.turn != NULL;
}

void overwrite_fork(struct zc_staged *f, struct zc_staged *p)
{
    zc_assert_locked(&f->stage->lock);
    zc_assert_locked(&f->lock);
    p->order = f->order;
    p->overwrite.superseded = true;
    p->overwrite.turns_seen = f->overwrite.turns_seen;
    p->overwrite.kept = f->overwrite.kept;
    f->overwrite.kept = false;
    p->overwrite.previous = f->overwrite.previous;
    zc_staged_ref(p);
    f->overwrite.previous = p;
    f->overwrite.previous_change = f->seal.change;
    /* barrier.c relies on a previous save preceding its successor. */
    zc_list_insert(f->link.prev, &p->link);
}
