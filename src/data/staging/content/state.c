/* SPDX-License-Identifier: Apache-2.0 */
/* The stored form of a file's size, cache space and span map. */
#include "data/staging/internal.h"

void content_recover(struct zc_staged *f, uint64_t size)
{
    f->content.size = size;
    uint64_t here = f->content.size - spans_nonresident_bytes(&f->spans);
    if (zc_cache_reserve_external(f->stage->cfg.cache, here) == 0)
        f->space.reserved = here;
}

/* ------------------------------------------------------------------ handover */

void passthrough_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "passthrough", f->content.passthrough);
}

void size_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "size", f->content.size);
}

void space_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "reserved", f->space.reserved);
    ZC_STATE(s, "hole_from", f->space.hole.from);
    ZC_STATE(s, "hole_to", f->space.hole.to);
    ZC_STATE(s, "space_pressure", f->space.pressure);
}

void run_state(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE(s, "run_start", f->run.start);
    ZC_STATE(s, "run_end", f->run.end);
}

void spans_state(struct zc_state *s, struct zc_staged *f)
{
    struct stage_spans *sp = &f->spans;
    size_t at = 0;
    ZC_STATE(s, "span_size", sp->size);
    if (s->loads)
        sp->at = list_alloc(s, "span", sizeof(*sp->at), &sp->n);
    for (uint32_t i = 0; i < sp->n && list_item(s, "span", &at); i++) {
        /* the values of enum span_where are also those of the recovery record on disk */
        ZC_STATE(s, "location", sp->at[i].where);
        ZC_STATE(s, "changed", sp->at[i].changed);
        if (s->loads)
            sp->nonresident += sp->at[i].where != SPAN_RESIDENT;
        zc_state_leave(s);
    }
}

void content_restore(struct zc_staged *f)
{
    if (f->content.passthrough)
        atomic_fetch_add(&f->content.pins, 1); /* the permanent pin of zc_staged_adopt */
    /* the checksums are not handed over; they are recomputed on demand */
    f->checksums.lost = f->content.size > 0;
    if (f->space.reserved && zc_cache_reserve_external(f->stage->cfg.cache, f->space.reserved) < 0)
        f->space.reserved = 0;
}
