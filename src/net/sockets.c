/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sockets of a loop's connections, and what of them epoll watches.
 *
 * curl asks to stop watching a socket whenever a request ends, and to watch it again when the next
 * one begins. A keep-alive connection is left in the epoll set instead and dropped only if
 * something happens on it meanwhile: that saves two system calls a request. It is done for sockets
 * that our own callbacks open and close, because a descriptor that was closed behind our back
 * leaves the set without a word.
 */
#include "net/net_priv.h"

#include "base/log.h"

#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>

static struct net_sock *sockets_at(struct net_loop *l, int fd)
{
    return zc_grow(l->socks, l->n_socks, (size_t)fd + 1) ? &l->socks[fd] : NULL;
}

curl_socket_t net_socket_open(void *loop, curlsocktype purpose, struct curl_sockaddr *addr)
{
    struct net_loop *l = loop;
    int fd = socket(addr->family, addr->socktype | SOCK_CLOEXEC, addr->protocol);
    l->no_socket = fd < 0 ? errno : 0;
    if (fd < 0)
        return CURL_SOCKET_BAD;
    struct net_sock *s = sockets_at(l, fd);
    if (s)
        *s = (struct net_sock){.ours = true};
    return fd;
}

int net_socket_close(void *loop, curl_socket_t fd)
{
    struct net_loop *l = loop;
    if ((size_t)fd < l->n_socks)
        l->socks[fd] = (struct net_sock){0};
    return close(fd);
}

/* Does curl wait for the answer to a request whose body is on its way? */
static bool sockets_pushes(const struct net_sock *s)
{
    return s->ours && s->wanted == EPOLLIN && net_push_is_due(s->pushes);
}

static int sockets_watch(struct net_loop *l, int fd, struct net_sock *s, unsigned char events)
{
    struct epoll_event ev = {.events = events, .data.fd = fd};
    int op = !events ? EPOLL_CTL_DEL : s->in_epoll ? EPOLL_CTL_MOD : EPOLL_CTL_ADD;
    if (epoll_ctl(l->epfd, op, fd, &ev) < 0) {
        if (op != EPOLL_CTL_DEL) {
            zc_err("epoll_ctl on a connection: %s", strerror(errno));
            return -1;
        }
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
    s->pushes = p && p->pushes ? p : NULL;
    s->wanted = events;
    events |= sockets_pushes(s) ? EPOLLOUT : 0;
    if (events == s->in_epoll || (!events && s->ours && s->in_epoll == EPOLLIN))
        return 0;
    return sockets_watch(l, fd, s, events);
}

void net_sockets_forget(struct net_loop *l, const struct zc_http_priv *p)
{
    for (size_t i = 0; i < l->n_socks; i++)
        if (l->socks[i].pushes == p)
            l->socks[i].pushes = NULL;
}

void net_socket_event(struct net_loop *l, const struct epoll_event *ev)
{
    int fd = ev->data.fd, running;
    struct net_sock *s = &l->socks[fd];
    if (!s->in_epoll)
        return; /* closed by an event before this one */
    if (!s->wanted) {
        sockets_watch(l, fd, s, 0);
        return;
    }
    uint32_t events = ev->events;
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
