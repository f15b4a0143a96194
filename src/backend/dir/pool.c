/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The threads of a directory source, started one by one as work comes in: nothing runs before the
 * first request, and a process may probe first and fork afterwards. Work waits in one queue for
 * each priority; a quarter of the threads never takes anything but demand, so that a warm run
 * cannot fill the pool. Files that are sent wait in a queue of their own and take half of the
 * threads at the most, since each may last minutes.
 *
 * A call to a network file system whose server is gone may take hours. So a worker works on a copy
 * of the request, and one more thread, the keeper, looks after all of them: what was cancelled, is
 * past its deadline or has stood still for too long is ended in the worker's place, and what the
 * worker brings later is dropped. A worker that still hangs when the source goes is left to itself,
 * with the memory that it uses.
 */
#include "backend/dir/internal.h"

#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>

#define POOL_LOOK_NS (250 * ZC_NS_PER_MS) /* how often the keeper looks */
#define POOL_COMMIT_NS (2 * ZC_NS_PER_S)  /* a call that changes names has begun by then */
#define POOL_PATIENCE_NS ZC_NS_PER_S      /* at the end, for those that are in a call */

struct dir_job {
    struct zc_list link; /* in a queue, or empty */
    struct dir_src *src;
    struct dir_worker *worker;
    int64_t since_ns;     /* submission */
    struct zc_req *outer; /* under the lock; NULL: it is its caller's again */
    bool busy;            /* under the lock: a worker is in the caller's data() */
    int64_t commit_ns;    /* under the lock: when dir_commit came; 0: it has not */
    struct zc_req in;     /* the worker's copy; its fd is one of its own */
};

static bool job_sends(const struct dir_job *job)
{
    return job->in.op == ZC_OP_PUT || job->in.op == ZC_OP_PART;
}

/* Without the lock: the file may be gone but for this descriptor, and large. */
static void job_close(struct dir_job *job)
{
    if (job_sends(job) && job->in.fd >= 0)
        close(job->in.fd);
}

static void job_free(struct dir_job *job)
{
    job_close(job);
    free(job);
}

/* ---- the end of a request ---- */

/* Locked. The caller's request, or NULL when it was taken before. */
static struct zc_req *job_take(struct dir_job *job)
{
    struct zc_req *outer = zc_steal_ptr(&job->outer);
    if (outer)
        outer->priv[job->src->be.layer] = NULL;
    return outer;
}

static void pool_count_end(struct dir_src *src, int err)
{
    /* What may be tried again is counted by who gives up. */
    if (err == -EACCES || err == -EIO)
        atomic_fetch_add(&src->stats.errors, 1);
    atomic_fetch_sub(&src->stats.in_flight, 1);
}

/* The worker has an answer, which nobody may be waiting for any more. */
static void job_done(struct zc_req *in, int err)
{
    struct dir_job *job = zc_container_of(in, struct dir_job, in);
    pthread_mutex_lock(&job->src->lock);
    struct zc_req *outer = job_take(job);
    pthread_mutex_unlock(&job->src->lock);
    if (!outer)
        return;
    if (err < 0)
        outer->err = in->err;
    else
        outer->result = in->result;
    dir_moved(job->worker);
    zc_silence_note(&outer->silence, job->worker->silence_ns, in->stall_ns);
    pool_count_end(job->src, err);
    outer->done(outer, err);
}

static int job_data(struct zc_req *in, const void *p, size_t n)
{
    struct dir_job *job = zc_container_of(in, struct dir_job, in);
    struct dir_src *src = job->src;
    pthread_mutex_lock(&src->lock);
    struct zc_req *outer = job->outer;
    job->busy = outer != NULL;
    pthread_mutex_unlock(&src->lock);
    if (!outer)
        return -ECANCELED;
    int r = outer->data(outer, p, n);
    pthread_mutex_lock(&src->lock);
    job->busy = false;
    pthread_mutex_unlock(&src->lock);
    return r;
}

/* Ends a request that has no answer; its message is there. */
static void pool_refuse(struct dir_src *src, struct zc_req *outer, int err)
{
    pool_count_end(src, err);
    outer->done(outer, err);
}

/* ---- the keeper ---- */

