/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The horizon of the eviction policy: the age of the oldest object that readers have recently
 * returned to. After its first epoch, a running job keeps returning to its oldest data, so the objects
 * beyond the horizon belong to no such job.
 *
 * Times are values of the policy's clock, which wraps around. It is not thread-safe.
 */
#ifndef ZC_CACHE_POLICY_HORIZON_H
#define ZC_CACHE_POLICY_HORIZON_H

#include "data/cache/policy.h"

/* Starts zeroed, and then excludes nothing for ZC_POLICY_STEPS steps. */
struct horizon {
    uint64_t step;
    /* For the current step and those before it: the earliest previous use of any object that was
     * used during the step, or else the step's start. */
    uint32_t of_step[ZC_POLICY_STEPS + 1];
    uint32_t earliest; /* of these */
};

/* Records the use of an object whose previous use was at `last`. */
void horizon_note(struct horizon *h, uint32_t now, uint32_t last);
/* Begins the next step, and forgets the oldest. */
void horizon_advance(struct horizon *h, uint32_t now);
/* Returns true if an object that was last used at `last` lies beyond the horizon. */
bool horizon_excludes(const struct horizon *h, uint32_t now, uint32_t last);

#endif
