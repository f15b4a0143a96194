/* SPDX-License-Identifier: Apache-2.0 */
#include "fetchtest.h"

#include "base/thread.h"
#include "data/fetch/internal.h"
#include "unit.h"

#include <errno.h>
#include <semaphore.h>
#include <string.h>

#define DISK_THREADS 2U

bool ft_on_event_loop;

static struct ft_script *script_of(struct zc_backend *be)
{
    return zc_container_of(be, struct ft_script, be);
}

static int script_probe(struct zc_backend *be, struct zc_error *err)
{
    return 0;
}

static void script_submit(struct zc_backend *be, struct zc_req *req)
{
    struct ft_script *s = script_of(be);
    if (req->op != ZC_OP_GET) {
        req->done(req, -ENOSYS);
        return;
    }
    pthread_mutex_lock(&s->lock);
    s->get[s->n++] = req;
    pthread_mutex_unlock(&s->lock);
}

static void script_cancel(struct zc_backend *be, struct zc_req *req)
{
    script_of(be)->cancels++;
}

static void script_free(struct zc_backend *be)
{
    struct ft_script *s = script_of(be);
    pthread_mutex_destroy(&s->lock);
    free(be->url);
    free(s);
}

static const struct zc_backend_ops script_ops = {.name = "script",
                                                 .probe = script_probe,
                                                 .submit = script_submit,
                                                 .cancel = script_cancel,
                                                 .free = script_free};

void ft_open_at(struct ft_world *w, char *take_dir, uint64_t cache_size)
{
    struct zc_cache_config cfg;
    *w = (struct ft_world){.dir = take_dir, .s = calloc(1, sizeof(*w->s))};
    cfg = ct_config(w->dir);
    if (cache_size)
        cfg.size = cache_size;
    w->cache = ct_open(&cfg);
    struct zc_fetch_config f = {.chunk_size = CT_CHUNK,
                                .memory = 4 * CT_CHUNK,
                                .disk_threads = DISK_THREADS,
                                .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&f, w->cache, &w->fetch), 0);
    w->s->be =
        (struct zc_backend){.ops = &script_ops, .url = strdup("script:"), .stats = &w->s->stats};
    pthread_mutex_init(&w->s->lock, NULL);
    assert_int_equal(zc_fetch_src_new(w->fetch, &w->s->be, "script:", &w->src), 0);
}

void ft_open(struct ft_world *w, uint64_t cache_size)
{
    ft_open_at(w, ct_mkdir(), cache_size);
}

void ft_close(struct ft_world *w)
{
    zc_fetch_free(w->fetch);
    zc_cache_close(w->cache);
    zc_backend_free(&w->s->be);
    ct_rmdir(w->dir);
}

struct zc_object *ft_object(struct ft_world *w, const char *version)
{
    struct zc_object *o;
    assert_int_equal(zc_object_open(w->fetch, w->src, "a", version, FT_SIZE, &o), 0);
    return o;
}

/* The next data of a response, or its end if `data` is NULL. */
struct delivery {
    struct zc_fetch *fetch;
    struct zc_req *req;
    const void *data;
    size_t n;
    int result;
    struct relay marker;
    sem_t marker_passed;
};

static void deliver_here(struct delivery *d)
{
    if (d->data)
        d->result = d->req->data(d->req, d->data, d->n);
    else
        d->req->done(d->req, d->result);
}

static void marker_done(struct relay *r, int err)
{
    sem_post(&zc_container_of(r, struct delivery, marker)->marker_passed);
}

/* A disk thread works in order, so it has finished the delivery when it reaches a later marker. */
static void *deliver_on_loop(void *arg)
{
    static const struct relay_ops ops = {.done = marker_done};
    struct delivery *d = arg;
    zc_thread_mark_event_loop();
    deliver_here(d);
    for (unsigned lane = 0; lane <= DISK_THREADS; lane++) {
        struct relay_pool *pool = d->fetch->relays;
        d->marker = (struct relay){.ops = &ops,
                                   .thread = lane < DISK_THREADS ? relay_pool_thread(pool, lane)
                                                                 : relay_pool_spare_thread(pool)};
        relay_done(&d->marker, 0);
        sem_wait(&d->marker_passed);
    }
    return NULL;
}

static int deliver(struct delivery *d)
{
    pthread_t loop;
    if (!ft_on_event_loop) {
        deliver_here(d);
        return d->result;
    }
    sem_init(&d->marker_passed, 0, 0);
    assert_int_equal(pthread_create(&loop, NULL, deliver_on_loop, d), 0);
    pthread_join(loop, NULL);
    sem_destroy(&d->marker_passed);
    return d->result;
}

int ft_feed(struct ft_world *w, unsigned i, uint64_t n)
{
    struct zc_req *req = w->s->get[i];
    uint8_t *p = malloc(n);
    ct_fill(1, req->off + w->s->fed[i], p, n);
    int r = deliver(&(struct delivery){.fetch = w->fetch, .req = req, .data = p, .n = n});
    free(p);
    if (r == 0)
        w->s->fed[i] += n;
    return r;
}

void ft_end(struct ft_world *w, unsigned i, int err)
{
    struct zc_req *req = w->s->get[i];
    w->s->get[i] = NULL;
    deliver(&(struct delivery){.fetch = w->fetch, .req = req, .result = err});
}

void ft_serve(struct ft_world *w, unsigned i)
{
    assert_int_equal(ft_feed(w, i, w->s->get[i]->len - w->s->fed[i]), 0);
    ft_end(w, i, 0);
}

void ft_serve_all(struct ft_world *w)
{
    for (unsigned i = 0; i < w->s->n; i++) {
        if (w->s->get[i])
            ft_serve(w, i);
    }
}

static void want_done(struct zc_waiter *w, int err)
{
    struct ft_want *x = zc_container_of(w, struct ft_want, w);
    x->done++;
    x->err = err;
}

int ft_want(struct zc_object *o, struct ft_want *x, uint64_t off, uint64_t len, bool exact)
{
    *x = (struct ft_want){.w.done = want_done};
    return zc_object_request(o, off, len, exact, ZC_PRIO_DEMAND, &x->w);
}

bool ft_good(struct zc_object *o, uint64_t off, size_t len)
{
    uint8_t *got = malloc(len), *right = malloc(len);
    ct_fill(1, off, right, len);
    bool same = zc_object_read(o, got, off, len) == (ssize_t)len && memcmp(got, right, len) == 0;
    free(got);
    free(right);
    return same;
}
