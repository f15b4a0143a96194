/* SPDX-License-Identifier: Apache-2.0 */
/* The connections of `zcache run` to the daemons of its mount; see the supervisor protocol in
 * control/client/job.h. For use by one thread. */
#ifndef ZC_CLI_RUN_DAEMONS_H
#define ZC_CLI_RUN_DAEMONS_H

#include "cli/run/bare.h"
#include "cli/run/point.h"
#include "cli/run/report.h"

#define RUN_DAEMONS_MAX 8 /* at the same time; an upgrade has two */

struct run_daemons {
    int listener;
    char argument[40]; /* the first argument of `zcache mount`, which names the listener */
    struct run_daemon {
        int sock;
        pid_t pid;
    } running[RUN_DAEMONS_MAX];
    size_t n;
    bool stopping;
    bool job_unmounts; /* a process of the job has announced an unmount */
    struct run_point point;
    struct run_bare bare;
    struct run_report report;
};

#define RUN_DAEMONS_INIT {.listener = -1, .point.mount = -1, .bare.fd = -1}

/* Returns 0, or a negative errno with a message. Call run_daemons_free in either case. */
int run_daemons_listen(struct run_daemons *all, struct zc_error *err);
void run_daemons_free(struct run_daemons *all);
/* Blocks until a daemon or the descriptor `other` has an event, or for `timeout_ms` unless that is
 * -1. Then adds the daemons' messages to the report, and forgets the daemons that have exited. */
void run_daemons_poll(struct run_daemons *all, int other, int timeout_ms);
/* Makes the running daemons, and any that connects later, unmount, upload and exit. */
void run_daemons_stop(struct run_daemons *all);
void run_daemons_kill(const struct run_daemons *all);

#endif
