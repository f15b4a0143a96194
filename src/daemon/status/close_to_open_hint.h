/* SPDX-License-Identifier: Apache-2.0 */
/* Advice for jobs that read many files of a writable source, where each open waits for the store. */
#ifndef ZC_DAEMON_CLOSE_TO_OPEN_HINT_H
#define ZC_DAEMON_CLOSE_TO_OPEN_HINT_H

#include "base/wait.h"

#include <jansson.h>

#define ZC_CLOSE_TO_OPEN_ADVICE                                                                    \
    "each open in a writable source asks the store; mount data sets and environments as a "        \
    "separate read-only source, or use --metadata-ttl 60 if other machines' changes may appear "   \
    "that late"

/* Returns the members of the status object "at_limit" that this advice rests on. */
json_t *zc_close_to_open_waits(struct zc_waits *waits);
/* Returns true if the lookups of known files dominate the waits of a status document. Those of a job
 * that polls for a new name do not count, because it needs the store's answer. */
bool zc_close_to_open_slows_job(const json_t *status);

#endif
