/* SPDX-License-Identifier: Apache-2.0 */
/* The prefetch engine: its queue, walker threads and workers. A file is requested in windows, so
 * that one huge file does not occupy all connections. */
#include "fs/vfs/prefetch/engine.h"
#include "fs/vfs/prefetch/walk.h"

#include "base/thread.h"
#include "fs/vfs/internal.h"

#include <stdio.h>
#include <string.h>

#define ENGINE_WINDOW (64 * ZC_MIB)
#define ENGINE_PARALLEL 64U /* files in flight: the default, and the share of each worker */
/* Read-ahead beyond the windows with ENGINE_PARALLEL files in flight, shared by all files. */
#define ENGINE_READ_AHEAD (256 * ZC_MIB)
#define ENGINE_POLL_NS (100 * ZC_NS_PER_MS)

struct engine_path {
    struct zc_list link;     /* in prefetch_engine.paths */
    struct engine_run place; /* placeholder in the queue; the path's files are inserted before it */
    struct prefetch_engine *a;
    char text[];
};

unsigned engine_default_parallel(const struct zc_vfs *v)
{
    return v->cfg.prefetch_files ? v->cfg.prefetch_files : ENGINE_PARALLEL;
}

uint64_t engine_read_ahead(const struct zc_vfs *v)
{
    return ENGINE_READ_AHEAD * ZC_MAX(engine_default_parallel(v), ENGINE_PARALLEL) /
           ENGINE_PARALLEL;
}

/* Returns the run that starts next, or NULL if there is none before a path's placeholder. Large
 * files open one at a time, because the size of each decides whether the next one may start. */
static struct engine_run *engine_first_run(const struct prefetch_engine *a)
{
    zc_assert_locked(&a->v->prefetch_lock);
    zc_list_each (struct engine_run, run, &a->queue, link) {
        if (!run->d || (run->claimed && run->large))
            break;
        if (!run->claimed)
            return run;
    }
    return NULL;
}

static bool worker_wake(struct engine_worker *w, int64_t at_ns)
{
    return zc_worker_post(&w->thread, &w->job, at_ns);
}

static bool engine_wake(struct prefetch_engine *a)
{
    return worker_wake(a->workers, 0);
}

void engine_cancel(struct prefetch_engine *a)
{
    zc_assert_locked(&a->v->prefetch_lock);
    a->cancelled = true;
    while (!zc_list_empty(&a->held))
        engine_release(zc_list_entry(a->held.next, struct engine_file, link));
    pthread_cond_broadcast(&a->changed);
}

/* ------------------------------------------------------------------ failures */

static void engine_fail_path(struct prefetch_engine *a, const char *path, const char *why)
{
    pthread_mutex_lock(&a->v->prefetch_lock);
    if (a->failed++ == 0)
        snprintf(a->error, sizeof(a->error), "%s: %s", path[0] ? path : ".", why);
    pthread_mutex_unlock(&a->v->prefetch_lock);
}

void engine_fail(struct prefetch_engine *a, const struct vfs_dir *d, uint32_t index,
                 const char *why)
{
    zc_autofree char *path = zc_vfs_path(a->v, vfs_node(d->id, index));
    /* The removal fails downloads with the error of a changed file. */
    if (d->src && atomic_load(&d->src->closed))
        why = "its source was removed from the mount";
    engine_fail_path(a, path ? path : "?", why);
}

const char *engine_error_message(const struct prefetch_engine *a, int err)
{
    switch (-err) {
    case ENOSPC:
        return zc_cache_hit_file_limit(a->v->cache)
                   ? "the cache may not open more files: raise the daemon's limit (ulimit -n, "
                     "LimitNOFILE=)"
                   : "the cache has no space for it (--cache-size, --free-space-ratio)";
    case ESTALE:
        return "the file changed in the store while it was being fetched";
    case EACCES:
        return "read access is denied (an archived object must be restored first)";
    default:
        return strerror(-err);
    }
}

