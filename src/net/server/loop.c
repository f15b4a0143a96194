/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Event loops that run libmicrohttpd on a fixed set of threads, which share all connections.
 *
 * Nothing is read between two calls of MHD_run, so a loop can tell which connections have no
 * request in progress. It closes those whose client misses the deadline for the request headers.
 * libmicrohttpd itself closes only connections without any traffic, so a client that trickles
 * header bytes could keep a connection forever.
 *
 * In a handover, the next process receives the listening socket, on which new clients queue
 * meanwhile. This process finishes the requests in progress and closes each connection between two
 * requests. Clients expect that of idle connections and reconnect.
 */
#include "net/server/internal.h"

#include "base/lock.h"
#include "base/state.h"
#include "base/thread.h"

#include <errno.h>
#include <linux/sockios.h>
#include <microhttpd.h>
#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>

#define LOOP_ACCEPTS 10    /* accepts per iteration, so that other work gets a turn */
#define LOOP_SWEEP_MS 2000 /* interval between checks for expired header deadlines */
#define LOOP_MAX_WAIT_MS 60000
#define LOOP_FULL_MS 100 /* delay before retrying accept when out of descriptors or memory */
#define LOOP_QUIESCE_MS 20
#define LOOP_BUSY_NS ZC_NS_PER_MS          /* a busy loop looks for new clients this often */
#define LOOP_FIRST_NS (500 * ZC_NS_PER_MS) /* grace period before a new connection is idle */

struct server_loop {
    struct server_loops *all;
    struct MHD_Daemon *mhd;
    int events; /* libmicrohttpd's epoll descriptor */
    int wake;
    pthread_t thread;
    bool started;
    bool drained; /* under the lock: the server is quiescing and this loop has no connections */
    /* Only the loop's thread uses the remaining members. */
    struct zc_list conns;
    struct server_handshakes handshakes;
    unsigned n;
    bool full; /* the last accept failed for lack of descriptors or memory */
    int64_t swept_ns;
};

struct server_loops {
    int listener;
    const char *thread_name;
    unsigned max_conns; /* connection limit per loop */
    _Atomic bool quiescing, stopping;
    _Atomic bool disconnects; /* quiescing also closes connections that have a request */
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
    *c = (struct server_loop_conn){.loop = l, .conn = conn, .fd = in->connect_fd};
    in = MHD_get_connection_info(conn, MHD_CONNECTION_INFO_GNUTLS_SESSION);
    c->tls = in ? in->tls_session : NULL;
    zc_list_init(&c->handshake_link);
    if (c->tls)
        zc_list_push_back(&l->handshakes.running, &c->handshake_link);
    server_loop_idle(c, silent_s);
    c->idle_ns += LOOP_FIRST_NS;
    zc_list_push_back(&l->conns, &c->link);
    l->n++;
}

void server_loop_remove(struct server_loop_conn *c)
{
    zc_list_del(&c->link);
    zc_list_del(&c->handshake_link);
    c->loop->n--;
}

void server_loop_idle(struct server_loop_conn *c, unsigned s)
{
    c->idle_ns = zc_now_ns();
    c->deadline_ns = c->idle_ns + s * ZC_NS_PER_S;
}

void server_loop_wake(struct server_loop *l)
{
    eventfd_write(l->wake, 1);
}

/* Returns true if the connection has no request in progress and no unread data. */
static bool conn_is_idle(const struct server_loop_conn *c, int64_t now)
{
    int waiting = 0;
    return c->idle_ns && now >= c->idle_ns && ioctl(c->fd, SIOCINQ, &waiting) == 0 && !waiting;
}

/* Shuts down connections that have missed their header deadline, and idle connections while the
 * server is quiescing. libmicrohttpd then notices the shutdown and closes them. */
static void loop_sweep(struct server_loop *l)
{
    struct server_loops *a = l->all;
    int64_t now = zc_now_ns();
    if (!a->quiescing && now < l->swept_ns + LOOP_SWEEP_MS * ZC_NS_PER_MS)
        return;
    l->swept_ns = now;
    zc_list_each (const struct server_loop_conn, c, &l->conns, link) {
        if ((c->deadline_ns && now > c->deadline_ns) ||
            (a->quiescing && (a->disconnects || conn_is_idle(c, now))))
            shutdown(c->fd, SHUT_RDWR);
    }
    if (l->n)
        return;
    pthread_mutex_lock(&a->lock);
    l->drained = a->quiescing;
    pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->lock);
}

/* ------------------------------------------------------------------ the loop */

