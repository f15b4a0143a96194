/* SPDX-License-Identifier: Apache-2.0 */
/* The signals of `zcache run`, which has one thread. */
#ifndef ZC_CLI_RUN_SIGNALS_H
#define ZC_CLI_RUN_SIGNALS_H

#include "base/base.h"
#include "base/error.h"

#include <signal.h>
#include <sys/signalfd.h>

struct run_signals {
    int fd;                   /* a non-blocking signalfd, which the caller closes */
    sigset_t mask;            /* as inherited */
    struct sigaction sigchld; /* as inherited */
};

/* Blocks the signals and opens s->fd. Returns 0, or a negative errno with a message. */
int run_signals_start(struct run_signals *s, struct zc_error *err);
/* Restores the inherited mask and dispositions, in the command's process. */
void run_signals_restore(const struct run_signals *s);
/* Takes the next pending signal that concerns the job. Returns false if there is none. */
bool run_signals_next(const struct run_signals *s, struct signalfd_siginfo *info);
/* Returns true if the signal would terminate a process that has the inherited dispositions. */
bool run_signals_is_fatal(int sig);
/* Sends a signal to the command, unless its origin shows that the command has received it too. */
void run_signals_forward(const struct signalfd_siginfo *info, pid_t command);
/* Ends this process by SIGINT or SIGTERM. Returns for other signals, and in process 1. */
void run_signals_raise(int sig);

#endif
