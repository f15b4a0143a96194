/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The threads that take requests from the device. They can be held: then none takes one any more, and none
 * is lost, so that another process may go on with the device (save.c).
 *
 * A thread that waits in read(2) is called out of it by a signal. The call is restarted by the kernel, as
 * are those of a thread that answers a request; but by then the device does not wait any more (O_NONBLOCK),
 * so that the thread comes back without a request.
 */
#include "base/thread.h"
#include "fuse/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <signal.h>
#include <string.h>

#define LOOP_SIGNAL SIGRTMIN
#define LOOP_THREADS 10
#define LOOP_LOOK_NS (2 * ZC_NS_PER_MS)

#define ANSWERED(op) ((uint64_t)1 << (op))
/* Requests that reply.c answers. libfuse does so for those that fuse_ops does not have. */
#define LOOP_ANSWERED                                                                              \
    (ANSWERED(FUSE_LOOKUP) | ANSWERED(FUSE_GETATTR) | ANSWERED(FUSE_SETATTR) |                     \
     ANSWERED(FUSE_READLINK) | ANSWERED(FUSE_SYMLINK) | ANSWERED(FUSE_MKNOD) |                     \
     ANSWERED(FUSE_MKDIR) | ANSWERED(FUSE_UNLINK) | ANSWERED(FUSE_RMDIR) | ANSWERED(FUSE_RENAME) | \
     ANSWERED(FUSE_LINK) | ANSWERED(FUSE_OPEN) | ANSWERED(FUSE_READ) | ANSWERED(FUSE_WRITE) |      \
     ANSWERED(FUSE_STATFS) | ANSWERED(FUSE_RELEASE) | ANSWERED(FUSE_FSYNC) |                       \
     ANSWERED(FUSE_FLUSH) | ANSWERED(FUSE_OPENDIR) | ANSWERED(FUSE_READDIR) |                      \
     ANSWERED(FUSE_RELEASEDIR) | ANSWERED(FUSE_CREATE) | ANSWERED(FUSE_FALLOCATE) |                \
     ANSWERED(FUSE_READDIRPLUS) | ANSWERED(FUSE_RENAME2))

struct fuse_loop {
    struct zc_fuse *f;
    unsigned most;
    _Atomic unsigned idle; /* threads that wait for a request, or are about to */
    _Atomic bool stopped;  /* the threads are not to take requests: one of the next two */
    pthread_mutex_t lock;  /* covers all below */
    pthread_cond_t changed;
    bool held, ending;
    bool left;                   /* another process has the device */
    unsigned started, n, parked; /* threads; n: that have not ended */
    int err;
    pthread_t threads[];
};

/* The request that this thread is just beginning with. */
static _Thread_local const struct fuse_buf *loop_request;

/* ------------------------------------------------------------------ calling threads back */

static void loop_called(int sig)
{
}

/* Does a read of the device wait for a request? */
static void loop_block(const struct fuse_loop *l, bool waits)
{
    int fd = fuse_session_fd(l->f->se), flags = fcntl(fd, F_GETFL);
    if (flags >= 0)
        fcntl(fd, F_SETFL, waits ? flags & ~O_NONBLOCK : flags | O_NONBLOCK);
}

/* Under the lock. A thread may just be on its way into the call, so this is repeated. */
static void loop_call(struct fuse_loop *l)
{
    for (unsigned i = 0; i < l->started; i++)
        pthread_kill(l->threads[i], LOOP_SIGNAL);
}

/* Under the lock, which it lets go of meanwhile. */
static void loop_wait(struct fuse_loop *l, int64_t ns)
{
    zc_cond_wait_until(&l->changed, &l->lock, zc_now_ns() + ns);
}

/* ------------------------------------------------------------------ the threads */

static void *loop_work(void *arg);

/* Under the lock. */
static int loop_start(struct fuse_loop *l)
{
    atomic_fetch_add(&l->idle, 1);
    int r = pthread_create(&l->threads[l->started], NULL, loop_work, l);
    if (r != 0) {
        atomic_fetch_sub(&l->idle, 1);
        return -r;
    }
    l->started++;
    l->n++;
    return 0;
}

/* All threads are busy. */
static void loop_grow(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    if (l->started < l->most && !l->ending && atomic_load(&l->idle) == 0)
        loop_start(l); /* or those that there are go on */
    pthread_mutex_unlock(&l->lock);
}

/* Waits while the threads are held. False: the end. */
static bool loop_may(struct fuse_loop *l)
{
    if (!atomic_load_explicit(&l->stopped, memory_order_acquire))
        return true;
    pthread_mutex_lock(&l->lock);
    l->parked++;
    pthread_cond_broadcast(&l->changed);
    while (l->held && !l->ending)
        pthread_cond_wait(&l->changed, &l->lock);
    l->parked--;
    bool may = !l->ending;
    pthread_mutex_unlock(&l->lock);
    return may;
}

/* The mount has ended, or reading from the device fails. */
static void loop_over(struct fuse_loop *l, int err)
{
    pthread_mutex_lock(&l->lock);
    /* The former is what a thread is told that was taking a request when the mount ended. */
    l->err = l->err || err == -ECONNABORTED ? l->err : err;
    l->ending = true;
    atomic_store(&l->stopped, true);
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&l->lock);
}