int dir_stop(const struct zc_req *req)
{
    if (atomic_load_explicit(&req->cancelled, memory_order_relaxed))
        return -ECANCELED;
    if (req->deadline_ns && zc_now_ns() >= req->deadline_ns)
        return -ETIMEDOUT;
    return 0;
}

int dir_commit(struct zc_req *in)
{
    struct dir_job *job = zc_container_of(in, struct dir_job, in);
    pthread_mutex_lock(&job->src->lock);
    int r = job->outer ? dir_stop(in) : -ECANCELED;
    if (r == 0 && zc_req_needs_check(in))
        r = -EOWNERDEAD;
    job->commit_ns = r == 0 ? zc_now_ns() : 0;
    pthread_mutex_unlock(&job->src->lock);
    return r;
}

/* Locked. Does it have to end now? still_ns: since when nothing has come. */
static int job_over(const struct dir_job *job, int64_t still_ns, int64_t now)
{
    const struct zc_req *in = &job->in;
    if (!job->outer || job->busy)
        return 0;
    bool late = now - job->commit_ns >= POOL_COMMIT_NS;
    if (job->commit_ns)
        return late && atomic_load(&in->cancelled) ? -ECANCELED : 0;
    if (in->stall_ns && now - ZC_MAX(job->since_ns, still_ns) >= in->stall_ns)
        return -ETIMEDOUT;
    return dir_stop(in);
}

/* Locked. One that has to end, or NULL; *some: there are others. */
static struct dir_job *keeper_find(struct dir_src *src, bool *some, int *err)
{
    int64_t now = zc_now_ns(), moved_ns = 0;
    *some = src->queued > 0;
    for (unsigned i = 0; i < src->n_threads; i++) {
        struct dir_worker *w = &src->workers[i];
        int64_t at = atomic_load_explicit(&w->moved_ns, memory_order_relaxed);
        moved_ns = ZC_MAX(moved_ns, at);
        *some |= w->job && w->job->outer;
        if (w->job && (*err = job_over(w->job, at, now)) < 0)
            return w->job;
    }
    /* What waits is patient as long as anybody is given something. */
    for (int q = 0; q < DIR_QUEUES; q++) {
        zc_list_each (struct dir_job, job, &src->queue[q], link) {
            if ((*err = job_over(job, moved_ns, now)) < 0)
                return job;
        }
    }
    return NULL;
}

/* Locked, but for the time of the callback. */
static void keeper_end(struct dir_src *src, struct dir_job *job, int err)
{
    struct zc_req *outer = job_take(job);
    const char *path = job->in.path;
    atomic_store(&job->in.cancelled, true); /* its worker need not go on */
    zc_error_set(&outer->err, err, "%s%s%s: %s", src->path, *path ? "/" : "", path,
                 err == -ECANCELED ? "cancelled" : "the file system does not answer");
    bool queued = !zc_list_empty(&job->link); /* no worker has it */
    outer->silence.timed_out = err == -ETIMEDOUT && dir_stop(outer) == 0;
    if (queued) {
        zc_list_del(&job->link);
        src->queued--;
    }
    pthread_mutex_unlock(&src->lock);
    if (queued)
        job_free(job);
    pool_refuse(src, outer, err);
    pthread_mutex_lock(&src->lock);
}

static void *keeper_thread(void *arg)
{
    struct dir_src *src = arg;
    pthread_setname_np(pthread_self(), "zc-dir-keeper");
    pthread_mutex_lock(&src->lock);
    while (!src->stop) {
        bool some;
        int err;
        struct dir_job *job = keeper_find(src, &some, &err);
        if (job) {
            keeper_end(src, job, err);
        } else if (some) {
            zc_cond_wait_until(&src->look, &src->lock, zc_now_ns() + POOL_LOOK_NS);
        } else {
            src->keeper_idle = true;
            pthread_cond_wait(&src->look, &src->lock);
            src->keeper_idle = false;
        }
    }
    pthread_mutex_unlock(&src->lock);
    return NULL;
}

/* ---- workers ---- */

/* Threads that may work on what nobody waits for. */
static unsigned pool_background_max(const struct dir_src *src)
{
    return src->max_threads > 1 ? src->max_threads - ZC_MAX(1u, src->max_threads / 4) : 1;
}

