/* SPDX-License-Identifier: Apache-2.0 */
/* The orphans of `zcache run`. They are found in /proc, because a launcher such as torchrun gives its
 * workers their own process groups. */
#include "cli/run_orphans.h"

#include "base/buf.h"
#include "base/proc.h"

#include <string.h>
#include <sys/wait.h>

static bool pids_contain(const struct run_pids *pids, pid_t pid)
{
    for (size_t i = 0; i < pids->n; i++) {
        if (pids->at[i] == pid)
            return true;
    }
    return false;
}

static bool pids_add(struct run_pids *pids, pid_t pid)
{
    if (!zc_resize(pids->at, pids->n + 1))
        return false;
    pids->at[pids->n++] = pid;
    return true;
}

static struct run_pids orphans_read_children(void)
{
    struct run_pids children = {0};
    zc_autofree char *text = zc_proc_text("/proc/thread-self/children");
    for (char *rest = text, *word; (word = strsep(&rest, " ")) && *word;) {
        siginfo_t state;
        pid_t pid = (pid_t)strtol(word, NULL, 10);
        /* /proc may belong to another PID namespace, so the kernel has to confirm the child. */
        if (waitid(P_PID, (id_t)pid, &state, WEXITED | WNOHANG | WNOWAIT) == 0)
            pids_add(&children, pid);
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
    free(o->bystanders.at);
    free(o->signalled.at);
}

void run_orphans_note_bystanders(struct run_orphans *o, pid_t command)
{
    siginfo_t exited = {0};
    struct run_pids children = orphans_read_children();
    if (command)
        waitid(P_PID, (id_t)command, &exited, WEXITED | WNOHANG | WNOWAIT);
    if (exited.si_pid) { /* the list may include its orphans */
        free(children.at);
        return;
    }
    free(o->bystanders.at);
    o->bystanders = children;
}

void run_orphans_set_signal(struct run_orphans *o, int sig)
{
    o->signal = sig;
    o->signalled.n = 0;
}

bool run_orphans_find(struct run_orphans *o, const struct run_daemons *daemons, bool forward)
{
    bool found = false;
    struct run_pids children = orphans_read_children();
    for (size_t i = 0; i < children.n; i++) {
        pid_t pid = children.at[i];
        if (pids_contain(&o->bystanders, pid) || orphans_is_daemon(daemons, pid))
            continue;
        if (forward && !pids_contain(&o->signalled, pid) && pids_add(&o->signalled, pid))
            kill(pid, o->signal);
        found = true;
    }
    free(children.at);
    return found;
}
