/* SPDX-License-Identifier: Apache-2.0 */
/* The process of the new daemon in an upgrade: its start, its error message and its end. */
#include "daemon/handover/upgrade_process.h"

#include "base/close_fds.h"
#include "daemon/handover/upgrade_command.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>

#define PROCESS_SOCKET_FD 3
#define PROCESS_END_NS (5 * ZC_NS_PER_S)

/* Builds the new daemon's environment: this process's variables plus `variable`, which names the
 * handover socket. The strings are not copied. */
static char **process_environment(char *variable)
{
    size_t n = 0, k = 0;
    while (environ[n])
        n++;
    char **env = calloc(n + 2, sizeof(*env));
    for (size_t i = 0; env && i < n; i++) {
        if (strncmp(environ[i], ZC_HANDOVER_VARIABLE "=", strlen(ZC_HANDOVER_VARIABLE) + 1) != 0)
            env[k++] = environ[i];
    }
    if (env)
        env[k] = variable;
    return env;
}

/* Duplicates a descriptor to a high number, so that it cannot collide with the fixed numbers that
 * the child gets. */
static int process_high_fd(int fd)
{
    return fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, 16);
}

static int process_spawn(struct zc_upgrade_process *p, const char *program,
                         const struct zc_upgrade_call *call, int peer)
{
    posix_spawn_file_actions_t fa;
    posix_spawnattr_t at;
    sigset_t none, all;
    char variable[40];
    snprintf(variable, sizeof(variable), ZC_HANDOVER_VARIABLE "=%d", PROCESS_SOCKET_FD);
    zc_autofree char **env = process_environment(variable);
    zc_autoclose int sock = process_high_fd(peer), file = process_high_fd(call->file),
                     stderr_fd = process_high_fd(p->stderr_fd);
    if (!env || sock < 0 || stderr_fd < 0 || (file < 0 && call->file >= 0))
        return -ENOMEM;
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawn_file_actions_init(&fa);
    posix_spawnattr_init(&at);
    int r = posix_spawn_file_actions_addopen(&fa, 0, "/dev/null", O_RDWR, 0);
    r = r ? r : posix_spawn_file_actions_adddup2(&fa, 0, 1);
    r = r ? r : posix_spawn_file_actions_adddup2(&fa, stderr_fd, 2);
    r = r ? r : posix_spawn_file_actions_adddup2(&fa, sock, PROCESS_SOCKET_FD);
    if (file >= 0)
        r = r ? r : posix_spawn_file_actions_adddup2(&fa, file, ZC_UPGRADE_FILE_FD);
    r = r ? r : zc_spawn_close_from(&fa, PROCESS_SOCKET_FD + 1 + (file >= 0));
    r = r ? r : posix_spawnattr_setsigmask(&at, &none);
    r = r ? r : posix_spawnattr_setsigdefault(&at, &all);
    r = r ? r : posix_spawnattr_setpgroup(&at, 0);
    r = r ? r
          : posix_spawnattr_setflags(&at, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                              POSIX_SPAWN_SETPGROUP);
    r = r ? r : posix_spawn(&p->pid, program, &fa, &at, call->argv, env);
    posix_spawn_file_actions_destroy(&fa);
    posix_spawnattr_destroy(&at);
    p->group = r ? 0 : p->pid;
    p->pid = p->group;
    return -r;
}

static int process_start(struct zc_upgrade_process *p, const char *program,
                         const struct zc_upgrade_call *call, struct zc_error *err)
{
    int pair[2] = {-1, -1}, r;
    p->stderr_fd = memfd_create("zcache-upgrade", MFD_CLOEXEC);
    if (p->stderr_fd < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0)
        r = -errno;
    else
        r = process_spawn(p, program, call, pair[1]);
    p->sock = pair[0];
    if (pair[1] >= 0)
        close(pair[1]);
    return r < 0 ? zc_error_set(err, r, "cannot run '%.500s': %s", program, strerror(-r)) : 0;
}

