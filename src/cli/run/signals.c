/* SPDX-License-Identifier: Apache-2.0 */
/* The signals of `zcache run`. They are blocked instead of handled, which leaves the dispositions for
 * the command to inherit, and also works in process 1. The command stays in this process's group, so
 * the terminal and a shell's job control reach it directly. */
#include "cli/run/signals.h"

#include <errno.h>
#include <string.h>

int run_signals_start(struct run_signals *s, struct zc_error *err)
{
    static const int job_control[] = {SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT};
    sigset_t set;
    sigfillset(&set);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(job_control); i++)
        sigdelset(&set, job_control[i]);
    /* If SIGCHLD is ignored, the kernel discards the command's exit status. */
    sigaction(SIGCHLD, &(struct sigaction){.sa_handler = SIG_DFL}, &s->sigchld);
    sigprocmask(SIG_BLOCK, &set, &s->mask);
    s->fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    return s->fd < 0 ? zc_error_set(err, -errno, "cannot receive signals: %s", strerror(errno)) : 0;
}

void run_signals_restore(const struct run_signals *s)
{
    sigaction(SIGCHLD, &s->sigchld, NULL);
    sigprocmask(SIG_SETMASK, &s->mask, NULL);
}

bool run_signals_next(const struct run_signals *s, struct signalfd_siginfo *info)
{
    while (read(s->fd, info, sizeof(*info)) > 0) {
        /* This process is the sender of the SIGPIPE that its own output causes. */
        if (info->ssi_signo != SIGCHLD && (pid_t)info->ssi_pid != getpid())
            return true;
    }
    return false;
}

bool run_signals_is_fatal(int sig)
{
    struct sigaction action;
    return sig != SIGWINCH && sig != SIGURG && sigaction(sig, NULL, &action) == 0 &&
           action.sa_handler != SIG_IGN;
}

/* Returns true if the terminal has sent the signal to this process's whole group. */
static bool signals_sent_to_group(const struct signalfd_siginfo *info)
{
    if (info->ssi_code != SI_KERNEL)
        return false;
    if (info->ssi_signo == SIGHUP) /* a hangup reaches the group only when the session ends */
        return getsid(0) != getpid();
    return info->ssi_signo == SIGINT || info->ssi_signo == SIGQUIT || info->ssi_signo == SIGWINCH;
}

void run_signals_forward(const struct signalfd_siginfo *info, pid_t command)
{
    if ((pid_t)info->ssi_pid == command) /* as by `kill 0` in a script */
        return;
    if (signals_sent_to_group(info) && getpgid(command) == getpgrp())
        return;
    kill(command, (int)info->ssi_signo);
}

/* A shell ends its loop, and systemd sees a clean stop, only if the process dies of the signal. */
void run_signals_raise(int sig)
{
    sigset_t set;
    if (sig != SIGINT && sig != SIGTERM)
        return;
    sigemptyset(&set);
    sigaddset(&set, sig);
    sigprocmask(SIG_UNBLOCK, &set, NULL);
    raise(sig);
}