/* ------------------------------------------------------------------ one file */

static void file_free(struct engine_file *f)
{
    if (f->o)
        f->a->ops->close(f->o);
    vfs_dir_unpin(f->a->v, f->d);
    free(f);
}

/* Removes the file from the list of held files. */
static void file_unhold(struct engine_file *f)
{
    zc_assert_locked(&f->a->v->prefetch_lock);
    zc_list_del(&f->link);
    f->a->held_n--;
    f->a->held_bytes -= f->bytes;
}

void engine_release(struct engine_file *f)
{
    zc_assert_locked(&f->a->v->prefetch_lock);
    file_unhold(f);
    if (!f->in_flight)
        zc_list_push_back(&f->a->released, &f->link);
    engine_wake(f->a);
}

/* Ends the in-flight state of a file. A file that has not arrived (`came` is false) is released. */
static void file_finish(struct engine_file *f, bool came)
{
    struct prefetch_engine *a = f->a;
    pthread_mutex_lock(&a->v->prefetch_lock);
    if (!came && !zc_list_empty(&f->link))
        engine_release(f);
    f->in_flight = false;
    /* Close it before in_flight drops, because the owner may be waiting for the engine to become
     * idle. */
    if (zc_list_empty(&f->link)) {
        pthread_mutex_unlock(&a->v->prefetch_lock);
        file_free(f);
        pthread_mutex_lock(&a->v->prefetch_lock);
    }
    a->in_flight--;
    /* Wake the worker only now and then, so that it starts files in batches, unless it has
     * a lower limit than `parallel` at present. */
    if (a->queued && (a->held_back || a->in_flight == a->parallel * 7 / 8 || a->in_flight == 0))
        engine_wake(a);
    if (engine_is_idle(a))
        pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->v->prefetch_lock);
}

/* Requests the next window that this engine is responsible for. Returns as zc_object_request does,
 * and sets f->wanted to 0 if no window is left. */
static int file_request_window(struct engine_file *f)
{
    struct prefetch_engine *a = f->a;
    uint64_t window = a->part.mine ? a->part.piece : ENGINE_WINDOW;
    uint64_t end = ZC_MIN(f->bytes, zc_object_size(f->o));
    while (f->pos < end && !engine_owns_piece(a, f->id, f->pos))
        f->pos += window;
    f->wanted = f->pos < end ? ZC_MIN(window, end - f->pos) : 0;
    if (f->wanted == 0)
        return 1;
    pthread_mutex_lock(&a->v->prefetch_lock);
    bool cancelled = a->cancelled || f->drains != a->drains;
    uint64_t more = engine_read_ahead(a->v) / a->in_flight;
    pthread_mutex_unlock(&a->v->prefetch_lock);
    if (cancelled)
        return -ECANCELED;
    /* A large file that is fetched alone would wait one round trip at each window, so the following
     * range is requested too. Files that are fetched in parallel do not need that. */
    if (!a->part.mine && end > window && more >= window)
        zc_object_prefetch(f->o, f->pos, ZC_MIN(window + more, end - f->pos), a->ops->prio);
    return zc_object_request(f->o, f->pos, f->wanted, false, a->ops->prio, &f->waiter);
}

/* Continues after the requested window (if any) has arrived: requests further windows until one has
 * to be waited for or the file is done. */
static void file_continue(struct zc_waiter *waiter, int err)
{
    struct engine_file *f = zc_container_of(waiter, struct engine_file, waiter);
    const struct engine_ops *ops = f->a->ops;
    while (err == 0) {
        if (f->wanted && ops->came)
            ops->came(f, f->wanted);
        f->pos += f->wanted;
        int r = file_request_window(f);
        if (r == 0)
            return;
        err = ZC_MIN(r, 0);
        if (f->wanted == 0)
            break;
    }
    ops->ended(f, err);
    file_finish(f, err == 0);
}

