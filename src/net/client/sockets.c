/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Socket management for an event loop: opens and closes curl's sockets and registers them with
 * epoll.
 *
 * curl asks to stop watching a socket when a request ends, and to watch it again when the next
 * request starts. To save these two system calls per request, an idle keep-alive socket stays in
 * the epoll set and is removed only if it reports an event while idle. This applies only to sockets
 * that this file's callbacks open and close, because a descriptor closed elsewhere would leave the
 * epoll set unnoticed.
 *
 * Input on an idle connection means that the server has closed it. curl 7.88 takes a connection
 * with an unread TLS alert for alive, and would send a request on it, so the loop discards the input.
 * curl 8.23 does not examine a connection that it has just used, so the loop also records the port.
 *
 * curl 7.88 closes a socket that is still connecting without the callback, and only then asks to
 * stop watching it. Another thread may own the descriptor by then, so that request makes no system
 * call either. The outdated entry is corrected when this loop gets the descriptor again.
 */
#include "net/client/net_priv.h"

#include "base/digest.h"
#include "base/log.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>

static struct net_sock *sockets_at(struct net_loop *l, int fd)
{
    return zc_grow(l->socks, l->n_socks, (size_t)fd + 1) ? &l->socks[fd] : NULL;
}

curl_socket_t net_socket_open(void *easy, curlsocktype purpose, struct curl_sockaddr *addr)
{
    struct zc_http_priv *p = ((struct net_easy *)easy)->p;
    struct net_loop *l = p->loop;
    uint64_t address = zc_hash64(0, &addr->addr, addr->addrlen);
    if (net_connect_avoids(p, address))
        return CURL_SOCKET_BAD;
    int fd = socket(addr->family, addr->socktype | SOCK_CLOEXEC, addr->protocol);
    l->no_socket = fd < 0 ? errno : 0;
    if (fd < 0)
        return CURL_SOCKET_BAD;
    struct net_sock *s = sockets_at(l, fd);
    if (s)
        *s = (struct net_sock){.ours = true, .opened_ns = l->now_ns, .address = address};
    return fd;
}

int net_socket_close(void *loop, curl_socket_t fd)
{
    struct net_loop *l = loop;
    if ((size_t)fd < l->n_socks) {
        l->n_dead -= l->socks[fd].dead_port != 0;
        l->socks[fd] = (struct net_sock){0};
    }
    return close(fd);
}

/* Returns true if curl is waiting for the response on this socket while sendfile.c still has body
 * bytes to send. */
static bool sockets_pushes(const struct net_sock *s)
{
    return s->ours && s->wanted == EPOLLIN && net_push_is_due(s->pushes);
}

static int sockets_watch(struct net_loop *l, int fd, struct net_sock *s, unsigned char events)
{
    struct epoll_event ev = {.events = events, .data.fd = fd};
    int op = EPOLL_CTL_DEL;
    if (events)
        op = s->in_epoll ? EPOLL_CTL_MOD : EPOLL_CTL_ADD;
    int r = epoll_ctl(l->epfd, op, fd, &ev);
    if (r < 0 && op == EPOLL_CTL_MOD && errno == ENOENT) {
        /* curl has closed the socket, and reused the descriptor for its resolver. */
        s->ours = false;
        r = epoll_ctl(l->epfd, EPOLL_CTL_ADD, fd, &ev);
    }
    if (r < 0 && op != EPOLL_CTL_DEL) {
        zc_err("epoll_ctl on a connection: %s", strerror(errno));
        return -1;
    }
    s->in_epoll = events;
    return 0;
}

int net_socket_wanted(CURL *curl, curl_socket_t fd, int what, void *loop, void *unused)
{
    struct net_loop *l = loop;
    struct net_sock *s = sockets_at(l, fd);
    if (!s)
        return -1;
    unsigned char events = 0;
    if (what == CURL_POLL_IN || what == CURL_POLL_INOUT)
        events |= EPOLLIN;
    if (what == CURL_POLL_OUT || what == CURL_POLL_INOUT)
        events |= EPOLLOUT;
    char *easy = NULL;
    if (events)
        curl_easy_getinfo(curl, CURLINFO_PRIVATE, &easy);
    struct zc_http_priv *p = easy ? ((struct net_easy *)(void *)easy)->p : NULL;
    if (p) {
        p->fd = fd;
        s->request = p;
    }
    s->pushes = p && p->pushes ? p : NULL;
    s->wanted = events;
    events |= sockets_pushes(s) ? EPOLLOUT : 0;
    if (events == s->in_epoll || (!events && s->ours))
        return 0;
    return sockets_watch(l, fd, s, events);
}

