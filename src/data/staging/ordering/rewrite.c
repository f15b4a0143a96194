/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The position of a rewritten file in the order of uploads (order.c). A new save normally replaces
 * the unsent previous one and inherits its position. That is wrong if a deferred rename lies between
 * them: the new save may point to the renamed file, as `latest` does, and the renamed file may be
 * the completion marker of the previous save. No single position satisfies both.
 *
 * The previous save is then "kept": it is uploaded at its own position, and the new save gets the
 * last one. Kept saves stay in the chain of overwrite.previous, so they take turns with the file,
 * and are discarded with it. Each has its own recovery record.
 */
#include "data/staging/ordering/rewrite.h"

#include "data/staging/internal.h"

#include <string.h>

/* A file with this many kept saves keeps no further update in place. Each would cost a copy and an
 * upload of the whole file, however few bytes it has changed. */
#define REWRITE_MAX_KEPT 4

/* Returns the previous save with a new reference, or NULL. */
static struct zc_staged *rewrite_previous(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    struct zc_staged *previous = f->overwrite.previous;
    if (previous)
        zc_staged_ref(previous);
    pthread_mutex_unlock(&f->lock);
    return previous;
}

/* Like rewrite_previous, and drops the caller's reference to `save`. */
static struct zc_staged *rewrite_step_back(struct zc_staged *save)
{
    struct zc_staged *previous = rewrite_previous(save);
    zc_staged_unref(save);
    return previous;
}

static bool rewrite_is_kept(struct zc_staged *save)
{
    pthread_mutex_lock(&save->lock);
    bool kept = save->overwrite.kept && save->state == STAGED_LIVE;
    pthread_mutex_unlock(&save->lock);
    return kept;
}

/* Returns true if a save of `path` must follow an upload at or after `position`. */
static bool rewrite_would_overtake(struct zc_stage *s, const struct zc_stage_source *src,
                                   const char *path, int64_t position)
{
    size_t parent_len = stage_parent_len(path);
    bool overtakes = false;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, other, &s->files, link) {
        pthread_mutex_lock(&other->lock);
        if (other->source == src && other->state == STAGED_LIVE && file_is_confirmed(other) &&
            other->order.dirty_ns >= position && strncmp(other->path, path, parent_len) == 0) {
            if (strcmp(other->path, path) == 0)
                overtakes = other->overwrite.kept;
            else if (order_is_renamed(other->order.state) && !zc_staged_is_temporary(other->path))
                overtakes = order_series(other->path) != order_series(path);
        }
        pthread_mutex_unlock(&other->lock);
        if (overtakes)
            break;
    }
    pthread_mutex_unlock(&s->lock);
    return overtakes;
}

bool rewrite_follows_rename(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    const struct zc_stage_source *src = f->source;
    /* The state alone does not tell, because every save has it until the next pass of order.c. */
    zc_autofree char *path = f->order.state == ORDER_FOLLOWING ? strdup(f->path) : NULL;
    pthread_mutex_unlock(&f->lock);
    return path && rewrite_would_overtake(f->stage, src, path, INT64_MIN);
}

static unsigned rewrite_count_kept(struct zc_staged *f)
{
    unsigned kept = 0;
    for (struct zc_staged *save = rewrite_previous(f); save; save = rewrite_step_back(save))
        kept += rewrite_is_kept(save);
    return kept;
}

/* Keeps the latest confirmed save before f. */
static void rewrite_keep_previous(struct zc_staged *f)
{
    for (struct zc_staged *save = rewrite_previous(f); save; save = rewrite_step_back(save)) {
        pthread_mutex_lock(&save->lock);
        bool confirmed = save->state == STAGED_LIVE && file_is_confirmed(save);
        save->overwrite.kept |= confirmed;
        pthread_mutex_unlock(&save->lock);
        if (confirmed) {
            record_update(save);
            zc_staged_unref(save);
            return;
        }
    }
}

