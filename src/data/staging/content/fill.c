/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Filling copies the current version of a file into its staging file before it is modified. The
 * bytes come through the fetcher, so cached data is not downloaded again. The module's worker
 * copies them a piece at a time, because other jobs need that thread too.
 *
 * Of a large version that is not cached, only the tail is copied, which suffices for appending; the
 * other spans stay in the store (spans.h). If the store cannot copy parts by itself, such a file
 * becomes append-only, so this is done only for files that are larger than the cache.
 *
 * A cached version is copied whole if the copy fits beside it, so that the next version is cached
 * too. Otherwise it is treated as uncached, and may be evicted for its copy even if it is pinned.
 */
#include "data/cache/pins/retain.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <semaphore.h>
#include <sys/types.h>

#define FILL_PIECE (4 * ZC_MIB)
#define FILL_BUFFER (256 * ZC_KIB)
#define FILL_AHEAD (64 * ZC_MIB)
#define FILL_SPACE_POLL_NS (50 * ZC_NS_PER_MS)

/* ------------------------------------------------------------------ copying fetched bytes */

/* Copies cached bytes with copy_file_range, which shares blocks where the file system supports it.
 * Returns the offset that it has reached. */
static uint64_t copy_file(const struct zc_staged *f, struct zc_object *o, uint64_t at, uint64_t end)
{
    unsigned hold = zc_object_hold_file(o);
    while (at < end && zc_object_in_file(o, at, end - at)) {
        off_t from = (off_t)at, to = (off_t)at;
        ssize_t r = copy_file_range(zc_object_fd(o), &from, f->content.fd, &to, end - at, 0);
        if (r <= 0)
            break;
        at += (uint64_t)r;
    }
    zc_object_release_file(o, hold);
    return at;
}

/* Copies [*at, end) from the object to the staging file, and advances *at. Returns -EAGAIN if some
 * bytes were evicted and must be fetched again. */
static int copy(const struct zc_staged *f, struct zc_object *o, uint64_t *at, uint64_t end)
{
    *at = copy_file(f, o, *at, end);
    zc_autofree char *buf = *at < end ? malloc(FILL_BUFFER) : NULL;
    if (*at < end && !buf)
        return -ENOMEM;
    while (*at < end) {
        ssize_t r = zc_object_read(o, buf, *at, ZC_MIN(end - *at, FILL_BUFFER));
        if (r <= 0)
            return r < 0 ? (int)r : -EIO;
        ssize_t w = pwrite(f->content.fd, buf, (size_t)r, (off_t)*at);
        if (w != r)
            return w < 0 ? -errno : -ENOSPC;
        *at += (uint64_t)r;
    }
    return 0;
}

/* ------------------------------------------------------------------ filling a new staging file */

struct fill {
    struct zc_job job;
    struct zc_waiter waiter;
    struct zc_staged *f; /* with a reference */
    struct zc_object *o;
    const struct zc_attr *attr;
    struct zc_waiver *waiver; /* lets a pinned version be evicted; may be NULL */
    uint64_t at;
    int64_t space_deadline_ns; /* the fill fails if the cache has no free space by then */
    int err;                   /* result of the last fetch or copy */
    zc_staged_fn *fn;
    void *user;
};

void fill_done(struct zc_staged *f, const struct zc_attr *attr)
{
    zc_assert_locked(&f->lock);
    f->content.size = attr->size;
    f->time.mtime_ns = attr->mtime_ns;
    working_touch(f);
    commit_note_fill(f, attr);
}

static void fill_end(struct fill *n, int err)
{
    struct zc_staged *f = n->f;
    if (err == 0 && ftruncate(f->content.fd, (off_t)n->attr->size) < 0)
        err = -errno;
    if (err == 0) {
        pthread_mutex_lock(&f->lock);
        fill_done(f, n->attr);
        pthread_mutex_unlock(&f->lock);
    }
    zc_object_allow_eviction(n->o, false);
    n->fn(n->user, err);
    zc_cache_end_waiver(f->stage->cfg.cache, n->waiver);
    zc_staged_unref(f);
    free(n);
}

static void fill_arrived(struct zc_waiter *w, int err)
{
    struct fill *n = zc_container_of(w, struct fill, waiter);
    n->err = err;
    stage_run(n->f->stage, &n->job);
}

static void fill_run(struct zc_job *job, bool ending)
{
    struct fill *n = zc_container_of(job, struct fill, job);
    int r = n->err;
    if (r == 0 && atomic_load(&n->f->stage->stopping))
        r = -ESHUTDOWN;
    if (r < 0 || n->at == n->attr->size) {
        fill_end(n, r);
        return;
    }
    uint64_t end = ZC_MIN(n->at + FILL_PIECE, n->attr->size);
    r = zc_object_request(n->o, n->at, end - n->at, false, ZC_PRIO_DEMAND, &n->waiter);
    if (r == 0) /* fill_arrived requeues this job, possibly right now */
        return;
    if (r > 0) {
        zc_object_prefetch(n->o, end, FILL_AHEAD, ZC_PRIO_AHEAD);
        r = copy(n->f, n->o, &n->at, end);
    }
    n->err = r == -EAGAIN ? 0 : r;
    stage_run(n->f->stage, &n->job);
}

/* Reserves cache space for the whole version, then starts the copy. While uploads are expected to
   free space, the job polls for it on the worker, so that no thread blocks. */
