/* SPDX-License-Identifier: Apache-2.0 */
/* The orphans of `zcache run`. They are found in /proc, because a launcher such as torchrun gives its
 * workers their own process groups. Every process of the job is, or descends from, such a child. */
#include "cli/run/orphans.h"

#include "base/proc.h"
#include "base/text.h"
#include "cli/run/signals.h"

#include <string.h>
#include <sys/wait.h>

#define ORPHANS_SHOWN 8

static bool pids_contain(const struct run_pids *pids, pid_t pid)
{
    for (size_t i = 0; i < pids->n; i++) {
        if (pids->at[i] == pid)
            return true;
    }
    return false;
}

bool run_pids_add(struct run_pids *pids, pid_t pid)
{
    if (!zc_resize(pids->at, pids->n + 1))
        return false;
    pids->at[pids->n++] = pid;
    return true;
}

static struct run_pids orphans_read_children(void)
{
    struct run_pids children = {0};
    zc_autofree pid_t *listed = zc_proc_children(0);
    for (const pid_t *pid = listed; pid && *pid; pid++) {
        siginfo_t state;
        /* /proc may belong to another PID namespace, so the kernel has to confirm the child. */
        if (waitid(P_PID, (id_t)*pid, &state, WEXITED | WNOHANG | WNOWAIT) == 0)
            run_pids_add(&children, *pid);
    }
    return children;
}

static bool orphans_is_daemon(const struct run_daemons *daemons, pid_t pid)
{
    for (size_t i = 0; i < daemons->n; i++) {
        if (daemons->running[i].pid == pid)
            return true;
    }
    return false;
}

void run_orphans_free(struct run_orphans *o)
{
    free(o->inherited.at);
    free(o->detached.at);
    free(o->awaited.at);
    free(o->signalled.at);
}

void run_orphans_start(struct run_orphans *o)
{
    o->inherited = orphans_read_children();
}

void run_orphans_note_detached(struct run_orphans *o, pid_t command)
{
    siginfo_t exited = {0};
    struct run_pids children = orphans_read_children();
    waitid(P_PID, (id_t)command, &exited, WEXITED | WNOHANG | WNOWAIT);
    if (exited.si_pid) { /* the list may include its programs */
        free(children.at);
        return;
    }
    free(o->detached.at);
    o->detached = children;
}

void run_orphans_set_signal(struct run_orphans *o, const struct signalfd_siginfo *info)
{
    o->signal = *info;
    o->signalled.n = 0;
}

/* Returns true unless a process has called setsid, or ignores SIGINT as after a script's "&". */
static bool orphans_takes_ctrl_c(pid_t pid)
{
    return !zc_proc_has_signal(pid, "SigIgn", SIGINT) && getsid(pid) == getsid(0);
}

/* Returns true if a process has lost its parent to the job's signal, and may be saving. A scheduler's
 * signal is meant for every session, because torchrun gives each worker its own. */
static bool orphans_is_program(const struct run_orphans *o, pid_t pid)
{
    return o->fatal_signal && !pids_contain(&o->detached, pid) &&
           (o->fatal_signal != SIGINT || orphans_takes_ctrl_c(pid));
}

bool run_orphans_find(struct run_orphans *o, const struct run_daemons *daemons, bool linger)
{
    struct run_pids children = orphans_read_children();
    o->awaited.n = 0;
    for (size_t i = 0; i < children.n; i++) {
        pid_t pid = children.at[i];
        if (pids_contain(&o->inherited, pid) || orphans_is_daemon(daemons, pid))
            continue;
        if (orphans_is_program(o, pid) || (linger && getsid(pid) == getsid(0)))
            run_pids_add(&o->awaited, pid);
    }
    free(children.at);
    return o->awaited.n > 0;
}

void run_orphans_forward(struct run_orphans *o)
{
    for (size_t i = 0; i < o->awaited.n && o->signal.ssi_signo; i++) {
        pid_t pid = o->awaited.at[i];
        if (!pids_contain(&o->detached, pid) && !pids_contain(&o->signalled, pid) &&
            run_pids_add(&o->signalled, pid))
            run_signals_forward(&o->signal, pid);
    }
}

bool run_orphans_lacks_signal(const struct run_orphans *o, pid_t pid)
{
    return pids_contain(&o->awaited, pid) && !pids_contain(&o->signalled, pid);
}

void run_orphans_skip_signal(struct run_orphans *o, pid_t pid)
{
    run_pids_add(&o->signalled, pid);
}

void run_orphans_describe(const struct run_orphans *o, struct zc_buf *out)
{
    for (size_t i = 0; i < o->awaited.n && i < ORPHANS_SHOWN; i++) {
        struct zc_proc_stat stat;
        zc_proc_stat_read(&stat, "/proc/%d/stat", (int)o->awaited.at[i]);
        zc_buf_addf(out, "%s%d (", i ? ", " : "", (int)o->awaited.at[i]);
        zc_text_add_escaped(out, stat.name);
        zc_buf_addc(out, ')');
    }
    if (o->awaited.n > ORPHANS_SHOWN)
        zc_buf_addf(out, " and %zu more", o->awaited.n - ORPHANS_SHOWN);
}
