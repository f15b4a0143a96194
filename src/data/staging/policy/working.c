/* SPDX-License-Identifier: Apache-2.0 */
/* The input of the publication policy: the states of a file's working copy and sealed generation. */
#include "data/staging/internal.h"

bool working_lacks_write(const struct zc_staged *f)
{
    return f->working.refused.from < f->working.refused.to;
}

bool working_is_damaged(const struct zc_staged *f)
{
    if (!working_lacks_write(f))
        return false;
    /* A refused append leaves no gap, so a log stays valid without it. */
    return !log_is_appended(f) || log_working_state(f) != WORKING_LOG;
}

/* Classifies an intact working copy whose bytes differ from the last seal. */
static enum working_state working_classify(const struct zc_staged *f)
{
    enum working_state state = log_working_state(f);
    if (state == WORKING_LOG || state == WORKING_TEMPORARY_LOG || f->log.conflict)
        return state;
    if (f->source && f->source->publish_unfinished)
        return WORKING_MODIFIED;
    /* A database without its journal may be corrupt, and synchronous=OFF never seals a journal. */
    return f->working.from_scratch && !log_is_journal(f->path) ? state : WORKING_MODIFIED;
}

enum working_state working_state_of(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    uint64_t unsealed = f->change.last - file_sealed_change(f);
    if (unsealed && (f->working.phase == PHASE_ABANDONED || working_is_damaged(f)))
        return WORKING_FRAGMENT;
    if (f->working.phase == PHASE_UNTOUCHED && file_is_unsent(f))
        return WORKING_UNTOUCHED;
    if (!unsealed)
        return WORKING_CLEAN;
    return unsealed <= f->change.attributes ? WORKING_UNTOUCHED : working_classify(f);
}

bool zc_staged_is_unfilled(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool unfilled = f->space.hole.from < f->space.hole.to && working_state_of(f) == WORKING_SAVE;
    pthread_mutex_unlock(&f->lock);
    return unfilled;
}

void working_init(struct zc_staged *f, const struct zc_staged_config *cfg)
{
    f->working.phase = cfg->untouched ? PHASE_UNTOUCHED : PHASE_WRITTEN;
    f->working.from_scratch = !cfg->replaces || !cfg->untouched;
}

void working_note_refusal(struct zc_staged *f, uint64_t off, uint64_t end)
{
    struct stage_hole *refused = &f->working.refused;
    if (refused->from < refused->to)
        *refused = (struct stage_hole){ZC_MIN(refused->from, off), ZC_MAX(refused->to, end)};
    else
        *refused = (struct stage_hole){off, end};
}

void working_note_repair(struct zc_staged *f, uint64_t off, uint64_t end)
{
    struct stage_hole *refused = &f->working.refused;
    if (off <= refused->from)
        refused->from = ZC_MAX(refused->from, end);
    else if (end >= refused->to)
        refused->to = ZC_MIN(refused->to, off);
    if (refused->from >= refused->to)
        *refused = (struct stage_hole){0};
}

void working_note_change(struct zc_staged *f, uint64_t off, uint64_t end)
{
    working_note_repair(f, off, end);
    f->working.phase = PHASE_WRITTEN;
    f->working.from_scratch |= off == 0 && end == UINT64_MAX;
}

void working_note_seal(struct zc_staged *f)
{
    f->working.from_scratch = false;
}

void working_note_claim(struct zc_staged *f)
{
    f->working.from_scratch = true;
}

void working_note_release(struct zc_staged *f)
{
    if (f->working.phase != PHASE_ABANDONED)
        f->working.refused = (struct stage_hole){0};
}

void working_touch(struct zc_staged *f)
{
    if (f->working.phase == PHASE_UNTOUCHED)
        f->working.phase = PHASE_WRITTEN;
}

void working_abandon(struct zc_staged *f)
{
    f->working.phase = PHASE_ABANDONED;
}

void working_accept(struct zc_staged *f)
{
    f->working = (struct staged_working){.phase = PHASE_WRITTEN};
}

bool file_is_fragment(const struct zc_staged *f)
{
    if (f->state != STAGED_QUARANTINED)
        return false;
    if (file_has_error(f))
        return diagnosis_is_incomplete(f->diagnosis.kind);
    return f->working.phase == PHASE_ABANDONED;
}

static enum generation_state generation_state_of(const struct zc_staged *f)
{
    if (file_is_confirmed(f))
        return GENERATION_PROMISED;
    if (f->state != STAGED_LIVE)
        return GENERATION_DISPUTED;
    if (!file_has_seal(f))
        return GENERATION_NONE;
    /* Unless the next mount uploaded it, it would occupy the cache for good. */
    if (f->seal.promise == PROMISE_RETRY && !f->overwrite.previous && !f->rename.old_path)
        return GENERATION_PROMISED;
    return GENERATION_PENDING;
}

struct publication_state publication_state_of(const struct zc_staged *f)
{
    if (file_is_fragment(f) && !f->writers && !f->overwrite.previous)
        return (struct publication_state){WORKING_QUARANTINED, GENERATION_NONE};
    return (struct publication_state){working_state_of(f), generation_state_of(f)};
}

enum verdict file_verdict(const struct zc_staged *f, enum publication_event event)
{
    return publication_decide(publication_state_of(f), event);
}
