/* SPDX-License-Identifier: Apache-2.0 */
/* Inspection of a thread that waits for a request: its pending signals, and whether it exits. */
#include "fs/file/internal.h"

#include "base/proc.h"

#include <signal.h>
#include <string.h>
#include <sys/syscall.h>

#define SIGNAL_BIT(signal) ((uint64_t)1 << ((signal) - 1))
/* The signals whose default action does not end the process. */
#define CALLER_HARMLESS                                                                            \
    (SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGCONT) | SIGNAL_BIT(SIGURG) | SIGNAL_BIT(SIGWINCH) |       \
     SIGNAL_BIT(SIGSTOP) | SIGNAL_BIT(SIGTSTP) | SIGNAL_BIT(SIGTTIN) | SIGNAL_BIT(SIGTTOU))

static uint64_t caller_signals(const char *status, const char *key)
{
    const char *at = strstr(status, key);
    return at ? strtoull(at + strlen(key), NULL, 16) : 0;
}

static enum zc_caller_state caller_exit_state(pid_t thread)
{
    switch (process_state_of(thread)) {
    case PROCESS_RUNNING: /* a kernel thread */
        return ZC_CALLER_LIVE;
    case PROCESS_HIDDEN:
        return ZC_CALLER_HIDDEN;
    case PROCESS_EXITING:
        return ZC_CALLER_EXITING;
    default:
        return ZC_CALLER_DYING;
    }
}

enum zc_caller_state zc_file_caller_state(struct zc_files *fs, pid_t thread)
{
    zc_autofree char *status =
        thread > 0 && fs->proc_usable ? zc_proc_text("/proc/%d/status", thread) : NULL;
    if (!status)
        return ZC_CALLER_HIDDEN;
    if (!strstr(status, "\nVmSize:")) /* an exiting thread loses its memory before its files */
        return caller_exit_state(thread);
    /* The kernel turns most fatal signals into SIGKILL, but not one that dumps core or that
     * arrives while another signal is pending. */
    uint64_t pending = caller_signals(status, "\nSigPnd:") | caller_signals(status, "\nShdPnd:");
    pending &= ~(caller_signals(status, "\nSigBlk:") | caller_signals(status, "\nSigIgn:"));
    if (pending & ~(caller_signals(status, "\nSigCgt:") | CALLER_HARMLESS))
        return ZC_CALLER_DYING;
    return pending & SIGNAL_BIT(SIGINT) ? ZC_CALLER_INTERRUPTED : ZC_CALLER_LIVE;
}

bool zc_file_caller_reads(pid_t thread)
{
    zc_autofree char *text = zc_proc_text("/proc/%d/syscall", thread);
    char *end = text;
    long call = text ? strtol(text, &end, 10) : -1;
    return end != text &&
           (call == SYS_read || call == SYS_pread64 || call == SYS_readv || call == SYS_preadv ||
            call == SYS_preadv2 || call == SYS_sendfile || call == SYS_splice);
}

pid_t zc_file_mapper(struct zc_files *fs, uint64_t handle)
{
    struct handle *h = handle_get(fs, handle);
    if (!h)
        return 0;
    pid_t process = h->mapper ? h->mapper : atomic_load(&h->opener); /* after a handover */
    handle_unref(h);
    return process;
}

bool zc_file_is_open(struct zc_files *fs, uint64_t handle)
{
    struct handle *h = handle_get(fs, handle);
    if (!h)
        return false;
    handle_unref(h);
    return true;
}
