/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The library on threads of this file, which share all connections. Between two runs of the library nothing is read,
 * so a thread can tell which connections have no request. It closes these when their client is late: the library
 * closes a connection only if nothing moves, and a client that sends a byte of its headers now and then would keep one
 * for ever.
 *
 * Another process may take the server over. It gets the listening socket, where new clients wait meanwhile. This one
 * answers the requests that have begun, and closes each connection between two requests, which clients expect of idle
 * ones: they connect again.
 */
#include "http/internal.h"

#include "base/state.h"
#include "base/thread.h"

#include <errno.h>
#include <linux/sockios.h>
#include <microhttpd.h>
#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>

#define LOOP_ACCEPTS 10   /* new clients at once, before others get their turn */
#define LOOP_LOOK_MS 2000 /* between looks for clients that are late */
#define LOOP_MOST_MS 60000
#define LOOP_FULL_MS 100 /* between attempts to accept while there is no descriptor or memory */
#define LOOP_HELD_MS 20
#define LOOP_FIRST_NS (500 * ZC_NS_PER_MS) /* for the first request of a new connection */

struct server_loop {
    struct server_loops *all;
    struct MHD_Daemon *mhd;
    int events; /* the library's */
    int wake;
    pthread_t thread;
    bool runs;
    bool rests; /* guarded by the lock: no connection is left since the server is held */
    /* The thread's own. */
    struct zc_list conns;
    unsigned n;
    bool full; /* there was no descriptor or memory for a client */
    int64_t looked_ns;
};

struct server_loops {
    int listener;
    unsigned most; /* connections of a loop */
    _Atomic bool held, ends;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    unsigned n;
    struct server_loop at[];
};

/* ------------------------------------------------------------------ connections */

void server_loop_add(struct server_loops *a, struct server_loop_conn *c,
                     struct MHD_Connection *conn, unsigned silent_s)
{
    const union MHD_ConnectionInfo *in = MHD_get_connection_info(conn, MHD_CONNECTION_INFO_DAEMON);
    struct MHD_Daemon *mhd = in->daemon;
    struct server_loop *l = a->at;
    while (l->mhd != mhd)
        l++;
    in = MHD_get_connection_info(conn, MHD_CONNECTION_INFO_CONNECTION_FD);
    *c = (struct server_loop_conn){.loop = l, .fd = in->connect_fd};
    server_loop_idle(c, silent_s);
    c->idle_ns += LOOP_FIRST_NS;
    zc_list_push_back(&l->conns, &c->link);
    l->n++;
}

void server_loop_remove(struct server_loop_conn *c)
{
    zc_list_del(&c->link);
    c->loop->n--;
}

void server_loop_idle(struct server_loop_conn *c, unsigned s)
{
    c->idle_ns = zc_now_ns();
    c->late_ns = c->idle_ns + s * ZC_NS_PER_S;
}

void server_loop_wake(struct server_loop *l)
{
    eventfd_write(l->wake, 1);
}

/* Has no request begun on it, nor arrived? */
static bool conn_is_idle(const struct server_loop_conn *c, int64_t now)
{
    int waiting = 0;
    return c->idle_ns && now >= c->idle_ns && ioctl(c->fd, SIOCINQ, &waiting) == 0 && !waiting;
}

/* Closes connections: the library finds them shut. */
static void loop_look(struct server_loop *l)
{
    struct server_loops *a = l->all;
    int64_t now = zc_now_ns();
    if (!a->held && now < l->looked_ns + LOOP_LOOK_MS * ZC_NS_PER_MS)
        return;
    l->looked_ns = now;
    zc_list_each (const struct server_loop_conn, c, &l->conns, link) {
        if ((c->late_ns && now > c->late_ns) || (a->held && conn_is_idle(c, now)))
            shutdown(c->fd, SHUT_RDWR);
    }
    if (l->n)
        return;
    pthread_mutex_lock(&a->lock);
    l->rests = a->held;
    pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->lock);
}

/* ------------------------------------------------------------------ the loop */

static void loop_accept(struct server_loop *l)
{
    struct sockaddr_storage peer;
    for (int i = 0; i < LOOP_ACCEPTS && l->n < l->all->most; i++) {
        socklen_t n = sizeof(peer);
        int fd =
            accept4(l->all->listener, (struct sockaddr *)&peer, &n, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) {
            l->full = errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM;
            return;
        }
        MHD_add_connection(l->mhd, fd, (const struct sockaddr *)&peer, n);
    }
}

