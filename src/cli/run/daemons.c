/* SPDX-License-Identifier: Apache-2.0 */
/* The supervisor's side of the supervisor protocol. The socket has an abstract name, so a killed
 * supervisor leaves no file. Such a name has no permissions, so both sides check the peer's user. */
#include "cli/run/daemons.h"

#include "base/fd_message.h"
#include "control/client/job.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

int run_daemons_listen(struct run_daemons *all, struct zc_error *err)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    socklen_t size = sizeof(at);
    int sock = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    all->listener = sock;
    /* For an empty address, the kernel chooses a free name of five hexadecimal digits. */
    if (sock < 0 || bind(sock, (const struct sockaddr *)&at, sizeof(at.sun_family)) < 0 ||
        listen(sock, RUN_DAEMONS_MAX) < 0 || getsockname(sock, (struct sockaddr *)&at, &size) < 0)
        return zc_error_set(err, -errno, "cannot create a socket for the daemon: %s",
                            strerror(errno));
    snprintf(all->argument, sizeof(all->argument), ZC_SUPERVISOR_ARGUMENT "%.16s", at.sun_path + 1);
    return 0;
}

void run_daemons_free(struct run_daemons *all)
{
    for (size_t i = 0; i < all->n; i++)
        close(all->running[i].sock);
    if (all->listener >= 0)
        close(all->listener);
    run_point_release(&all->point);
    run_bare_free(&all->bare);
    run_report_free(&all->report);
}

/* Takes the pending messages of a connection. Returns false if it has ended, or is no daemon's. */
static bool daemons_receive(struct run_daemons *all, int sock)
{
    char message[ZC_SUPERVISOR_MESSAGE_MAX];
    int fds[ZC_FD_MESSAGE_MAX_FDS];
    while (poll(&(struct pollfd){.fd = sock, .events = POLLIN}, 1, 0) == 1) {
        int n = zc_fd_message_receive(sock, message, sizeof(message), fds);
        /* The exit of a daemon that has not read its message resets the connection once, ahead of
         * the messages that it has sent. */
        if (n == -ECANCELED)
            n = zc_fd_message_receive(sock, message, sizeof(message), fds);
        if (n < 0)
            return false;
        if (message[0] == ZC_SUPERVISOR_BARE && n > 0 && all->bare.fd < 0)
            all->bare.fd = fds[--n];
        while (n > 0)
            close(fds[--n]);
        if (message[0] == ZC_SUPERVISOR_RELEASE) {
            all->job_unmounts = true;
            run_point_release(&all->point);
            return false;
        }
        run_report_add_message(&all->report, message);
    }
    return true;
}

/* Accepts one connection. Returns false if none is pending. */
static bool daemons_accept(struct run_daemons *all)
{
    struct ucred peer;
    socklen_t size = sizeof(peer);
    zc_autoclose int sock = accept4(all->listener, NULL, NULL, SOCK_CLOEXEC);
    if (sock < 0)
        return false;
    if (getsockopt(sock, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
        (peer.uid == geteuid() || peer.uid == 0) && peer.pid > 0 && all->n < RUN_DAEMONS_MAX &&
        daemons_receive(all, sock)) {
        zc_fd_message_send(sock, (char[]){ZC_SUPERVISOR_STDERR, 0}, &(int){STDERR_FILENO}, 1);
        if (all->stopping)
            shutdown(sock, SHUT_WR);
        all->running[all->n++] = (struct run_daemon){zc_steal_fd(&sock), peer.pid};
    }
    return true;
}

void run_daemons_poll(struct run_daemons *all, int other, int timeout_ms)
{
    struct pollfd fds[RUN_DAEMONS_MAX + 2] = {{other, POLLIN}, {all->listener, POLLIN}};
    for (size_t i = 0; i < all->n; i++)
        fds[i + 2] = (struct pollfd){all->running[i].sock, POLLIN};
    poll(fds, all->n + 2, timeout_ms);
    for (size_t i = all->n; i-- > 0;) {
        if (daemons_receive(all, all->running[i].sock))
            continue;
        close(all->running[i].sock);
        all->running[i] = all->running[--all->n];
    }
    /* This comes last: a new daemon connects before the old one exits, so `n` stays above 0. */
    while (daemons_accept(all))
        continue;
}

void run_daemons_stop(struct run_daemons *all)
{
    all->stopping = true;
    for (size_t i = 0; i < all->n; i++)
        shutdown(all->running[i].sock, SHUT_WR);
}

void run_daemons_kill(const struct run_daemons *all)
{
    for (size_t i = 0; i < all->n; i++)
        kill(all->running[i].pid, SIGKILL);
}
