/* SPDX-License-Identifier: Apache-2.0 */
/* The orphans of `zcache run`: processes that it adopts, as a subreaper, when a forwarded signal kills
 * its command. For use by one thread. */
#ifndef ZC_CLI_RUN_ORPHANS_H
#define ZC_CLI_RUN_ORPHANS_H

#include "cli/run_daemons.h"

/* Initialize it to zero. */
struct run_orphans {
    struct run_pids {
        pid_t *at;
        size_t n;
    } bystanders, signalled;
    int signal; /* the signal that each orphan is to get; 0 until one is set */
};

void run_orphans_free(struct run_orphans *o);
/* Sets the signal. The first call must precede the command's death: the children at that time, such as
 * the daemon of another mount, are bystanders and no orphans. */
void run_orphans_set_signal(struct run_orphans *o, int sig);
/* Sends the signal to the orphans that have not got it yet. Returns true while there are orphans. */
bool run_orphans_signal(struct run_orphans *o, const struct run_daemons *daemons);

#endif
