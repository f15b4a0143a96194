/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The TLS handshakes in progress on one event loop.
 *
 * With epoll, libmicrohttpd considers a connection readable from its first byte until the end of its
 * handshake, and retries the handshake without a pause while the client computes or the network
 * delays. A connection whose handshake waits for the client is therefore suspended between two
 * calls of MHD_run, and resumed when its socket is readable.
 */
#include "net/server/internal.h"

#include <errno.h>
#include <microhttpd.h>
#include <sys/epoll.h>

#define HANDSHAKE_EVENTS 64

int server_handshakes_init(struct server_handshakes *all)
{
    zc_list_init(&all->running);
    zc_list_init(&all->suspended);
    all->events = epoll_create1(EPOLL_CLOEXEC);
    return all->events < 0 ? -errno : 0;
}

static void handshake_move(struct server_loop_conn *c, struct zc_list *to)
{
    zc_list_del(&c->handshake_link);
    zc_list_push_back(to, &c->handshake_link);
}

static bool handshake_is_complete(gnutls_session_t session)
{
    char *description = gnutls_session_get_desc(session); /* NULL during the handshake */
    bool complete = description != NULL;
    gnutls_free(description);
    return complete;
}

void server_handshakes_suspend(struct server_handshakes *all)
{
    zc_list_each_safe (struct server_loop_conn, c, &all->running, handshake_link) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};
        if (handshake_is_complete(c->tls)) {
            zc_list_del(&c->handshake_link);
        } else if (gnutls_record_get_direction(c->tls) == 0 &&
                   epoll_ctl(all->events, EPOLL_CTL_ADD, c->fd, &event) == 0) {
            MHD_suspend_connection(c->conn);
            handshake_move(c, &all->suspended);
        }
    }
}

static void handshake_resume(struct server_handshakes *all, struct server_loop_conn *c)
{
    epoll_ctl(all->events, EPOLL_CTL_DEL, c->fd, NULL);
    MHD_resume_connection(c->conn);
    handshake_move(c, &all->running);
}

void server_handshakes_resume(struct server_handshakes *all)
{
    struct epoll_event events[HANDSHAKE_EVENTS];
    int n = epoll_wait(all->events, events, HANDSHAKE_EVENTS, 0);
    for (int i = 0; i < n; i++)
        handshake_resume(all, events[i].data.ptr);
}

void server_handshakes_end(struct server_handshakes *all)
{
    if (all->events < 0)
        return;
    zc_list_each_safe (struct server_loop_conn, c, &all->suspended, handshake_link)
        handshake_resume(all, c);
    close(all->events);
}