int zc_upgrade_process_start(struct zc_upgrade_process *p, struct zc_daemon *d, const char *program,
                             struct zc_error *err)
{
    struct zc_upgrade_call call;
    *p = (struct zc_upgrade_process){.sock = -1, .stderr_fd = -1};
    int r = zc_upgrade_call_make(d, &call, err);
    if (r == 0)
        r = process_start(p, program, &call, err);
    zc_upgrade_call_free(&call);
    return r;
}

/* Waits up to wait_ns for the command to exit. Returns true if it has exited. */
static bool process_wait(struct zc_upgrade_process *p, int64_t wait_ns)
{
    int64_t until = zc_now_ns() + wait_ns;
    while (p->pid) {
        pid_t r = waitpid(p->pid, &p->status, WNOHANG);
        if (r == p->pid || (r < 0 && errno != EINTR))
            p->pid = 0;
        else if (zc_now_ns() >= until)
            return false;
        else
            usleep(5000);
    }
    return true;
}

/* Kills a new daemon that did not take over, and waits until its socket closes, because it may
 * write to the cache until then. Returns false if that does not happen in time. */
static bool process_kill(struct zc_upgrade_process *p)
{
    struct pollfd event = {.fd = p->sock, .events = POLLIN};
    int64_t until = zc_now_ns() + PROCESS_END_NS;
    char text[ZC_UPGRADE_MESSAGE_MAX];
    if (p->group <= 0)
        return true;
    kill(-p->group, SIGKILL);
    while (zc_now_ns() < until) {
        if (poll(&event, 1, ZC_HANDOVER_POLL_MS) > 0 && recv(p->sock, text, sizeof(text), 0) <= 0)
            return true;
    }
    return false;
}

/* After a takeover the new daemon is in its own session, so only the command remains. */
bool zc_upgrade_process_end(struct zc_upgrade_process *p, bool taken_over)
{
    bool ended = taken_over || process_kill(p);
    if (!process_wait(p, PROCESS_END_NS)) {
        kill(p->pid, SIGKILL);
        process_wait(p, PROCESS_END_NS);
    }
    if (p->sock >= 0)
        close(zc_steal_fd(&p->sock));
    if (p->stderr_fd >= 0)
        close(zc_steal_fd(&p->stderr_fd));
    return ended;
}

/* The message is the first line of the command's standard error that is not a note. */
int zc_upgrade_process_failure(struct zc_upgrade_process *p, struct zc_error *err)
{
    static const char own[] = "zcache: ", note[] = "zcache: note:";
    char text[4096], *rest = NULL;
    process_wait(p, PROCESS_END_NS);
    ssize_t n = pread(p->stderr_fd, text, sizeof(text) - 1, 0);
    text[ZC_MAX(n, (ssize_t)0)] = '\0';
    for (char *s = strtok_r(text, "\n", &rest); s; s = strtok_r(NULL, "\n", &rest)) {
        if (strncmp(s, note, strlen(note)) == 0)
            continue;
        s += strncmp(s, own, strlen(own)) == 0 ? strlen(own) : 0;
        return zc_error_set(err, -EIO, "the new program failed: %.900s", s);
    }
    if (p->pid == 0 && WIFSIGNALED(p->status))
        return zc_error_set(err, -EIO, "the new program was ended by signal %d (%s)",
                            WTERMSIG(p->status), strsignal(WTERMSIG(p->status)));
    return zc_error_set(err, -EIO, "the new program ended without a message");
}

int zc_upgrade_process_check(const struct zc_daemon *d, const char *program,
                             const struct zc_buf *file, int64_t until_ns, struct zc_error *err)
{
    struct zc_upgrade_call call;
    struct zc_upgrade_process p = {.sock = -1, .stderr_fd = -1};
    int r = zc_upgrade_call_make_check(d, file, &call, err);
    if (r == 0)
        r = process_start(&p, program, &call, err);
    zc_upgrade_call_free(&call);
    if (r == 0 && !process_wait(&p, until_ns - zc_now_ns()))
        r = zc_error_set(err, -ETIMEDOUT,
                         "the new program has not checked the added sources within --timeout");
    else if (r == 0 && p.status != 0)
        r = zc_upgrade_process_failure(&p, err);
    if (p.pid == 0) /* it has exited, so its ID may be reused */
        p.group = 0;
    zc_upgrade_process_end(&p, false);
    return r;
}
