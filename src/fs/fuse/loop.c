/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Request loop: the threads that read requests from /dev/fuse. The loop can be quiesced for a
 * handover (handover.c). No thread then reads a request and none is lost, so another process can
 * continue with the device.
 *
 * To wake a thread that is blocked in read(2), the device is made non-blocking and the thread gets
 * a signal. The handler has SA_RESTART, so the system calls of a thread that is serving a request
 * are not disturbed. The restarted read returns EAGAIN.
 */
#include "base/lock.h"
#include "base/thread.h"
#include "data/fetch/disk/disk.h"
#include "fs/fuse/flock.h"
#include "fs/fuse/readers.h"
#include "fs/fuse/waits.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <signal.h>
#include <string.h>

#define LOOP_SIGNAL SIGRTMIN
#define LOOP_THREADS 10
/* Threads beyond the limit, which replace those that a hung cache disk blocks. */
#define LOOP_SPARE_THREADS 256
#define LOOP_POLL_NS (2 * ZC_NS_PER_MS)

#define ANSWERED(op) ((uint64_t)1 << (op))
/* The requests that are answered through reply.c, and therefore counted as in flight. libfuse
 * itself answers those that fuse_ops does not implement. */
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
    unsigned max_threads;
    _Atomic unsigned idle; /* threads that are waiting for a request, or are about to */
    _Atomic bool stopped;  /* `quiesced` or `ending` is set; can be read without the lock */
    pthread_mutex_t lock;  /* protects the members below */
    pthread_cond_t changed;
    bool quiesced, ending;
    bool handed_over; /* the device was handed over to another process */
    /* threads that were started, have not exited, and wait while quiesced */
    unsigned started, n, parked;
    int err;
    pthread_t threads[];
};

/* ------------------------------------------------------------------ waking threads */

static void loop_on_signal(int sig)
{
}

/* Makes reads of the device blocking or non-blocking. */
static void loop_block(const struct fuse_loop *l, bool waits)
{
    int fd = fuse_session_fd(l->f->se), flags = fcntl(fd, F_GETFL);
    if (flags >= 0)
        fcntl(fd, F_SETFL, waits ? flags & ~O_NONBLOCK : flags | O_NONBLOCK);
}

/* Signals all threads. Callers repeat this, because a signal is missed by a thread that is just
 * about to enter read(2). */
static void loop_signal_threads(struct fuse_loop *l)
{
    zc_assert_locked(&l->lock);
    for (unsigned i = 0; i < l->started; i++)
        pthread_kill(l->threads[i], LOOP_SIGNAL);
}

/* Waits at most `ns` for a state change. The lock must be held, and is released during the wait. */
static void loop_wait(struct fuse_loop *l, int64_t ns)
{
    zc_assert_locked(&l->lock);
    zc_cond_wait_until(&l->changed, &l->lock, zc_now_ns() + ns);
}

/* ------------------------------------------------------------------ the threads */

static void *loop_work(void *arg);

/* Starts a thread. */
static int loop_start(struct fuse_loop *l)
{
    zc_assert_locked(&l->lock);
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

/* Starts another thread if all are busy and the limit allows it. */
static void loop_grow(struct fuse_loop *l)
{
    zc_assert_locked(&l->lock);
    unsigned spare = zc_disk_is_bypassed(l->f->cfg.fetch) ? LOOP_SPARE_THREADS : 0;
    if (l->started < l->max_threads + spare && !l->ending && atomic_load(&l->idle) == 0)
        loop_start(l); /* on failure, the existing threads continue */
}

/* Waits while the loop is quiesced. Returns false if the thread should exit. */
static bool loop_wait_while_quiesced(struct fuse_loop *l)
{
    if (!atomic_load_explicit(&l->stopped, memory_order_acquire))
        return true;
    pthread_mutex_lock(&l->lock);
    l->parked++;
    pthread_cond_broadcast(&l->changed);
    while (l->quiesced && !l->ending)
        pthread_cond_wait(&l->changed, &l->lock);
    l->parked--;
    bool may = !l->ending;
    pthread_mutex_unlock(&l->lock);
    return may;
}

/* Ends the loop after an unmount, or after an error in reading the device. */
static void loop_stop(struct fuse_loop *l, int err)
{
    pthread_mutex_lock(&l->lock);
    /* Keeps the first error. ECONNABORTED is none: a thread gets it if it was reading a request
     * during the unmount. */
    if (!l->err && err != -ECONNABORTED)
        l->err = err;
    l->ending = true;
    atomic_store(&l->stopped, true);
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&l->lock);
}

/* Saves the kernel's INIT request, which the next daemon replays. */
static void loop_keep_init(struct zc_fuse *f, const struct fuse_buf *buf)
{
    if (f->init_len || buf->size > sizeof(f->init))
        return;
    memcpy(f->init, buf->mem, buf->size);
    f->init_len = buf->size;
}

