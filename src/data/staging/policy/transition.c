/* SPDX-License-Identifier: Apache-2.0 */
/* The transitions between the states of a staged file. No other file assigns zc_staged.state. */
#include "base/invariant.h"
#include "data/staging/file.h"

void file_transition(struct zc_staged *f, enum transition transition)
{
    zc_assert_locked(&f->lock);
    if (f->state >= STAGED_CACHED)
        return;
    switch (transition) {
    case TRANSITION_QUARANTINE:
        f->state = STAGED_QUARANTINED;
        break;
    case TRANSITION_RESUME:
        zc_invariant(f->source != NULL, "only a file with a source is resumed");
        f->state = STAGED_LIVE;
        break;
    case TRANSITION_PROMOTE:
        zc_invariant(f->state == STAGED_LIVE && !file_is_unsent(f) && !f->writers,
                     "only a live file that is stored and closed is promoted");
        f->state = STAGED_CACHED;
        break;
    case TRANSITION_DISCARD:
        f->state = f->state == STAGED_QUARANTINED ? STAGED_DROPPED : STAGED_DISCARDED;
        break;
    }
}

void transition_state(struct zc_state *s, struct zc_staged *f)
{
    static const char *const states[] = {
        [STAGED_LIVE] = "live",       [STAGED_QUARANTINED] = "quarantined",
        [STAGED_CACHED] = "promoted", [STAGED_DISCARDED] = "discarded",
        [STAGED_DROPPED] = "dropped", NULL};
    f->state = zc_state_choice(s, "state", f->state, states);
}