static void loop_wait(struct server_loop *l)
{
    const struct server_loops *a = l->all;
    bool accepts = !a->held && !l->full && l->n < a->most;
    struct pollfd p[] = {{.fd = l->events, .events = POLLIN},
                         {.fd = l->wake, .events = POLLIN},
                         {.fd = accepts ? a->listener : -1, .events = POLLIN}};
    MHD_UNSIGNED_LONG_LONG ms, most = a->held   ? LOOP_HELD_MS
                                      : l->full ? LOOP_FULL_MS
                                      : l->n    ? LOOP_LOOK_MS
                                                : LOOP_MOST_MS;
    eventfd_t ignored;
    if (MHD_get_timeout(l->mhd, &ms) != MHD_YES || ms > most)
        ms = most;
    l->full = false;
    if (poll(p, ZC_ARRAY_SIZE(p), (int)ms) <= 0)
        return;
    if (p[1].revents)
        eventfd_read(l->wake, &ignored);
    if (p[2].revents)
        loop_accept(l);
}

static void *loop_main(void *arg)
{
    struct server_loop *l = arg;
    sigset_t pipe;
    sigemptyset(&pipe);
    sigaddset(&pipe, SIGPIPE); /* of clients that have gone */
    pthread_sigmask(SIG_BLOCK, &pipe, NULL);
    pthread_setname_np(pthread_self(), "zc-http");
    while (!l->all->ends) {
        loop_wait(l);
        MHD_run(l->mhd);
        loop_look(l);
    }
    return NULL;
}

/* ------------------------------------------------------------------ all of them */

static void loops_wake(struct server_loops *a)
{
    for (unsigned i = 0; i < a->n; i++)
        server_loop_wake(&a->at[i]);
}

static void loops_set_held(struct server_loops *a, bool held)
{
    pthread_mutex_lock(&a->lock);
    a->held = held;
    for (unsigned i = 0; i < a->n; i++)
        a->at[i].rests = false;
    pthread_mutex_unlock(&a->lock);
    loops_wake(a);
}

/* Under the lock. */
static bool loops_rest(const struct server_loops *a)
{
    unsigned i = 0;
    while (i < a->n && a->at[i].rests)
        i++;
    return i == a->n;
}

int server_loops_hold(struct server_loops *a, int64_t until_ns)
{
    loops_set_held(a, true);
    pthread_mutex_lock(&a->lock);
    while (!loops_rest(a) && zc_cond_wait_until(&a->changed, &a->lock, until_ns)) {
    }
    bool rests = loops_rest(a);
    pthread_mutex_unlock(&a->lock);
    if (!rests)
        server_loops_go_on(a);
    return rests ? 0 : -EINPROGRESS;
}

void server_loops_go_on(struct server_loops *a)
{
    loops_set_held(a, false);
}

bool server_loops_held(const struct server_loops *a)
{
    return a->held;
}

void server_loops_state(struct server_loops *a, struct zc_state *s)
{
    zc_state_part(s, "server");
    zc_state_socket(s, &a->listener);
}

struct server_loops *server_loops_new(unsigned n, unsigned connections)
{
    struct server_loops *a = calloc(1, sizeof(*a) + n * sizeof(a->at[0]));
    if (!a)
        return NULL;
    a->listener = -1;
    a->most = (connections + n - 1) / n;
    a->n = n;
    pthread_mutex_init(&a->lock, NULL);
    pthread_cond_init(&a->changed, NULL);
    for (unsigned i = 0; i < n; i++) {
        a->at[i] = (struct server_loop){.all = a, .wake = -1};
        zc_list_init(&a->at[i].conns);
    }
    return a;
}

static int loop_start(struct server_loop *l, struct MHD_Daemon *mhd)
{
    l->mhd = mhd;
    l->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (!mhd || l->wake < 0)
        return -ENOMEM;
    l->events = MHD_get_daemon_info(mhd, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    l->runs = pthread_create(&l->thread, NULL, loop_main, l) == 0;
    return l->runs ? 0 : -EAGAIN;
}

int server_loops_start(struct server_loops *a, int listener, struct MHD_Daemon *(*make)(void *arg),
                       void *arg)
{
    int r = 0;
    a->held = listener < 0;
    if (listener >= 0)
        a->listener = listener;
    for (unsigned i = 0; i < a->n && r == 0; i++)
        r = loop_start(&a->at[i], make(arg));
    return r;
}

void server_loops_free(struct server_loops *a)
{
    if (!a)
        return;
    a->ends = true;
    loops_wake(a);
    for (unsigned i = 0; i < a->n; i++) {
        struct server_loop *l = &a->at[i];
        if (l->runs)
            pthread_join(l->thread, NULL);
        if (l->mhd)
            MHD_stop_daemon(l->mhd);
        if (l->wake >= 0)
            close(l->wake);
    }
    if (a->listener >= 0)
        close(a->listener);
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->lock);
    free(a);
}
