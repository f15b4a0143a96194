/* SPDX-License-Identifier: Apache-2.0 */
/* The recognition of a job's mount, from /proc alone, so that it also works while the daemon does not
 * respond. The supervisor is a subreaper, and therefore the parent of each of its daemons. */
#include "control/client/job.h"

#include "base/fd_message.h"
#include "base/proc.h"
#include "base/text.h"

#include <argz.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

#define JOB_COMMAND_MAX 100
#define JOB_RELEASE_MS 5000

/* The start of a process's command line. */
struct job_arguments {
    char text[8192];
    size_t length;
};

static void job_read_arguments(pid_t pid, struct job_arguments *out)
{
    char path[40];
    snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)pid);
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? 0 : read(fd, out->text, sizeof(out->text) - 1);
    out->length = n > 0 ? (size_t)n : 0;
    out->text[out->length] = '\0';
}

/* Returns "" if there are fewer arguments. */
static const char *job_argument(const struct job_arguments *all, unsigned index)
{
    const char *word = argz_next(all->text, all->length, NULL);
    while (word && index-- > 0)
        word = argz_next(all->text, all->length, word);
    return word ? word : "";
}

static uint64_t job_status_number(pid_t pid, const char *name)
{
    char path[40];
    snprintf(path, sizeof(path), "/proc/%d/status", (int)pid);
    return zc_proc_number(path, name);
}

/* Returns the name of the supervisor's socket in a daemon's arguments, or NULL. */
static const char *job_socket_name(const struct job_arguments *daemon)
{
    const char *word = job_argument(daemon, 2);
    size_t length = strlen(ZC_SUPERVISOR_ARGUMENT);
    return strncmp(word, ZC_SUPERVISOR_ARGUMENT, length) == 0 ? word + length : NULL;
}

int zc_job_connect(const char *name, uid_t uid)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    struct ucred peer;
    socklen_t peer_size = sizeof(peer);
    size_t length = strnlen(name, sizeof(at.sun_path) - 1);
    memcpy(at.sun_path + 1, name, length);
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + length);
    zc_autoclose int sock = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (sock < 0 || connect(sock, (const struct sockaddr *)&at, size) < 0 ||
        getsockopt(sock, SOL_SOCKET, SO_PEERCRED, &peer, &peer_size) < 0)
        return -errno;
    return peer.uid == uid ? zc_steal_fd(&sock) : -EPERM;
}

pid_t zc_job_supervisor(pid_t daemon)
{
    struct job_arguments arguments;
    job_read_arguments(daemon, &arguments);
    if (!job_socket_name(&arguments))
        return 0;
    pid_t parent = (pid_t)job_status_number(daemon, "PPid");
    zc_autofree char *command = zc_job_command(parent);
    return command ? parent : 0;
}

/* The program's name is no evidence: a link can give zcache any, and other programs also have a
 * command "run". */
static bool job_has_daemon(pid_t parent)
{
    zc_autofree pid_t *children = zc_proc_children(parent);
    for (const pid_t *pid = children; pid && *pid; pid++) {
        struct job_arguments child;
        job_read_arguments(*pid, &child);
        if (job_socket_name(&child))
            return true;
    }
    return false;
}

char *zc_job_command(pid_t supervisor)
{
    struct job_arguments all;
    job_read_arguments(supervisor, &all);
    if (strcmp(job_argument(&all, 1), "run") != 0 || !job_has_daemon(supervisor))
        return NULL;
    const char *dashes = memmem(all.text, all.length, "\0--\0", 4);
    size_t start = dashes ? (size_t)(dashes - all.text) + 4 : all.length;
    argz_stringify(all.text, all.length, ' ');
    zc_text_one_line(all.text + start);
    return strndup(all.text + start, JOB_COMMAND_MAX);
}

static bool job_has_caller(pid_t supervisor)
{
    pid_t pid = getppid();
    while (pid > 0 && pid != supervisor)
        pid = (pid_t)job_status_number(pid, "PPid");
    return pid > 0;
}

void zc_job_release_mount(pid_t daemon)
{
    struct job_arguments arguments;
    job_read_arguments(daemon, &arguments);
    const char *name = job_socket_name(&arguments);
    pid_t supervisor = zc_job_supervisor(daemon);
    if (!name || !supervisor || !job_has_caller(supervisor))
        return;
    zc_autoclose int sock = zc_job_connect(name, (uid_t)job_status_number(supervisor, "Uid"));
    if (sock >= 0 && zc_fd_message_send(sock, (char[]){ZC_SUPERVISOR_RELEASE, 0}, NULL, 0) == 0)
        poll(&(struct pollfd){.fd = sock, .events = POLLRDHUP}, 1, JOB_RELEASE_MS);
}