/* Saving a file again retries the rejected uploads that it follows: renames and its kept saves. */
static void rewrite_retry_earlier(struct zc_stage *s, const struct zc_stage_source *src,
                                  const char *path)
{
    size_t parent_len = stage_parent_len(path);
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, other, &s->files, link) {
        pthread_mutex_lock(&other->lock);
        if (other->source == src && file_has_error(other) &&
            strncmp(other->path, path, parent_len) == 0 &&
            (strcmp(other->path, path) == 0 ? other->overwrite.kept
                                            : order_is_renamed(other->order.state)))
            order_retry(other);
        pthread_mutex_unlock(&other->lock);
    }
    pthread_mutex_unlock(&s->lock);
}

void rewrite_choose_position(struct zc_staged *f)
{
    zc_assert_locked(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    const struct zc_stage_source *src = f->source;
    bool rewritten = src && src->defer_renames && f->state == STAGED_LIVE &&
                     f->overwrite.previous && file_is_unsent(f) && !file_is_confirmed(f) &&
                     !zc_staged_is_temporary(f->path) && !log_is_event_file(f->path);
    zc_autofree char *path = rewritten ? strdup(f->path) : NULL;
    int64_t position = order_waits(f->order.state) ? f->order.dirty_ns : INT64_MIN;
    bool in_place = !f->working.from_scratch;
    pthread_mutex_unlock(&f->lock);
    if (!rewritten)
        return;
    bool may_keep = !in_place || rewrite_count_kept(f) < REWRITE_MAX_KEPT;
    if (may_keep && (!path || rewrite_would_overtake(f->stage, src, path, position))) {
        rewrite_keep_previous(f);
        pthread_mutex_lock(&f->lock);
        order_enqueue(f, ORDER_FOLLOWING);
        f->order.covered_ns = zc_now_ns(); /* earlier barriers wait only for the kept save */
        pthread_mutex_unlock(&f->lock);
    }
    if (path)
        rewrite_retry_earlier(f->stage, src, path);
}

struct zc_staged *rewrite_detach_superseded(struct zc_staged *f)
{
    struct zc_staged *oldest = NULL; /* of the superseded saves */
    struct zc_staged *kept = rewrite_previous(f);
    while (kept && !rewrite_is_kept(kept)) {
        if (oldest)
            zc_staged_unref(oldest);
        oldest = kept;
        kept = rewrite_previous(oldest);
    }
    pthread_mutex_lock(&f->lock);
    /* Another thread may have detached the whole chain meanwhile. */
    struct zc_staged *superseded = oldest ? f->overwrite.previous : NULL;
    if (superseded)
        f->overwrite.previous = zc_steal_ptr(&kept);
    pthread_mutex_unlock(&f->lock);
    if (superseded)
        kept = overwrite_detach_previous(oldest);
    if (kept)
        zc_staged_unref(kept);
    if (oldest)
        zc_staged_unref(oldest);
    return superseded;
}

bool rewrite_relink(struct zc_staged *f, struct zc_staged *previous)
{
    if (!previous->overwrite.kept ||
        strncmp(f->precondition.mark, previous->precondition.mark, ZC_MARK_TOKEN) != 0)
        return false;
    pthread_mutex_lock(&f->lock);
    bool superseded = f->overwrite.superseded;
    /* They share a turn already if their source was removed from this daemon. */
    struct stage_turn *turn =
        previous->overwrite.turn ? previous->overwrite.turn : turn_join(f, NULL);
    f->overwrite.superseded = superseded;
    if (turn) {
        zc_staged_ref(previous);
        f->overwrite.previous = previous;
        if (!order_waits(f->order.state))
            f->order.state = ORDER_FOLLOWING;
    }
    pthread_mutex_unlock(&f->lock);
    if (!turn)
        return false;
    pthread_mutex_lock(&f->stage->lock);
    pthread_mutex_lock(&previous->lock);
    previous->overwrite.turn = turn;
    previous->overwrite.superseded = true;
    /* Barriers and the handover rely on a previous save preceding its successor in the list. */
    if (!zc_list_empty(&f->link) && !zc_list_empty(&previous->link)) {
        zc_list_del(&previous->link);
        zc_list_insert(f->link.prev, &previous->link);
    }
    pthread_mutex_unlock(&previous->lock);
    pthread_mutex_unlock(&f->stage->lock);
    return true;
}