static struct dir_job *pool_pop(struct dir_src *src, int queue)
{
    struct zc_list *l = zc_list_pop_front(&src->queue[queue]);
    if (!l)
        return NULL;
    src->queued--;
    return zc_list_entry(l, struct dir_job, link);
}

/* Locked. NULL when there is nothing that this thread may do now. */
static struct dir_job *pool_next(struct dir_src *src)
{
    struct dir_job *job = NULL;
    if (src->sending < ZC_MAX(1u, src->max_threads / 2))
        job = pool_pop(src, DIR_SENDS);
    for (int prio = 0; prio < ZC_PRIO_N && !job; prio++) {
        if (prio != ZC_PRIO_DEMAND && src->background >= pool_background_max(src))
            break;
        job = pool_pop(src, prio);
    }
    return job;
}

/* Locked; unlocks. */
static void pool_unref(struct dir_src *src)
{
    bool last = --src->refs == 0;
    pthread_mutex_unlock(&src->lock);
    if (!last)
        return;
    zc_list_drain (struct dir_cursor, cursor, &src->cursors, link)
        dir_cursor_free(cursor);
    if (src->root >= 0)
        close(src->root);
    pthread_cond_destroy(&src->wake);
    pthread_cond_destroy(&src->look);
    pthread_cond_destroy(&src->rest);
    pthread_mutex_destroy(&src->lock);
    free(src->workers);
    free(src->path);
    free(src->be.url);
    free(src);
}

static void *worker_thread(void *arg)
{
    struct dir_worker *w = arg;
    struct dir_src *src = w->src;
    pthread_setname_np(pthread_self(), "zc-dir");
    pthread_mutex_lock(&src->lock);
    for (;;) {
        struct dir_job *job = pool_next(src);
        if (!job) {
            if (src->stop)
                break;
            src->idle++;
            pthread_cond_wait(&src->wake, &src->lock);
            src->idle--;
            continue;
        }
        bool sends = job_sends(job), background = !sends && job->in.prio != ZC_PRIO_DEMAND;
        src->sending += sends;
        src->background += background;
        w->job = job;
        w->began_ns = zc_now_ns();
        w->silence_ns = 0;
        job->worker = w;
        pthread_mutex_unlock(&src->lock);
        src->run(w, &job->in);
        job_close(job);
        dir_moved(w);
        pthread_mutex_lock(&src->lock);
        w->job = NULL;
        free(job);
        src->sending -= sends;
        src->background -= background;
    }
    free(w->block);
    free(w->page);
    zc_buf_free(&w->names);
    w->ended = true;
    pthread_cond_signal(&src->rest);
    pool_unref(src);
    return NULL;
}

/* Locked. One more thread if all are busy. */
static int pool_grow(struct dir_src *src)
{
    if (src->idle > src->queued || src->n_threads == src->max_threads)
        return 0;
    if (!src->kept && zc_thread_start(&src->keeper, keeper_thread, src) < 0)
        return -EAGAIN;
    src->kept = true;
    struct dir_worker *w = &src->workers[src->n_threads];
    w->src = src;
    if (zc_thread_start(&w->thread, worker_thread, w) == 0) {
        src->n_threads++;
        src->refs++;
    }
    return src->n_threads > 0 ? 0 : -EAGAIN;
}

/* ---- submission ---- */