void fuse_loop_execute(struct fuse_loop *l, const struct fuse_buf *buf)
{
    struct zc_fuse *f = l->f;
    const struct fuse_in_header *in = buf->mem;
    if (fuse_flock_execute(f, in) || (f->incarnation && !fuse_recovery_filter(f, buf->mem)))
        return;
    /* The thread stays idle during INIT, so that no second thread starts and reads the device while
     * the connection's flags change. */
    bool busy =
        in->opcode != FUSE_FORGET && in->opcode != FUSE_BATCH_FORGET && in->opcode != FUSE_INIT;
    if (in->opcode == FUSE_INIT)
        loop_keep_init(f, buf);
    if (in->opcode < 64 && LOOP_ANSWERED & ANSWERED(in->opcode))
        atomic_fetch_add(&f->in_flight, 1);
    /* Starts another thread if this was the last idle one. */
    if (busy && atomic_fetch_sub(&l->idle, 1) == 1) {
        pthread_mutex_lock(&l->lock);
        loop_grow(l);
        pthread_mutex_unlock(&l->lock);
    }
    fuse_request_dispatch(f, buf);
    if (busy)
        atomic_fetch_add(&l->idle, 1);
}

void fuse_loop_execute_external(struct fuse_loop *l, const struct fuse_buf *buf)
{
    atomic_fetch_add(&l->idle, 1);
    fuse_loop_execute(l, buf);
    atomic_fetch_sub(&l->idle, 1);
}

/* Reads a request. On a mount with a lock table, a RELEASE unlocks its file before anything else. */
static int loop_receive(struct zc_fuse *f, struct fuse_reader *reader, struct fuse_buf *buf)
{
    if (!reader)
        return fuse_session_receive_buf(f->se, buf);
    fuse_reader_advance(reader); /* FUSE_READER_READING */
    int r = fuse_session_receive_buf(f->se, buf);
    fuse_reader_advance(reader); /* FUSE_READER_RELEASING */
    if (r > 0)
        fuse_flock_release(f, buf->mem);
    fuse_reader_advance(reader); /* FUSE_READER_SERVING */
    return r;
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
    struct fuse_reader *reader = l->f->readers ? fuse_readers_join(l->f->readers) : NULL;
    while (loop_wait_while_quiesced(l)) {
        int r = loop_receive(l->f, reader, &buf);
        if (r > 0)
            fuse_loop_execute(l, &buf);
        else if (r != -EINTR && r != -EAGAIN)
            loop_stop(l, r);
    }
    free(buf.mem);
    pthread_mutex_lock(&l->lock);
    l->n--;
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&l->lock);
    return NULL;
}

/* ------------------------------------------------------------------ lifecycle */

int fuse_loop_new(struct zc_fuse *f, struct fuse_loop **out)
{
    unsigned most = f->cfg.max_threads ? f->cfg.max_threads : LOOP_THREADS;
    struct fuse_loop *l = calloc(1, sizeof(*l) + (most + LOOP_SPARE_THREADS) * sizeof(*l->threads));
    const struct sigaction call = {.sa_handler = loop_on_signal, .sa_flags = SA_RESTART};
    if (f->cfg.locks)
        f->readers = fuse_readers_new(most + LOOP_SPARE_THREADS);
    if (!l || (f->cfg.locks && !f->readers)) {
        free(l);
        return -ENOMEM;
    }
    l->f = f;
    l->max_threads = most;
    pthread_mutex_init(&l->lock, NULL);
    zc_cond_init(&l->changed);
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

int fuse_loop_start(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    if (!l->quiesced && !l->ending) /* the previous daemon may have left the device non-blocking */
        loop_block(l, true);
    bool has_reader = l->n && atomic_load(&l->idle);
    int r = l->ending || has_reader || l->started >= l->max_threads ? 0 : loop_start(l);
    pthread_mutex_unlock(&l->lock);
    return r;
}

int fuse_loop_run(struct fuse_loop *l)
{
    int r = fuse_loop_start(l);
    pthread_mutex_lock(&l->lock);
    while (r == 0 && !l->ending && !l->handed_over) {
        loop_grow(l); /* no other thread can do this once all of them hang */
        loop_wait(l, ZC_NS_PER_S);
    }
    /* If quiesced, the device is already non-blocking and may have been handed over. */
    if (!l->handed_over && !l->quiesced)
        loop_block(l, false);
    while (!l->handed_over && l->n) {
        loop_signal_threads(l);
        loop_wait(l, LOOP_POLL_NS);
    }
    r = r ? r : l->err;
    pthread_mutex_unlock(&l->lock);
    return r;
}

void fuse_loop_end(struct fuse_loop *l)
{
    loop_stop(l, 0);
}

/* ------------------------------------------------------------------ quiescing */

void fuse_loop_resume(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    if (l->quiesced) {
        loop_block(l, !l->ending);
        l->quiesced = false;
        atomic_store(&l->stopped, l->ending);
        pthread_cond_broadcast(&l->changed);
    }
    pthread_mutex_unlock(&l->lock);
}

int fuse_loop_quiesce(struct fuse_loop *l, int64_t until_ns)
{
    struct zc_fuse *f = l->f;
    pthread_mutex_lock(&l->lock);
    l->quiesced = true;
    atomic_store(&l->stopped, true);
    loop_block(l, false);
    bool over = false;
    while (!over && !l->ending && zc_now_ns() < until_ns) {
        if (l->parked < l->n)
            loop_signal_threads(l);
        loop_wait(l, LOOP_POLL_NS);
        over = l->parked == l->n && atomic_load(&f->in_flight) == atomic_load(&f->commits);
    }
    bool ending = l->ending;
    pthread_mutex_unlock(&l->lock);
    if (ending)
        return -ECANCELED;
    return over ? 0 : -ETIMEDOUT;
}

void fuse_loop_leave(struct fuse_loop *l)
{
    pthread_mutex_lock(&l->lock);
    l->handed_over = true;
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&l->lock);
}
