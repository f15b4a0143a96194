/* SPDX-License-Identifier: Apache-2.0 */
/* The transition table of a commit. */
#include "data/staging/commit/machine.h"

#define IN(phase) (1u << (phase))
#define RECONCILING (IN(COMMIT_CHECKING) | IN(COMMIT_COMPARING))
#define PUBLISHING (IN(COMMIT_PUTTING) | IN(COMMIT_APPENDING) | IN(COMMIT_FINISHING))
#define ANY_PHASE (IN(COMMIT_PHASES) - 1)

static const struct {
    unsigned from; /* a set of phases */
    enum commit_phase to;
} transitions[COMMIT_EVENTS] = {
    [ON_DUE] = {IN(COMMIT_IDLE), COMMIT_STARTING},
    [ON_DOUBT] = {IN(COMMIT_STARTING), COMMIT_CHECKING},
    [ON_OTHER_VERSION] = {IN(COMMIT_CHECKING), COMMIT_COMPARING},
    [ON_SMALL_FILE] = {IN(COMMIT_STARTING), COMMIT_PUTTING},
    [ON_GROWN_FILE] = {IN(COMMIT_STARTING), COMMIT_APPENDING},
    [ON_LARGE_FILE] = {IN(COMMIT_STARTING), COMMIT_SENDING_PARTS},
    [ON_PARTS_SENT] = {IN(COMMIT_SENDING_PARTS), COMMIT_FINISHING},
    [ON_STORED] = {RECONCILING | PUBLISHING, COMMIT_IDLE},
    [ON_SKIPPED] = {PUBLISHING, COMMIT_IDLE},
    /* A commit can fail before it starts, as when a save that it must follow has failed. */
    [ON_FAILED] = {ANY_PHASE, COMMIT_IDLE},
    [ON_REPEAT] = {RECONCILING | PUBLISHING | IN(COMMIT_SENDING_PARTS), COMMIT_IDLE},
    [ON_CANCELLED] = {IN(COMMIT_SENDING_PARTS), COMMIT_IDLE},
};

enum commit_phase commit_phase_after(enum commit_event event)
{
    return transitions[event].to;
}

bool commit_phase_accepts(enum commit_phase phase, enum commit_event event)
{
    return transitions[event].from & IN(phase);
}
