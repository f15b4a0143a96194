/* SPDX-License-Identifier: Apache-2.0 */
/* The states of a staged file, which decide whether its data is kept, and their transitions. */
#ifndef ZC_STAGE_TRANSITION_H
#define ZC_STAGE_TRANSITION_H

#include "data/staging/stage.h"

/* The life cycle of a staged file. The code compares these values, so their order matters. */
enum stage_state {
    STAGED_LIVE,        /* visible under its name: being written or uploaded, or still open */
    STAGED_QUARANTINED, /* has no name, and is uploaded only on the operator's request */
    STAGED_CACHED,      /* promoted to the cache; this and later states are not in zc_stage.files */
    STAGED_DISCARDED,   /* unlinked or replaced */
    STAGED_DROPPED      /* discarded after quarantine; commits still fail with -ESTALE */
};

enum transition {
    TRANSITION_QUARANTINE, /* the file's upload could destroy data */
    TRANSITION_RESUME,     /* recovery or the operator wants the file uploaded */
    TRANSITION_PROMOTE,    /* the store has all bytes, and the file has no writer */
    TRANSITION_DISCARD
};

/* Changes the file's state, under the lock. A promoted or discarded file keeps its state, because a
 * response to its last request can still report a conflict. */
void file_transition(struct zc_staged *f, enum transition transition);
/* Saves or loads the state for a handover. */
void transition_state(struct zc_state *s, struct zc_staged *f);

#endif
