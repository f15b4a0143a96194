/* SPDX-License-Identifier: Apache-2.0 */
/* The table of the publication policy. docs/reference/writing.md presents it to users. */
#include "data/staging/policy/publication.h"

#define WAIT VERDICT_WAIT
#define PUBLISH VERDICT_PUBLISH
#define REFUSE VERDICT_REFUSE
#define KEEP VERDICT_QUARANTINE
#define DISCARD VERDICT_DISCARD

enum verdict publication_decide(struct publication_state state, enum publication_event event)
{
    /* clang-format off */
    static const enum verdict table[WORKING_STATES][PUBLICATION_EVENTS] = {
        /*                         sync     close    SIGTERM  SIGKILL  timer    unmount  conflict crash    unlink   no space */
        [WORKING_CLEAN]         = {WAIT,    WAIT,    WAIT,    WAIT,    WAIT,    WAIT,    KEEP,    DISCARD, DISCARD, WAIT},
        [WORKING_UNTOUCHED]     = {PUBLISH, PUBLISH, PUBLISH, PUBLISH, WAIT,    PUBLISH, DISCARD, DISCARD, DISCARD, WAIT},
        [WORKING_MODIFIED]      = {PUBLISH, PUBLISH, PUBLISH, PUBLISH, WAIT,    KEEP,    KEEP,    KEEP,    DISCARD, WAIT},
        [WORKING_SAVE]          = {PUBLISH, PUBLISH, KEEP,    KEEP,    WAIT,    KEEP,    KEEP,    KEEP,    DISCARD, WAIT},
        [WORKING_LOG]           = {PUBLISH, PUBLISH, PUBLISH, PUBLISH, PUBLISH, PUBLISH, KEEP,    KEEP,    DISCARD, WAIT},
        [WORKING_TEMPORARY_LOG] = {PUBLISH, PUBLISH, PUBLISH, PUBLISH, WAIT,    KEEP,    KEEP,    KEEP,    DISCARD, WAIT},
        [WORKING_REPLACING_LOG] = {PUBLISH, PUBLISH, PUBLISH, KEEP,    WAIT,    KEEP,    KEEP,    KEEP,    DISCARD, WAIT},
        [WORKING_FRAGMENT]      = {REFUSE,  KEEP,    KEEP,    KEEP,    WAIT,    KEEP,    KEEP,    KEEP,    DISCARD, WAIT},
        [WORKING_QUARANTINED]   = {KEEP,    KEEP,    KEEP,    KEEP,    WAIT,    KEEP,    KEEP,    KEEP,    DISCARD, DISCARD},
    };
    /* clang-format on */
    static const enum verdict after_crash[GENERATION_STATES] = {
        [GENERATION_PENDING] = KEEP,
        [GENERATION_PROMISED] = PUBLISH,
        [GENERATION_DISPUTED] = KEEP,
        [GENERATION_LOST] = DISCARD,
    };
    if (event == EVENT_CRASH && state.generation != GENERATION_NONE)
        return after_crash[state.generation];
    return table[state.working][event];
}