static void loop_accept(struct server_loop *l)
{
    struct sockaddr_storage peer;
    for (int i = 0; i < LOOP_ACCEPTS && l->n < l->all->max_conns; i++) {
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

static unsigned loop_max_wait_ms(const struct server_loop *l)
{
    if (l->all->quiescing)
        return LOOP_QUIESCE_MS;
    if (l->full)
        return LOOP_FULL_MS;
    return l->n ? LOOP_SWEEP_MS : LOOP_MAX_WAIT_MS;
}

static void loop_wait(struct server_loop *l)
{
    const struct server_loops *a = l->all;
    bool accepts = !a->quiescing && !l->full && l->n < a->max_conns;
    struct pollfd p[] = {{.fd = l->events, .events = POLLIN},
                         {.fd = l->wake, .events = POLLIN},
                         {.fd = accepts ? a->listener : -1, .events = POLLIN},
                         {.fd = l->handshakes.events, .events = POLLIN}};
    MHD_UNSIGNED_LONG_LONG ms, max_ms = loop_max_wait_ms(l);
    eventfd_t ignored;
    if (MHD_get_timeout(l->mhd, &ms) != MHD_YES || ms > max_ms)
        ms = max_ms;
    l->full = false;
    if (poll(p, ZC_ARRAY_SIZE(p), (int)ms) <= 0)
        return;
    if (p[1].revents)
        eventfd_read(l->wake, &ignored);
    if (p[2].revents)
        loop_accept(l);
    if (p[3].revents)
        server_handshakes_resume(&l->handshakes);
}

/* Runs libmicrohttpd while it has work. One call sends only one TLS record on each connection, which
 * does not pay for a call of loop_wait. */
static void loop_run(struct server_loop *l)
{
    int64_t until_ns = zc_now_ns() + LOOP_BUSY_NS;
    MHD_UNSIGNED_LONG_LONG ms;
    do {
        MHD_run(l->mhd);
        server_handshakes_suspend(&l->handshakes);
    } while (MHD_get_timeout(l->mhd, &ms) == MHD_YES && ms == 0 && zc_now_ns() < until_ns);
}

static void *loop_main(void *arg)
{
    struct server_loop *l = arg;
    sigset_t pipe;
    sigemptyset(&pipe);
    sigaddset(&pipe, SIGPIPE); /* raised by writes to disconnected clients */
    pthread_sigmask(SIG_BLOCK, &pipe, NULL);
    pthread_setname_np(pthread_self(), l->all->thread_name);
    while (!l->all->stopping) {
        loop_wait(l);
        loop_run(l);
        loop_sweep(l);
    }
    return NULL;
}

/* ------------------------------------------------------------------ the set of loops */

static void loops_wake(struct server_loops *a)
{
    for (unsigned i = 0; i < a->n; i++)
        server_loop_wake(&a->at[i]);
}

static void loops_set_quiescing(struct server_loops *a, bool quiescing)
{
    pthread_mutex_lock(&a->lock);
    a->quiescing = quiescing;
    for (unsigned i = 0; i < a->n; i++)
        a->at[i].drained = false;
    pthread_mutex_unlock(&a->lock);
    loops_wake(a);
}

/* Returns true if all loops have closed their connections. */
static bool loops_drained(const struct server_loops *a)
{
    zc_assert_locked(&a->lock);
    unsigned i = 0;
    while (i < a->n && a->at[i].drained)
        i++;
    return i == a->n;
}

int server_loops_quiesce(struct server_loops *a, int64_t until_ns)
{
    loops_set_quiescing(a, true);
    pthread_mutex_lock(&a->lock);
    while (!loops_drained(a) && zc_cond_wait_until(&a->changed, &a->lock, until_ns)) {
    }
    bool drained = loops_drained(a);
    a->disconnects = false;
    pthread_mutex_unlock(&a->lock);
    if (!drained)
        server_loops_resume(a);
    return drained ? 0 : -EINPROGRESS;
}

void server_loops_disconnect(struct server_loops *a)
{
    a->disconnects = true;
}

void server_loops_resume(struct server_loops *a)
{
    loops_set_quiescing(a, false);
}

bool server_loops_quiescing(const struct server_loops *a)
{
    return a->quiescing;
}

void server_loops_state(struct server_loops *a, struct zc_state *s)
{
    zc_state_socket(s, "listener", &a->listener);
    if (a->listener < 0)
        zc_state_fail(s, -EBADF);
}

struct server_loops *server_loops_new(unsigned n, unsigned connections, const char *thread_name)
{
    struct server_loops *a = calloc(1, sizeof(*a) + n * sizeof(a->at[0]));
    if (!a)
        return NULL;
    a->listener = -1;
    a->thread_name = thread_name ? thread_name : "zc-http";
    a->max_conns = (connections + n - 1) / n;
    a->n = n;
    pthread_mutex_init(&a->lock, NULL);
    zc_cond_init(&a->changed);
    for (unsigned i = 0; i < n; i++) {
        a->at[i] = (struct server_loop){.all = a, .wake = -1, .handshakes.events = -1};
        zc_list_init(&a->at[i].conns);
    }
    return a;
}

static int loop_start(struct server_loop *l, struct MHD_Daemon *mhd)
{
    l->mhd = mhd;
    l->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (!mhd || l->wake < 0 || server_handshakes_init(&l->handshakes) < 0)
        return -ENOMEM;
    l->events = MHD_get_daemon_info(mhd, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    l->started = pthread_create(&l->thread, NULL, loop_main, l) == 0;
    return l->started ? 0 : -EAGAIN;
}

int server_loops_start(struct server_loops *a, int listener, struct MHD_Daemon *(*make)(void *arg),
                       void *arg)
{
    int r = 0;
    a->quiescing = listener < 0;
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
    a->stopping = true;
    loops_wake(a);
    for (unsigned i = 0; i < a->n; i++) {
        struct server_loop *l = &a->at[i];
        if (l->started)
            pthread_join(l->thread, NULL);
        server_handshakes_end(&l->handshakes);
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
