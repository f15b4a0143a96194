/* SPDX-License-Identifier: Apache-2.0 */
/* The helpers of a job under `zcache run`, such as `tensorboard &`: background processes of its
 * script that would use up the grace period after SIGTERM. For use by one thread. */
#ifndef ZC_CLI_RUN_HELPERS_H
#define ZC_CLI_RUN_HELPERS_H

#include "cli/run_orphans.h"

/* Initialize it to zero. */
struct run_helpers {
    struct run_process *at; /* the job's processes at the time of its SIGTERM */
    size_t n;
    char *output; /* the command's standard output at that time, as /proc names it */
};

void run_helpers_free(struct run_helpers *h);
/* Records the job's processes, unless they are recorded already. Call it before the command gets
 * SIGTERM. `detached` are the other children of this process. */
void run_helpers_record(struct run_helpers *h, pid_t command, const struct run_pids *detached);
/* Keeps run_orphans_forward from killing a rank that has removed its handler since the SIGTERM, as
 * Lightning does before it returns to the script that saves. */
void run_helpers_protect_ranks(const struct run_helpers *h, struct run_orphans *orphans);
/* Once the programs that have handled the SIGTERM have exited, passes it on, once, to the helpers
 * among the awaited orphans. `point` is the mount point. */
void run_helpers_stop(struct run_helpers *h, const struct run_orphans *orphans, const char *point);

#endif
