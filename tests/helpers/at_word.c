/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that runs the shell command AT_WORD_RUN just before the process first sends
 * the message AT_WORD over a socket. The command finds the process's PID in AT_WORD_PID.
 */
#include <dlfcn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

ssize_t sendmsg(int fd, const struct msghdr *msg, int flags)
{
    static _Atomic int calls;
    ssize_t (*next)(int, const struct msghdr *, int) =
        (ssize_t (*)(int, const struct msghdr *, int))dlsym(RTLD_NEXT, "sendmsg");
    const char *word = getenv("AT_WORD"), *command = getenv("AT_WORD_RUN");
    char pid[12];
    if (word && command && msg->msg_iovlen && msg->msg_iov->iov_len >= strlen(word) &&
        memcmp(msg->msg_iov->iov_base, word, strlen(word)) == 0 &&
        atomic_fetch_add(&calls, 1) == 0) {
        snprintf(pid, sizeof(pid), "%d", (int)getpid());
        setenv("AT_WORD_PID", pid, 1);
        if (system(command) < 0) /* NOLINT(bugprone-command-processor): the test's script */
            abort();
    }
    return next(fd, msg, flags);
}
