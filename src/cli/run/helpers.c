/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The termination of a job's helpers after a SIGTERM that the job has handled.
 *
 * A trainer passes the signal on to the ranks that it has started, but does not know the processes
 * that its script has started with "&". Any of those may still have to save: a rank, an evaluation,
 * or a loop that copies checkpoints to the mount. While such a process sleeps, /proc does not tell
 * it from a monitor. Only programs that are known to save nothing therefore get the signal. A helper
 * that is not recognized only delays the unmount by --linger.
 */
#include "cli/run/helpers.h"

#include "base/proc.h"
#include "base/text.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>

/* ------------------------------------------------------------------ ranks */

void run_helpers_free(struct run_helpers *h)
{
    free(h->ranks.at);
}

static void ranks_add_tree(struct run_pids *ranks, pid_t pid)
{
    if (zc_proc_has_signal(pid, "SigCgt", SIGTERM))
        run_pids_add(ranks, pid);
    zc_autofree pid_t *children = zc_proc_children(pid);
    for (const pid_t *child = children; child && *child; child++)
        ranks_add_tree(ranks, *child);
}

void run_helpers_record(struct run_helpers *h, pid_t command)
{
    if (!h->terminated)
        ranks_add_tree(&h->ranks, command);
    h->terminated = true;
}

void run_helpers_protect_ranks(const struct run_helpers *h, struct run_orphans *orphans)
{
    for (size_t i = 0; i < h->ranks.n && orphans->signal.ssi_signo == SIGTERM; i++) {
        pid_t pid = h->ranks.at[i];
        if (run_orphans_lacks_signal(orphans, pid) && !zc_proc_has_signal(pid, "SigCgt", SIGTERM) &&
            !zc_proc_has_signal(pid, "SigBlk", SIGTERM))
            run_orphans_skip_signal(orphans, pid);
    }
}

/* ------------------------------------------------------------------ helpers */

static const char *last_component(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

/* Returns the name of a process's program, or for Python that of its script or module. The caller
 * frees it. Returns NULL if /proc hides it. */
static char *process_program(pid_t pid)
{
    char words[PATH_MAX] = "";
    zc_autofree char *path = zc_text_format("/proc/%d/cmdline", (int)pid);
    zc_autoclose int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    ssize_t n = fd < 0 ? 0 : read(fd, words, sizeof(words) - 1);
    if (n <= 0)
        return NULL;
    if (strncmp(last_component(words), "python", strlen("python")) != 0)
        return strdup(last_component(words));
    for (const char *w = words + strlen(words) + 1; w < words + n; w += strlen(w) + 1) {
        if (*w != '-')
            return strdup(last_component(w));
    }
    return NULL;
}

static bool process_is_helper(pid_t pid)
{
    static const char *const helpers[] = {"tensorboard", "tensorboard.main", "nvidia-smi", "dcgmi",
                                          "gpustat",     "amd-smi",          "vmstat",     "iostat",
                                          "mpstat",      "pidstat",          "sleep"};
    zc_autofree char *program = process_program(pid);
    for (size_t i = 0; program && i < ZC_ARRAY_SIZE(helpers); i++) {
        if (strcmp(program, helpers[i]) == 0)
            return true;
    }
    return false;
}

void run_helpers_stop(const struct run_helpers *h, struct run_orphans *orphans)
{
    for (size_t i = 0; h->terminated && i < orphans->awaited.n; i++) {
        pid_t pid = orphans->awaited.at[i];
        if (!run_orphans_lacks_signal(orphans, pid) || !process_is_helper(pid))
            continue;
        kill(pid, SIGTERM);
        run_orphans_skip_signal(orphans, pid);
    }
}