/* Starts the first file of a run. Returns false if memory is short. Temporarily drops the lock. */
static bool file_start(struct engine_worker *w, struct engine_run *run)
{
    struct prefetch_engine *a = w->a;
    struct engine_file *f = calloc(1, a->ops->file_size);
    if (!f)
        return false;
    *f = (struct engine_file){.link = ZC_LIST_INIT(f->link),
                              .a = a,
                              .d = run->d,
                              .index = run->from,
                              .number = run->number,
                              .bytes = run->bytes,
                              .waiter.done = file_continue,
                              .drains = a->drains,
                              .in_flight = true};
    vfs_dir_pin(f->d);
    a->in_flight++;
    /* Hold it before it is opened, because a reader may open the file in the meantime. */
    if (a->ops->holds) {
        zc_list_push_back(&a->held, &f->link);
        a->held_n++;
        a->held_bytes += f->bytes;
    }
    run->claimed = true;
    if (w + 1 < a->workers + a->workers_n && a->in_flight < a->parallel && engine_first_run(a))
        worker_wake(w + 1, 0);
    pthread_mutex_unlock(&a->v->prefetch_lock);
    int r = a->ops->open(f, run);
    if (r > 0)
        file_finish(f, false);
    else
        file_continue(&f->waiter, r);
    pthread_mutex_lock(&a->v->prefetch_lock);
    run->claimed = false;
    return true;
}

/* ------------------------------------------------------------------ the workers; under the lock */

/* Removes a run from the queue and frees it. Temporarily drops the lock. */
static void run_end(struct prefetch_engine *a, struct engine_run *run)
{
    zc_list_del(&run->link);
    pthread_mutex_unlock(&a->v->prefetch_lock);
    if (run->from < run->to && a->ops->dropped)
        a->ops->dropped(run);
    vfs_dir_unpin(a->v, run->d);
    free(run);
    pthread_mutex_lock(&a->v->prefetch_lock);
    a->queued--;
    /* Blocked walkers wait until the queue is half empty, or until their own path is at its
     * head. */
    if (a->queued == a->cap / 2 || (a->queued > a->cap / 2 && !engine_first_run(a)) ||
        engine_is_idle(a))
        pthread_cond_broadcast(&a->changed);
}

/* Closes one released file, drops one run or starts one file. Returns false if there is nothing to
 * do at the moment. */
static bool engine_step(struct engine_worker *w)
{
    struct prefetch_engine *a = w->a;
    struct zc_list *it = zc_list_pop_front(&a->released);
    if (it) {
        pthread_mutex_unlock(&a->v->prefetch_lock);
        file_free(zc_list_entry(it, struct engine_file, link));
        pthread_mutex_lock(&a->v->prefetch_lock);
        return true;
    }
    if (a->until_ns && !a->cancelled && zc_now_ns() > a->until_ns) {
        engine_cancel(a);
        return true;
    }
    struct engine_run *run = engine_first_run(a);
    if (run && (a->cancelled || a->drops || run->from >= run->to)) {
        run_end(a, run);
        return true;
    }
    if (!run || a->in_flight >= a->parallel)
        return false;
    enum engine_decision turn = a->ops->turn ? a->ops->turn(a, run) : ENGINE_START;
    a->held_back = turn == ENGINE_WAIT;
    if (turn == ENGINE_WAIT || (turn == ENGINE_START && !file_start(w, run)))
        return false;
    run->from++;
    return true;
}

static void engine_work(struct zc_job *job, bool ending)
{
    struct engine_worker *w = zc_container_of(job, struct engine_worker, job);
    struct prefetch_engine *a = w->a;
    pthread_mutex_lock(&a->v->prefetch_lock);
    while (engine_step(w)) {
    }
    bool limited = engine_first_run(a) && a->in_flight >= a->parallel;
    zc_wait_charge(&a->at_limit, limited ? &zc_fetch_waits(a->v->fetch)->prefetch_files : NULL);
    /* Poll as well: if most in-flight files stall, the ones that finish never reach the threshold
     * that wakes the worker. */
    if (a->queued || (a->until_ns && !a->cancelled))
        worker_wake(a->workers, zc_now_ns() + ENGINE_POLL_NS);
    pthread_mutex_unlock(&a->v->prefetch_lock);
}

