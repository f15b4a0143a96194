/* SPDX-License-Identifier: Apache-2.0 */
/* The orphans of `zcache run`: the processes of its job that it has adopted as a subreaper. For use by
 * one thread. */
#ifndef ZC_CLI_RUN_ORPHANS_H
#define ZC_CLI_RUN_ORPHANS_H

#include "base/buf.h"
#include "cli/run/daemons.h"

#include <sys/signalfd.h>

/* Initialize it to zero. */
struct run_orphans {
    struct run_pids {
        pid_t *at;
        size_t n;
    } inherited;                    /* children from before the command, which are not its job */
    struct run_pids detached;       /* those and all that were adopted while the command ran */
    struct run_pids awaited;        /* the result of run_orphans_find */
    struct run_pids signalled;      /* those that have got `signal` */
    struct signalfd_siginfo signal; /* the job's last signal; ssi_signo is 0 if there is none */
    int fatal_signal;               /* the command's, if its programs are awaited without limit */
};

/* Returns false without memory. */
bool run_pids_add(struct run_pids *pids, pid_t pid);

void run_orphans_free(struct run_orphans *o);
/* Records the present children as inherited. Call it before the command starts. */
void run_orphans_start(struct run_orphans *o);
/* Records the present children as detached, unless the command has exited. */
void run_orphans_note_detached(struct run_orphans *o, pid_t command);
void run_orphans_set_signal(struct run_orphans *o, const struct signalfd_siginfo *info);
/* Finds the processes for which the mount has to stay after the command's exit, and returns true if
 * there are any. These are the programs of a killed command and, with `linger`, all other orphans in
 * this session. */
bool run_orphans_find(struct run_orphans *o, const struct run_daemons *daemons, bool linger);
/* Passes the job's last signal on, once, to the awaited processes that are not detached. */
void run_orphans_forward(struct run_orphans *o);
/* Returns true if a process is awaited, and does not count as signalled. */
bool run_orphans_lacks_signal(const struct run_orphans *o, pid_t pid);
/* Makes run_orphans_forward treat a process as signalled. */
void run_orphans_skip_signal(struct run_orphans *o, pid_t pid);
/* Appends the IDs and names of the first awaited processes. */
void run_orphans_describe(const struct run_orphans *o, struct zc_buf *out);

#endif