/* Adds the connection of a request that ended without ever waiting for it to the epoll set. */
static void sockets_watch_unseen(struct net_loop *l, const struct zc_http_priv *p)
{
    curl_socket_t fd = CURL_SOCKET_BAD;
    curl_easy_getinfo(p->easy->curl, CURLINFO_ACTIVESOCKET, &fd);
    if ((size_t)fd < l->n_socks && l->socks[fd].ours && !l->socks[fd].in_epoll)
        sockets_watch(l, fd, &l->socks[fd], EPOLLIN);
}

void net_sockets_forget(struct net_loop *l, const struct zc_http_priv *p)
{
    struct net_sock *s = p->fd >= 0 && l->socks[p->fd].request == p ? &l->socks[p->fd] : NULL;
    if (s)
        s->request = NULL;
    if (p->answered && (!s || !s->ours))
        sockets_watch_unseen(l, p);
    for (size_t i = 0; p->pushes && i < l->n_socks; i++)
        if (l->socks[i].pushes == p)
            l->socks[i].pushes = NULL;
}

static uint16_t sockets_own_port(int fd)
{
    struct sockaddr_in6 own = {0}; /* The port of an IPv4 address is at the same offset. */
    socklen_t size = sizeof(own);
    return getsockname(fd, (struct sockaddr *)&own, &size) == 0 ? ntohs(own.sin6_port) : 0;
}

bool net_socket_is_dead(const struct net_loop *l, int own_port)
{
    for (size_t i = 0; l->n_dead && own_port && i < l->n_socks; i++)
        if (l->socks[i].dead_port == own_port)
            return true;
    return false;
}

/* Handles an event that curl does not wait for. An idle connection with input is left at its end of
 * file, where curl recognizes that it is dead. */
static void sockets_unwanted_event(struct net_loop *l, int fd, struct net_sock *s)
{
    char input[512];
    if (!s->ours || s->request) {
        sockets_watch(l, fd, s, 0);
        return;
    }
    if (recv(fd, input, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN) {
        sockets_watch(l, fd, s, EPOLLIN); /* The event was meant for the last request. */
        return;
    }
    if (!s->dead_port) {
        s->dead_port = sockets_own_port(fd);
        l->n_dead += s->dead_port != 0;
    }
    shutdown(fd, SHUT_RDWR);
    while (recv(fd, input, sizeof(input), MSG_DONTWAIT) > 0) {
    }
    sockets_watch(l, fd, s, 0);
}

void net_socket_event(struct net_loop *l, const struct epoll_event *ev)
{
    int fd = ev->data.fd, running;
    struct net_sock *s = &l->socks[fd];
    if (!s->in_epoll)
        return; /* an earlier event in this batch closed the socket */
    if (!s->wanted) {
        sockets_unwanted_event(l, fd, s);
        return;
    }
    uint32_t events = ev->events;
    /* While the kernel processes a reset, EPOLLERR comes alone. curl would then fail the transfer,
     * instead of reading the error and repeating the request on a new connection. */
    if (events & (EPOLLERR | EPOLLHUP))
        events |= s->wanted;
    if (sockets_pushes(s) && events & EPOLLOUT) {
        net_push(s->pushes, fd);
        if (!sockets_pushes(s))
            sockets_watch(l, fd, s, s->wanted);
        events &= ~(uint32_t)EPOLLOUT;
        if (!events)
            return;
    }
    int mask = (events & EPOLLIN ? CURL_CSELECT_IN : 0) |
               (events & EPOLLOUT ? CURL_CSELECT_OUT : 0) |
               (events & (EPOLLERR | EPOLLHUP) ? CURL_CSELECT_ERR : 0);
    curl_multi_socket_action(l->multi, fd, mask, &running);
}