/* Inserts a copy of the run into the queue, before `place`. */
static int engine_insert(struct prefetch_engine *a, const struct engine_run *run,
                         struct zc_list *place)
{
    if (a->cancelled)
        return -ECANCELED;
    if (a->queue.next == place && !engine_wake(a))
        return -EAGAIN;
    struct engine_run *copy = malloc(sizeof(*copy));
    if (!copy)
        return -ENOMEM;
    *copy = *run;
    vfs_dir_pin(run->d);
    zc_list_insert(place->prev, &copy->link);
    a->queued++;
    return 0;
}

bool engine_add(struct prefetch_engine *a, const struct engine_run *run)
{
    pthread_mutex_lock(&a->v->prefetch_lock);
    bool takes = !a->drops && a->queued < a->cap && engine_insert(a, run, &a->queue) == 0;
    pthread_mutex_unlock(&a->v->prefetch_lock);
    return takes;
}

/* ------------------------------------------------------------------ the walkers */

static int walker_found(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct engine_path *p = user;
    struct prefetch_engine *a = p->a;
    struct engine_run run = {
        .d = d, .from = index, .to = index + 1, .number = p->place.number, .bytes = size};
    pthread_mutex_lock(&a->v->prefetch_lock);
    bool full = a->queued >= a->cap;
    while (full && a->queued > a->cap / 2 && a->queue.next != &p->place.link && !a->cancelled)
        pthread_cond_wait(&a->changed, &a->v->prefetch_lock);
    pthread_mutex_unlock(&a->v->prefetch_lock);
    if (a->ops->found && !a->ops->found(a, &run))
        return 0;
    pthread_mutex_lock(&a->v->prefetch_lock);
    int r = engine_insert(a, &run, &p->place.link);
    pthread_mutex_unlock(&a->v->prefetch_lock);
    return r;
}

static int walker_dir(void *user, struct vfs_dir *d)
{
    struct prefetch_engine *a = ((const struct engine_path *)user)->a;
    if (!d->src || d->src->cfg.frozen)
        return 0;
    pthread_mutex_lock(&d->lock);
    int64_t listed_ns = d->listed_ns;
    if (!listed_ns && d->listed_s) /* a previous daemon has listed it */
        listed_ns = a->v->start_ns + (int64_t)(d->listed_s - 1) * ZC_NS_PER_S;
    if (!listed_ns)
        listed_ns = 1;
    pthread_mutex_unlock(&d->lock);
    pthread_mutex_lock(&a->v->prefetch_lock);
    a->oldest_listing_ns = zc_warm_older(a->oldest_listing_ns, listed_ns);
    pthread_mutex_unlock(&a->v->prefetch_lock);
    return 0;
}

static void walker_failed(void *user, const char *path, int err)
{
    const struct engine_path *p = user;
    if (err != -ECANCELED)
        engine_fail_path(p->a, path, vfs_resolve_error(err));
}

static void walker_links(void *user, const struct zc_link_stats *stats)
{
    const struct engine_path *p = user;
    pthread_mutex_lock(&p->a->v->prefetch_lock);
    zc_link_stats_add(&p->a->links, stats);
    pthread_mutex_unlock(&p->a->v->prefetch_lock);
}

/* Walks a path, then removes its placeholder from the queue. Temporarily drops the lock. */
static void walker_walk(struct prefetch_engine *a, struct engine_path *p)
{
    static const struct vfs_walk_ops ops = {.dir = walker_dir,
                                            .file = walker_found,
                                            .failed = walker_failed,
                                            .follows = true,
                                            .links = walker_links};
    if (!a->cancelled) {
        pthread_mutex_unlock(&a->v->prefetch_lock);
        int r = vfs_walk(a->v, p->text, &ops, p);
        if (r < 0)
            walker_failed(p, p->text, r);
        pthread_mutex_lock(&a->v->prefetch_lock);
    }
    if (a->queue.next == &p->place.link)
        engine_wake(a);
    zc_list_del(&p->place.link);
    free(p);
    a->walking--;
    pthread_cond_broadcast(&a->changed);
}

