/* SPDX-License-Identifier: Apache-2.0 */
/* The orphans of `zcache run`: processes that it adopts, as a subreaper, when a signal kills its
 * command. For use by one thread. */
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
/* Records the present children, such as the daemon of another mount, as bystanders and no orphans. It
 * does nothing if `command` has exited. Before the command starts, `command` is 0. */
void run_orphans_note_bystanders(struct run_orphans *o, pid_t command);
void run_orphans_set_signal(struct run_orphans *o, int sig);
/* Returns true if there are orphans. With `forward`, it sends the signal to those that lack it. */
bool run_orphans_find(struct run_orphans *o, const struct run_daemons *daemons, bool forward);

#endif
