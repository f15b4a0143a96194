/* SPDX-License-Identifier: Apache-2.0 */
/* Process descriptors, with a fallback on /proc/PID for kernels that have no pidfds. */
#include "base/pidfd.h"

#include "base/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#define PIDFD_CHECK_US 10000 /* interval at which the fallback checks for the exit */

/* The layout and numbers of PIDFD_GET_INFO, which older headers lack. */
struct exit_query {
    uint64_t mask;
    uint8_t unused[52];
    int32_t status;
};
#define EXIT_QUERY _IOWR(0xff, 11, struct exit_query)
#define EXIT_QUERY_STATUS 8U

/* Whether /proc belongs to this process's PID namespace. If not, its IDs name other processes. */
static bool pidfd_proc_is_ours(void)
{
    char text[24] = "";
    return readlink("/proc/self", text, sizeof(text) - 1) > 0 && strtol(text, NULL, 10) == getpid();
}

int zc_pidfd_open(pid_t pid)
{
    char path[32];
    int fd = (int)syscall(SYS_pidfd_open, pid, 0);
    if (fd >= 0 || (errno != ENOSYS && errno != EPERM) || !pidfd_proc_is_ours())
        return fd;
    snprintf(path, sizeof(path), "/proc/%d", (int)pid);
    return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

int zc_pidfd_exit_status(int pidfd)
{
    struct exit_query query = {.mask = EXIT_QUERY_STATUS};
    return ioctl(pidfd, EXIT_QUERY, &query) == 0 && query.mask & EXIT_QUERY_STATUS ? query.status
                                                                                   : -1;
}

static bool pidfd_is_directory(int pidfd)
{
    struct stat st;
    return fstat(pidfd, &st) == 0 && S_ISDIR(st.st_mode);
}

/* Returns the ID of the process of a /proc/PID descriptor, 0 if it has exited, or -1 with errno
 * set. The main thread becomes a zombie while the other threads may still hold files. */
static pid_t pidfd_directory_pid(int pidfd)
{
    zc_autofree char *status = zc_proc_text("/proc/self/fd/%d/status", pidfd);
    if (!status)
        return errno == ENOENT || errno == ESRCH ? 0 : -1;
    const char *pid = strstr(status, "\nPid:");
    if (!pid || (strstr(status, "\nState:\tZ") && strstr(status, "\nThreads:\t1\n")))
        return 0;
    return (pid_t)strtol(pid + strlen("\nPid:"), NULL, 10);
}

bool zc_pidfd_wait(int pidfd, int64_t ns)
{
    if (!pidfd_is_directory(pidfd)) {
        struct pollfd p = {.fd = pidfd, .events = POLLIN};
        return poll(&p, 1, (int)ZC_MAX(ns / ZC_NS_PER_MS, (int64_t)0)) > 0;
    }
    int64_t until = zc_now_ns() + ns;
    while (pidfd_directory_pid(pidfd) != 0) {
        if (zc_now_ns() >= until)
            return false;
        usleep(PIDFD_CHECK_US);
    }
    return true;
}

int zc_pidfd_signal(int pidfd, int sig, const siginfo_t *info)
{
    if (!pidfd_is_directory(pidfd))
        return (int)syscall(SYS_pidfd_send_signal, pidfd, sig, info, 0);
    /* The ID could be reused only if the process exits, and the kernel cycles through all other
     * IDs, between this check and the signal. */
    pid_t pid = pidfd_directory_pid(pidfd);
    if (pid == 0)
        errno = ESRCH;
    if (pid <= 0)
        return -1;
    return info ? (int)syscall(SYS_rt_sigqueueinfo, pid, sig, info) : kill(pid, sig);
}