static void fill_reserve(struct zc_job *job, bool ending)
{
    struct fill *n = zc_container_of(job, struct fill, job);
    struct zc_stage *s = n->f->stage;
    int r = zc_staged_try_reserve(n->f, n->attr->size);
    int64_t now = zc_now_ns();
    if (r == -EAGAIN && now < n->space_deadline_ns &&
        zc_worker_post(&s->worker, job, now + FILL_SPACE_POLL_NS))
        return;
    if (r < 0) {
        fill_end(n, r == -EAGAIN ? space_refused(n->f, n->attr->size) : r);
        return;
    }
    job->run = fill_run;
    stage_run(s, job);
}

/* Returns the cache space that the version and its copy can take together. */
static uint64_t fill_capacity(struct zc_cache *cache, struct zc_objid id)
{
    struct zc_cache_stats st;
    zc_cache_get_stats(cache, &st);
    return zc_cache_unretained_bytes(&st) + zc_cache_retained_bytes(cache, id);
}

/* Reserves space for a whole copy and returns true, unless that would have to wait for uploads. */
static bool fill_reserve_copy(struct zc_staged *f, uint64_t size)
{
    if (share_reserve(f, size) < 0)
        return false;
    pthread_mutex_lock(&f->lock);
    f->space.reserved += size;
    pthread_mutex_unlock(&f->lock);
    return true;
}

/* Creates the span map of a large file, and unless it is copied `whole`, marks the spans that stay
 * in the store. Returns the offset from which bytes must be copied to the staging file. */
static uint64_t fill_map_spans(struct zc_staged *f, uint64_t size, uint64_t capacity, bool whole)
{
    const struct zc_traits *t = &f->source->be->traits;
    /* A file that does not fit in the cache can at least be appended to. */
    bool grows = t->appends && size > capacity;
    if ((!t->copies && !grows) || size <= t->put_size_max)
        return 0;
    /* Choose the part size for twice the current size, since the file may grow. */
    uint64_t part = upload_part_size(t, 0, 2 * size), from = 0;
    pthread_mutex_lock(&f->lock);
    bool noted = spans_track(&f->spans, part, size, f->change.last);
    for (uint32_t i = 0; noted && !whole && i < size / part; i++, from += part)
        spans_move(&f->spans, i, SPAN_STORE);
    pthread_mutex_unlock(&f->lock);
    return from;
}

/* Decides how much of the version is copied, and lets the cache evict it from then on. */
static void fill_begin(struct fill *n)
{
    struct zc_staged *f = n->f;
    struct zc_cache *cache = f->stage->cfg.cache;
    uint64_t size = n->attr->size;
    struct zc_objid id = zc_fetch_objid(f->source->fetch, f->path, n->attr->version, size);
    uint64_t capacity = fill_capacity(cache, id);
    bool whole = zc_object_complete(n->o) && size <= capacity / 2 && fill_reserve_copy(f, size);
    if (!whole)
        n->waiver = zc_cache_waive(cache, id);
    zc_object_allow_eviction(n->o, true);
    n->at = fill_map_spans(f, size, capacity, whole);
}

void zc_staged_fill(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr,
                    zc_staged_fn *fn, void *user)
{
    if (attr->size == 0) { /* the open of a lock file waits neither for space nor for the worker */
        pthread_mutex_lock(&f->lock);
        fill_done(f, attr);
        pthread_mutex_unlock(&f->lock);
        fn(user, 0);
        return;
    }
    struct fill *n = calloc(1, sizeof(*n));
    if (!n) {
        fn(user, -ENOMEM);
        return;
    }
    *n = (struct fill){.job.run = fill_reserve,
                       .f = f,
                       .o = o,
                       .attr = attr,
                       .space_deadline_ns = zc_now_ns() + space_timeout_ns(f),
                       .fn = fn,
                       .user = user};
    n->waiter.done = fill_arrived;
    zc_staged_ref(f);
    fill_begin(n);
    fill_reserve(&n->job, false);
}

/* ------------------------------------------------------------------ synchronous filling */

struct fill_wait {
    struct zc_waiter waiter;
    sem_t came;
    int err;
};

static void wait_arrived(struct zc_waiter *waiter, int err)
{
    struct fill_wait *w = zc_container_of(waiter, struct fill_wait, waiter);
    w->err = err;
    sem_post(&w->came);
}

static int wait_for(struct zc_object *o, uint64_t at, uint64_t end)
{
    struct fill_wait w = {.waiter.done = wait_arrived};
    sem_init(&w.came, 0, 0);
    int r = zc_object_request(o, at, end - at, false, ZC_PRIO_DEMAND, &w.waiter);
    while (r == 0 && sem_wait(&w.came) < 0)
        continue; /* interrupted by a signal */
    if (r != 0)
        return r;
    /* A busy store's -EAGAIN is final after its timeout, but the caller would take it for an eviction. */
    return w.err == -EAGAIN ? -EIO : w.err;
}

int fill_now(struct zc_staged *f, struct zc_object *o, uint64_t at, uint64_t end)
{
    int r = 0;
    zc_object_prefetch(o, at, end - at, ZC_PRIO_DEMAND);
    while (at < end && r >= 0) {
        uint64_t to = ZC_MIN(at + FILL_PIECE, end);
        r = wait_for(o, at, to);
        if (r >= 0)
            r = copy(f, o, &at, to);
        r = r == -EAGAIN ? 0 : r;
    }
    return r;
}