static void *walker_main(void *arg)
{
    struct prefetch_engine *a = arg;
    pthread_setname_np(pthread_self(), "zc-walk");
    pthread_mutex_lock(&a->v->prefetch_lock);
    while (!a->cancelled || !zc_list_empty(&a->paths)) {
        struct zc_list *it = zc_list_pop_front(&a->paths);
        if (it)
            walker_walk(a, zc_list_entry(it, struct engine_path, link));
        else
            pthread_cond_wait(&a->changed, &a->v->prefetch_lock);
    }
    pthread_mutex_unlock(&a->v->prefetch_lock);
    return NULL;
}

int engine_add_paths(struct prefetch_engine *a, const char *const *paths, size_t n)
{
    zc_assert_locked(&a->v->prefetch_lock);
    if (a->cancelled)
        return 0;
    while (a->walkers_n < a->ops->walkers &&
           pthread_create(&a->walkers[a->walkers_n], NULL, walker_main, a) == 0)
        a->walkers_n++;
    if (a->walkers_n == 0 || !engine_wake(a))
        return -EAGAIN;
    pthread_cond_broadcast(&a->changed);
    for (size_t i = 0; i < n; i++) {
        size_t size = strlen(paths[i]) + 1;
        struct engine_path *p = calloc(1, sizeof(*p) + size);
        if (!p)
            return -ENOMEM;
        p->a = a;
        p->place.number = ++a->numbers;
        memcpy(p->text, paths[i], size);
        zc_list_push_back(&a->paths, &p->link);
        zc_list_push_back(&a->queue, &p->place.link);
        a->walking++;
    }
    return 0;
}

/* ------------------------------------------------------------------ lifecycle */

void engine_init(struct prefetch_engine *a)
{
    zc_cond_init(&a->changed);
    zc_list_init(&a->paths);
    zc_list_init(&a->queue);
    zc_list_init(&a->held);
    zc_list_init(&a->released);
    a->workers_n = ZC_MIN(ZC_MAX(a->parallel / ENGINE_PARALLEL, 1U), ENGINE_WORKERS);
    for (unsigned i = 0; i < a->workers_n; i++) {
        a->workers[i] = (struct engine_worker){.a = a, .job.run = engine_work};
        zc_worker_init(&a->workers[i].thread, a->ops->name);
    }
}

void engine_drain(struct prefetch_engine *a, int64_t until_ns)
{
    pthread_mutex_lock(&a->v->prefetch_lock);
    a->drops++;
    a->drains++;
    if (a->queued)
        engine_wake(a);
    while (!engine_is_idle(a) && zc_cond_wait_until(&a->changed, &a->v->prefetch_lock, until_ns)) {
    }
    a->drops--;
    pthread_mutex_unlock(&a->v->prefetch_lock);
}

void engine_end(struct prefetch_engine *a)
{
    pthread_mutex_lock(&a->v->prefetch_lock);
    engine_cancel(a);
    pthread_mutex_unlock(&a->v->prefetch_lock);
    engine_drain(a, INT64_MAX);
    /* The first worker's last run closes the released files. */
    for (unsigned i = a->workers_n; i-- > 0;)
        zc_worker_end(&a->workers[i].thread);
}

void engine_free(struct prefetch_engine *a)
{
    while (a->walkers_n)
        pthread_join(a->walkers[--a->walkers_n], NULL);
    for (unsigned i = 0; i < a->workers_n; i++)
        zc_worker_free(&a->workers[i].thread);
    pthread_cond_destroy(&a->changed);
}