void dir_pool_submit(struct zc_backend *be, struct zc_req *outer)
{
    struct dir_src *src = zc_container_of(be, struct dir_src, be);
    int r = zc_req_latest(outer); /* which may be gone when a worker comes to it */
    struct dir_job *job = zc_req_copy(outer, sizeof(*job), offsetof(struct dir_job, in));
    atomic_fetch_add(&src->stats.in_flight, 1);
    if (!job) {
        pool_refuse(src, outer,
                    zc_error_set(&outer->err, -EAGAIN, "%s: %s", src->path, strerror(ENOMEM)));
        return;
    }
    zc_list_init(&job->link);
    job->src = src;
    job->since_ns = zc_now_ns();
    job->outer = outer;
    job->in.data = job_data;
    job->in.done = job_done;
    if (job_sends(job)) /* the caller may close its own while the worker still hangs */
        job->in.fd = outer->len ? fcntl(outer->fd, F_DUPFD_CLOEXEC, 0) : -1;
    if (r == 0 && job_sends(job) && outer->len && job->in.fd < 0)
        r = -EAGAIN;
    pthread_mutex_lock(&src->lock);
    if (r == 0)
        r = pool_grow(src);
    if (r == 0) {
        outer->priv[src->be.layer] = job;
        if (atomic_load(&outer->cancelled))
            atomic_store(&job->in.cancelled, true);
        if (atomic_load(&outer->promoted))
            job->in.prio = ZC_PRIO_DEMAND;
        zc_list_push_back(&src->queue[job_sends(job) ? DIR_SENDS : (int)job->in.prio], &job->link);
        src->queued++;
        pthread_cond_signal(&src->wake);
        if (src->keeper_idle)
            pthread_cond_signal(&src->look);
    }
    pthread_mutex_unlock(&src->lock);
    if (r < 0) {
        pool_refuse(src, outer, zc_error_set(&outer->err, r, "%s: %s", src->path, strerror(-r)));
        job_free(job);
    }
}

/* The keeper ends it, or the worker itself between two calls. */
void dir_pool_cancel(struct zc_backend *be, struct zc_req *req)
{
    struct dir_src *src = zc_container_of(be, struct dir_src, be);
    pthread_mutex_lock(&src->lock);
    struct dir_job *job = req->priv[be->layer];
    if (job) {
        atomic_store(&job->in.cancelled, true);
        pthread_cond_signal(&src->look);
    }
    pthread_mutex_unlock(&src->lock);
}

void dir_pool_promote(struct zc_backend *be, struct zc_req *req)
{
    struct dir_src *src = zc_container_of(be, struct dir_src, be);
    pthread_mutex_lock(&src->lock);
    struct dir_job *job = req->priv[be->layer];
    if (job && !zc_list_empty(&job->link) && !job_sends(job) && job->in.prio != ZC_PRIO_DEMAND) {
        zc_list_del(&job->link);
        job->in.prio = ZC_PRIO_DEMAND;
        zc_list_push_back(&src->queue[ZC_PRIO_DEMAND], &job->link);
        pthread_cond_signal(&src->wake);
    }
    pthread_mutex_unlock(&src->lock);
}

/* ---- life ---- */

struct dir_src *dir_pool_new(unsigned threads, dir_run_fn *run)
{
    struct dir_src *src = calloc(1, sizeof(*src));
    struct dir_worker *workers = calloc(threads, sizeof(*workers));
    if (!src || !workers) {
        free(src);
        free(workers);
        return NULL;
    }
    src->root = -1;
    src->refs = 1;
    src->max_threads = threads;
    src->run = run;
    src->workers = workers;
    pthread_mutex_init(&src->lock, NULL);
    zc_cond_init(&src->wake);
    zc_cond_init(&src->look);
    zc_cond_init(&src->rest);
    for (int i = 0; i < DIR_QUEUES; i++)
        zc_list_init(&src->queue[i]);
    zc_list_init(&src->cursors);
    return src;
}

void dir_pool_free(struct zc_backend *be)
{
    struct dir_src *src = zc_container_of(be, struct dir_src, be);
    int64_t until = zc_now_ns() + POOL_PATIENCE_NS;
    pthread_mutex_lock(&src->lock);
    src->stop = true;
    pthread_cond_broadcast(&src->wake);
    pthread_cond_signal(&src->look);
    for (unsigned i = 0; i < src->n_threads; i++) {
        struct dir_worker *w = &src->workers[i];
        while (!w->ended && zc_cond_wait_until(&src->rest, &src->lock, until)) {
        }
        bool ended = w->ended;
        pthread_mutex_unlock(&src->lock);
        if (ended)
            pthread_join(w->thread, NULL);
        else
            pthread_detach(w->thread);
        pthread_mutex_lock(&src->lock);
    }
    pthread_mutex_unlock(&src->lock);
    if (src->kept)
        pthread_join(src->keeper, NULL);
    pthread_mutex_lock(&src->lock);
    pool_unref(src);
}
