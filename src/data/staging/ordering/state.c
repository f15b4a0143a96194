/* SPDX-License-Identifier: Apache-2.0 */
/* The stored form of a file's position and of its link to the previous save. */
#include "data/staging/internal.h"

void order_recover(struct zc_staged *f, const struct stage_record *r)
{
    f->order.state = r->ordered ? ORDER_WAITING : ORDER_NONE;
    f->order.dirty_ns = r->since_ns;
    f->overwrite.kept = r->kept;
}

/* ------------------------------------------------------------------ handover */

void position_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "dirty_ns", f->order.dirty_ns);
}

void overwrite_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "previous_change", f->overwrite.previous_change);
}

void order_restore(struct zc_staged *f)
{
    int dir = f->stage->dirfd;
    if (f->record.exists && !f->change.stored && stagedir_has(dir, f->id, "ord"))
        f->order.state = ORDER_WAITING;
    else
        order_follow(f);
    if (f->source && !f->source->write_back)
        order_hold_retry(f);
    f->overwrite.kept = f->record.exists && stagedir_has(dir, f->id, "kept");
}

void overwrite_restore(struct zc_staged *f, struct zc_staged *take_previous)
{
    f->overwrite.previous = take_previous;
    f->overwrite.turn = turn_join(take_previous, f);
    if (!file_is_confirmed(f)) /* it may have no record yet */
        f->order.state = take_previous->order.state;
    else if (take_previous->overwrite.kept && !order_waits(f->order.state))
        f->order.state = ORDER_FOLLOWING;
}
