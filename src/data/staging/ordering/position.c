/* SPDX-License-Identifier: Apache-2.0 */
/* The position of one file in the order of uploads, which order.c explains. */
#include "data/staging/internal.h"
#include "data/staging/retry.h"

void position_init(struct zc_staged *f)
{
    f->order.dirty_ns = f->time.written_ns;
    f->order.covered_ns = f->name.since_ns;
}

void position_publish(const struct zc_staged *f)
{
    _Atomic int64_t *latest = &f->stage->order.latest_ns;
    int64_t seen = atomic_load(latest);
    while (seen < f->order.dirty_ns &&
           !atomic_compare_exchange_weak(latest, &seen, f->order.dirty_ns))
        continue;
}

void position_note_change(struct zc_staged *f, int64_t at_ns)
{
    f->order.dirty_ns = at_ns;
}

void position_note_stored(struct zc_staged *f, uint64_t changes)
{
    if (changes == f->commit.change) {
        f->order.covered_ns = f->commit.begun_ns;
        f->order.dirty_ns = ZC_MAX(f->order.dirty_ns, f->commit.written_ns);
    }
    /* A rewrite during the upload may have moved the file behind later renames. */
    if (f->order.state != ORDER_FOLLOWING || !file_is_unsent(f))
        f->order.state = ORDER_NONE;
    f->overwrite.kept = f->overwrite.kept && file_has_seal(f);
}

void order_hold_retry(struct zc_staged *f)
{
    if (file_has_error(f) && file_has_seal(f) && !commit_is_periodic(f) &&
        !zc_staged_is_temporary(f->path) && !log_is_event_file(f->path))
        f->order.held_change = f->seal.change;
}

void position_note_failure(struct zc_staged *f)
{
    if (f->source->write_back)
        return;
    order_hold_retry(f);
    /* An index that was opened first may name all files that were saved before its last write. */
    if (order_is_retry(f) && !f->inherited && f->order.state == ORDER_NONE)
        f->order.dirty_ns = ZC_MAX(f->order.dirty_ns, f->seal.written_ns);
    position_publish(f);
}

bool order_is_retry(const struct zc_staged *f)
{
    return f->order.held_change == f->seal.change && file_has_seal(f);
}

bool order_holds_retry(const struct zc_staged *f)
{
    return order_is_retry(f) && f->change.wanted > f->change.stored && !file_is_committing(f) &&
           zc_list_empty(&f->commit.waiters);
}

int64_t zc_staged_retry_position(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    int64_t position = order_is_retry(f) ? f->order.dirty_ns : 0;
    pthread_mutex_unlock(&f->lock);
    return position;
}

void position_revert(struct zc_staged *f, const struct staged_order *before)
{
    f->order.state = before->state;
    f->order.dirty_ns = before->dirty_ns;
}

bool order_may_follow(const struct zc_staged *f)
{
    return f->source && f->source->defer_renames && f->order.state == ORDER_NONE &&
           file_is_confirmed(f) && !zc_staged_is_temporary(f->path) && !log_is_event_file(f->path);
}

void order_enqueue(struct zc_staged *f, enum order_state state)
{
    zc_assert_locked(&f->lock);
    int64_t latest_ns = atomic_load(&f->stage->order.latest_ns);
    f->order.state = state;
    /* A damaged recovery record can contain any time. */
    f->order.dirty_ns = ZC_MAX(zc_wall_ns(), latest_ns + (latest_ns < INT64_MAX));
    position_publish(f);
}

void order_follow(struct zc_staged *f)
{
    if (order_may_follow(f))
        f->order.state = ORDER_FOLLOWING;
}
