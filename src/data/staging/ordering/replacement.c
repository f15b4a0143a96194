/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A deferred rename onto an unsent file, as by `sed -i` or the atomic update of a progress file.
 * The renamed file becomes the next save of the target's path (overwrite.c). It normally takes the
 * target's position in the order of uploads, so that repeated renames cannot starve the path. If it
 * must follow a save that is newer than the target, the target is kept (rewrite.c).
 */
#include "data/staging/ordering/replacement.h"

#include "data/staging/internal.h"

#include <string.h>

/* Kept saves are uploaded one by one. A loop that outruns them has to wait, or it would delay the
 * next checkpoint and use up the ORDER_MAX_WAITING of all jobs. */
#define REPLACEMENT_MAX_KEPT 4

/* Returns true if a file that is renamed to `path` would overtake `other` at this position. */
static bool replacement_overtakes(const struct zc_staged *other, const char *path, int64_t position)
{
    zc_assert_locked(&other->lock);
    /* An upload can advance the position of `other` up to the time of its last write. */
    return ZC_MAX(other->order.dirty_ns, other->seal.written_ns) >= position &&
           strncmp(other->path, path, stage_parent_len(path)) == 0 &&
           !zc_staged_is_temporary(other->path) && !log_is_event_file(other->path) &&
           order_series(other->path) != order_series(path);
}

/* Decides whether the target is kept. Returns -EAGAIN if its path has too many kept saves. */
static int replacement_decide(struct replacement *r, struct zc_staged *f, const char *path)
{
    struct zc_stage *s = f->stage;
    unsigned kept = 0;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, other, &s->files, link) {
        pthread_mutex_lock(&other->lock);
        if (other != f && other->source == f->source && other->state == STAGED_LIVE &&
            file_is_confirmed(other)) {
            kept += other->overwrite.kept && other->overwrite.turn == r->turn;
            r->keeps = r->keeps || replacement_overtakes(other, path, r->position);
        }
        pthread_mutex_unlock(&other->lock);
    }
    /* Barriers and the handover rely on a previous save preceding its successor in the list. */
    if (!zc_list_empty(&f->link)) {
        zc_list_del(&f->link);
        zc_list_push_back(&s->files, &f->link);
    }
    pthread_mutex_unlock(&s->lock);
    return r->keeps && kept >= REPLACEMENT_MAX_KEPT ? -EAGAIN : 0;
}

static int replacement_keep(struct zc_staged *target)
{
    pthread_mutex_lock(&target->lock);
    target->overwrite.kept = true;
    commit_forbid_append(target);
    pthread_mutex_unlock(&target->lock);
    return file_record(target, false);
}

int replacement_begin(struct replacement *r, struct zc_staged *f, const char *path)
{
    struct zc_staged *target = r->target;
    pthread_mutex_lock(&target->lock);
    r->turn = file_is_replaceable(target) ? turn_join(target, NULL) : NULL;
    r->precondition = target->precondition;
    r->position = target->order.dirty_ns;
    r->covered_ns = target->order.covered_ns;
    pthread_mutex_unlock(&target->lock);
    int err = r->turn ? replacement_decide(r, f, path) : -EAGAIN;
    if (err == 0 && r->keeps)
        err = replacement_keep(target);
    if (err < 0)
        replacement_end(r, f, err);
    return err;
}

void replacement_inherit(const struct replacement *r, struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    precondition_inherit(f, &r->precondition);
    if (r->keeps)
        return;
    f->order.dirty_ns = r->position;
    f->order.covered_ns = ZC_MIN(f->order.covered_ns, r->covered_ns);
}

void replacement_end(const struct replacement *r, struct zc_staged *f, int err)
{
    struct zc_staged *target = r->target;
    if (err < 0) {
        pthread_mutex_lock(&target->lock);
        target->overwrite.superseded = false;
        pthread_mutex_unlock(&target->lock);
        turn_unref(r->turn);
        return;
    }
    if (r->keeps)
        zc_staged_ref(target);
    struct zc_staged *previous = r->keeps ? target : overwrite_detach_previous(target);
    pthread_mutex_lock(&f->lock);
    turn_unref(f->overwrite.turn); /* that of its old path */
    f->overwrite = (struct staged_overwrite){.previous = previous,
                                             .previous_change = f->seal.change,
                                             .turn = r->turn,
                                             .turns_seen = r->turn->ended};
    atomic_store(&r->turn->owner, f); /* the target's pause has kept the other saves from it */
    /* A grace period would begin again with each rename, and could starve the path. */
    if (!zc_staged_is_temporary(f->path))
        commit_request(f);
    pthread_mutex_unlock(&f->lock);
}
