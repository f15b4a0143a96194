/* SPDX-License-Identifier: Apache-2.0 */
/* The signal thread of `zcache doctor`. The first signal starts the cleanup, and a later one abandons
 * it, so that a store that hangs cannot hold the user's terminal. */
#include "cli/doctor_signals.h"

#include <stdio.h>

#define SIGNAL_WAKE SIGURG /* ends the thread; ignored by default */
/* timeout(1) and closing terminals send their signal twice. */
#define SIGNAL_DUPLICATE_NS ZC_NS_PER_S

static void signals_die(const struct doctor_signals *s, int sig)
{
    pthread_sigmask(SIG_UNBLOCK, &s->handled, NULL);
    raise(sig);
    _exit(128 + sig); /* the first process of a container ignores its own signals */
}

static void *signals_main(void *arg)
{
    struct doctor_signals *s = arg;
    struct zc_doctor *d = s->d;
    int64_t first_ns = 0;
    while (!s->ending) {
        int sig = sigwaitinfo(&s->handled, NULL);
        if (sig < 0 || sig == SIGNAL_WAKE)
            continue;
        if (!d->must_clean_up) {
            signals_die(s, sig);
        } else if (!d->interrupted) {
            d->interrupted = sig;
            first_ns = zc_now_ns();
            fputs("zcache: cleaning up; interrupt again to exit at once\n", stderr);
        } else if (zc_now_ns() - first_ns > SIGNAL_DUPLICATE_NS) {
            fprintf(stderr,
                    "zcache: the cleanup is incomplete: delete %s* from the source and the cache "
                    "directory\n",
                    d->scratch);
            signals_die(s, sig);
        }
    }
    return NULL;
}

int doctor_signals_start(struct doctor_signals *s, struct zc_doctor *d)
{
    static const int terminating[] = {SIGINT, SIGTERM, SIGHUP};
    *s = (struct doctor_signals){.d = d};
    sigemptyset(&s->handled);
    sigaddset(&s->handled, SIGNAL_WAKE);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(terminating); i++) {
        struct sigaction action;
        if (sigaction(terminating[i], NULL, &action) == 0 &&
            action.sa_handler != SIG_IGN) /* nohup */
            sigaddset(&s->handled, terminating[i]);
    }
    pthread_sigmask(SIG_BLOCK, &s->handled, &s->old_mask);
    int r = pthread_create(&s->thread, NULL, signals_main, s);
    if (r != 0)
        pthread_sigmask(SIG_SETMASK, &s->old_mask, NULL);
    return -r;
}

void doctor_signals_end(struct doctor_signals *s)
{
    s->ending = true;
    pthread_kill(s->thread, SIGNAL_WAKE);
    pthread_join(s->thread, NULL);
    if (s->d->interrupted) {
        fflush(stdout);
        signals_die(s, s->d->interrupted);
    }
    pthread_sigmask(SIG_SETMASK, &s->old_mask, NULL);
}
