/* SPDX-License-Identifier: Apache-2.0 */
/* The helpers of a job under `zcache run`, such as `tensorboard &`: monitors that would use up the
 * grace period after SIGTERM. For use by one thread. */
#ifndef ZC_CLI_RUN_HELPERS_H
#define ZC_CLI_RUN_HELPERS_H

#include "cli/run/orphans.h"

/* Initialize it to zero. */
struct run_helpers {
    bool terminated;       /* the command has got the job's SIGTERM */
    struct run_pids ranks; /* the processes that had a handler for it at that time */
};

void run_helpers_free(struct run_helpers *h);
/* Records the job's ranks, unless they are recorded already. Call it before the command gets
 * SIGTERM. */
void run_helpers_record(struct run_helpers *h, pid_t command);
/* Keeps run_orphans_forward from killing a rank that has removed its handler since the SIGTERM, as
 * Lightning does before it returns to the script that saves. */
void run_helpers_protect_ranks(const struct run_helpers *h, struct run_orphans *orphans);
/* Passes the job's SIGTERM on, once, to the helpers among the awaited orphans. */
void run_helpers_stop(const struct run_helpers *h, struct run_orphans *orphans);

#endif
