/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Process descriptors on every supported kernel. A descriptor keeps referring to its process when
 * the process ID is reused.
 *
 * Where pidfd_open(2) is missing (before Linux 5.3) or a sandbox forbids it, the descriptor is that
 * of the directory /proc/PID. It cannot be polled, so use only these functions on it.
 */
#ifndef ZC_PIDFD_H
#define ZC_PIDFD_H

#include "base/base.h"

#include <signal.h>

/* Returns a descriptor that the caller closes, or -1 with errno set. */
int zc_pidfd_open(pid_t pid);

/* Waits for at most `ns` until all threads of the process have exited. Returns true if they
 * have. */
bool zc_pidfd_wait(int pidfd, int64_t ns);

/* Returns the status of a process that has been reaped, in the format of wait(2). Returns -1 until
 * then, and always before Linux 6.15. */
int zc_pidfd_exit_status(int pidfd);

/* Sends a signal, like pidfd_send_signal(2); `info` may be NULL. Returns 0, or -1 with errno
 * set. */
int zc_pidfd_signal(int pidfd, int sig, const siginfo_t *info);

#endif