/* The kernel's part of the handshake, for the daemon after this one. */
static void loop_keep_init(struct zc_fuse *f, const struct fuse_buf *buf)
{
    if (f->init_len || buf->size > sizeof(f->init))
        return;
    memcpy(f->init, buf->mem, buf->size);
    f->init_len = buf->size;
}

void fuse_loop_take(struct fuse_loop *l, const struct fuse_buf *buf)
{
    struct zc_fuse *f = l->f;
    const struct fuse_in_header *in = buf->mem;
    if (f->life && !fuse_former_may(f, buf->mem))
        return;
    bool forget = in->opcode == FUSE_FORGET || in->opcode == FUSE_BATCH_FORGET;
    if (in->opcode == FUSE_INIT)
        loop_keep_init(f, buf);
    if (in->opcode < 64 && LOOP_ANSWERED & ANSWERED(in->opcode))
        atomic_fetch_add(&f->flying, 1);
    /* The handshake comes first, and alone. */
    if (!forget && atomic_fetch_sub(&l->idle, 1) == 1 && in->opcode != FUSE_INIT)
        loop_grow(l);
    loop_request = buf;
    fuse_session_process_buf(f->se, buf);
    loop_request = NULL;
    if (!forget)
        atomic_fetch_add(&l->idle, 1);
}

void fuse_loop_give(struct fuse_loop *l, const struct fuse_buf *buf)
{
    atomic_fetch_add(&l->idle, 1);
    fuse_loop_take(l, buf);
    atomic_fetch_sub(&l->idle, 1);
}

static void *loop_work(void *arg)
{
    struct fuse_loop *l = arg;
    struct fuse_buf buf = {0};
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, LOOP_SIGNAL);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    pthread_setname_np(pthread_self(), "zc-fuse");
    while (loop_may(l)) {
        int r = fuse_session_receive_buf(l->f->se, &buf);
        if (r > 0)
            fuse_loop_take(l, &buf);
        else if (r != -EINTR && r != -EAGAIN)
            loop_over(l, r);
    }
    free(buf.mem);
    pthread_mutex_lock(&l->lock);
    l->n--;
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&l->lock);
    return NULL;
}

const struct fuse_buf *fuse_loop_request(void)
{
    return loop_request;
}

/* ------------------------------------------------------------------ the whole */

int fuse_loop_new(struct zc_fuse *f, struct fuse_loop **out)
{
    unsigned most = f->cfg.max_threads ? f->cfg.max_threads : LOOP_THREADS;
    struct fuse_loop *l = calloc(1, sizeof(*l) + most * sizeof(*l->threads));
    const struct sigaction call = {.sa_handler = loop_called, .sa_flags = SA_RESTART};
    if (!l)
        return -ENOMEM;
    l->f = f;
    l->most = most;
    pthread_mutex_init(&l->lock, NULL);
    pthread_cond_init(&l->changed, NULL);
    sigaction(LOOP_SIGNAL, &call, NULL);
    *out = l;
    return 0;
}

void fuse_loop_free(struct fuse_loop *l)
{
    if (!l)
        return;
    while (l->started)
        pthread_join(l->threads[--l->started], NULL);
    pthread_cond_destroy(&l->changed);
    pthread_mutex_destroy(&l->lock);
    free(l);
}

int fuse_loop_run(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    if (!l->held && !l->ending) /* whoever had the device before may have it otherwise */
        loop_block(l, true);
    int r = l->ending || l->started == l->most ? 0 : loop_start(l);
    while (r == 0 && !l->ending && !l->left)
        pthread_cond_wait(&l->changed, &l->lock);
    if (!l->left && !l->held &&
        l->n) /* held: it does not wait, and may be another process's by now */
        loop_block(l, false);
    while (!l->left && l->n) {
        loop_call(l);
        loop_wait(l, LOOP_LOOK_NS);
    }
    r = r ? r : l->err;
    pthread_mutex_unlock(&l->lock);
    return r;
}

void fuse_loop_end(struct fuse_loop *l)
{
    loop_over(l, 0);
}

/* ------------------------------------------------------------------ holding the threads */

void fuse_loop_go_on(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    if (l->held) {
        loop_block(l, !l->ending);
        l->held = false;
        atomic_store(&l->stopped, l->ending);
        pthread_cond_broadcast(&l->changed);
    }
    pthread_mutex_unlock(&l->lock);
}

int fuse_loop_hold(struct fuse_loop *l, int64_t until_ns)
{
    struct zc_fuse *f = l->f;
    pthread_mutex_lock(&l->lock);
    l->held = true;
    atomic_store(&l->stopped, true);
    loop_block(l, false);
    bool over = false;
    while (!over && !l->ending && zc_now_ns() < until_ns) {
        if (l->parked < l->n)
            loop_call(l);
        loop_wait(l, LOOP_LOOK_NS);
        over = l->parked == l->n && atomic_load(&f->flying) == atomic_load(&f->commits);
    }
    bool ending = l->ending;
    pthread_mutex_unlock(&l->lock);
    return ending ? -ECANCELED : over ? 0 : -ETIMEDOUT;
}

void fuse_loop_leave(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    l->left = true;
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&l->lock);
}
