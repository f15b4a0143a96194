/* SPDX-License-Identifier: Apache-2.0 */
/* Termination signals during `zcache doctor`, which must first remove what it has written. */
#ifndef ZC_CLI_DOCTOR_SIGNALS_H
#define ZC_CLI_DOCTOR_SIGNALS_H

#include "config/source/doctor.h"

#include <pthread.h>
#include <signal.h>

struct doctor_signals {
    struct zc_doctor *d;
    pthread_t thread;
    sigset_t handled, old_mask;
    _Atomic bool ending;
};

/* Starts a thread that sets d->interrupted if a signal arrives while d->must_clean_up is set. Call it
 * while the process has no other thread. Returns 0 or a negative errno. */
int doctor_signals_start(struct doctor_signals *s, struct zc_doctor *d);
/* Stops the thread. After an interruption, it ends the process with that signal. */
void doctor_signals_end(struct doctor_signals *s);

#endif
