/* SPDX-License-Identifier: Apache-2.0 */
/* The calls that wait for a commit, or for their turn to pause a file. */
#include "data/staging/commit/internal.h"

static void waiter_complete(struct stage_waiter *w, struct todo *todo, int err)
{
    w->err = err;
    zc_list_del(&w->link);
    zc_list_push_back(&todo->completed, &w->link);
}

void waiters_complete(struct zc_staged *f, struct zc_list *from, struct todo *todo, uint64_t until,
                      int err)
{
    zc_list_each_safe (struct stage_waiter, w, from, link) {
        if (w->until > until)
            continue;
        if (w->paused) {
            f->commit.pause = PAUSE_IDLE;
            todo->record |= precondition_rename_end(f, err);
        }
        waiter_complete(w, todo, err);
    }
}

void pausers_grant(struct zc_staged *f, struct todo *todo)
{
    if (f->commit.pause || file_is_committing(f) || zc_list_empty(&f->commit.pausers))
        return;
    if (f->state == STAGED_LIVE && turn_take(f)) {
        struct zc_list *first = zc_list_pop_front(&f->commit.pausers);
        f->commit.pause = PAUSE_IDLE;
        f->commit.pause_call_ns = zc_list_entry(first, struct stage_waiter, link)->call_ns;
        zc_list_push_back(&todo->completed, first);
    } else if (f->state == STAGED_QUARANTINED ||
               (f->state == STAGED_CACHED && !f->content.promoting)) {
        waiters_complete(f, &f->commit.pausers, todo, UINT64_MAX, -ESTALE);
    }
}

void pausers_expire(struct zc_staged *f, struct todo *todo)
{
    zc_list_each_safe (struct stage_waiter, w, &f->commit.pausers, link) {
        if (f->state == STAGED_LIVE && f->source && stage_call_timed_out(f->source, w->call_ns))
            waiter_complete(w, todo, -EIO);
    }
}

void pausers_refuse(struct zc_staged *f, struct zc_list *completed)
{
    zc_assert_locked(&f->lock);
    zc_list_each (struct stage_waiter, w, &f->commit.pausers, link)
        w->err = -ESTALE;
    zc_list_splice(completed, &f->commit.pausers);
}

void waiters_notify(struct zc_list *completed)
{
    zc_list_drain (struct stage_waiter, w, completed, link) {
        w->fn(w->user, w->err);
        free(w);
    }
}
