/* SPDX-License-Identifier: Apache-2.0 */
/*
 * step_calls SOCKET COMMAND...: runs a command, and pauses its processes before each system call
 * that may change a file. At each pause it sends a byte to the descriptor SOCKET and waits for one,
 * so that a test can record every state that a kill could leave behind.
 */
#include <err.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static bool may_change_files(pid_t thread)
{
    struct __ptrace_syscall_info call = {0};
    if (ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof(call), &call) < 0 ||
        call.op != PTRACE_SYSCALL_INFO_ENTRY)
        return false;
    switch (call.entry.nr) { /* the most frequent calls that change nothing */
    case SYS_close:
    case SYS_futex:
    case SYS_lseek:
    case SYS_mmap:
    case SYS_mprotect:
    case SYS_newfstatat:
    case SYS_read:
    case SYS_rt_sigaction:
    case SYS_rt_sigprocmask:
        return false;
    default:
        return true;
    }
}

int main(int argc, char **argv)
{
    if (argc < 3)
        errx(2, "usage: step_calls SOCKET COMMAND...");
    int test = (int)strtol(argv[1], NULL, 10), status, result = 1;
    pid_t command = fork();
    if (command == 0) {
        close(test);
        raise(SIGSTOP);
        execvp(argv[2], argv + 2);
        err(2, "%s", argv[2]);
    }
    long options = PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK |
                   PTRACE_O_TRACECLONE | PTRACE_O_EXITKILL;
    if (command < 0 || waitpid(command, &status, WUNTRACED) < 0)
        err(2, "cannot start %s", argv[2]);
    if (ptrace(PTRACE_SEIZE, command, 0L, options) < 0) {
        kill(command, SIGKILL);
        err(2, "cannot trace %s", argv[2]);
    }
    kill(command, SIGCONT);
    for (pid_t thread; (thread = waitpid(-1, &status, __WALL)) > 0;) {
        if (!WIFSTOPPED(status)) {
            if (thread == command)
                result = status != 0;
            continue;
        }
        char byte = 0;
        bool at_call = WSTOPSIG(status) == (SIGTRAP | 0x80), at_event = status >> 16;
        if (at_call && may_change_files(thread) &&
            (write(test, &byte, 1) != 1 || read(test, &byte, 1) != 1))
            errx(2, "the test has closed its socket");
        ptrace(PTRACE_SYSCALL, thread, 0L, at_call || at_event ? 0L : (long)WSTOPSIG(status));
    }
    return result;
}
