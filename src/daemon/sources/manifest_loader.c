/* SPDX-License-Identifier: Apache-2.0 */
/* The manifest loader. It stores each page in the cache's index at once, so that a repeated `zcache
 * source add` or the next daemon continues there. The retry wrapper below it retries each page. */
#include "daemon/sources/manifest_loader.h"

#include "backend/layers/layer.h"
#include "backend/layers/layers.h"
#include "backend/manifest.h"
#include "base/backoff.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/plural.h"
#include "base/worker.h"
#include "cluster/peer/listing/manifest_share.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>

#define LOADER_POLL_NS (5 * ZC_NS_PER_MS)
#define LOADER_PEER_POLL_NS (20 * ZC_NS_PER_MS) /* doubles while no page arrives */
#define LOADER_PEER_POLL_MAX_NS (500 * ZC_NS_PER_MS)
#define LOADER_AGAIN_NS ZC_NS_PER_S /* between a failed attempt and the next */
#define LOADER_REPORT_NS (5 * ZC_NS_PER_S)
#define LOADER_FAILURES_MAX 3  /* in a row, after which other sources do not wait for this one */
#define LOADER_BAD_PAGES_MAX 3 /* from other nodes, after which only the store is used */

struct zc_manifest_loader {
    struct zc_layer layer;
    struct zc_daemon *d;
    const struct zc_daemon_source *source;
    struct zc_manifest *manifest;
    struct zc_worker worker;
    struct zc_job job;
    struct zc_list link;  /* in zc_daemon.loaders during an attempt */
    struct zc_digest key; /* of the pages in the cache */
    uint64_t principal;   /* when the source was mounted; 0 if it was opened lazily */
    bool preloaded;       /* the manifest was complete by then, but is not in the cache */
    atomic_bool stopping;
    _Atomic int64_t progress_ns; /* when a page arrived, or another loader was seen at work */
    sem_t wake;                  /* posted by a response, and by the stop */

    /* The layer's lock protects the remaining members. */
    bool running;
    struct zc_error error; /* of the last attempt */
    int64_t ended_ns;
};

struct loader_req {
    struct zc_layer_req base;
    int64_t arrived_ns;
};

/* The state of one attempt. */
struct loader_attempt {
    struct zc_manifest_share share; /* without a peer if other nodes are not asked */
    unsigned waits, bad_pages;
    bool listed; /* the store has delivered a page */
    int64_t reported_ns;
};

static struct zc_manifest_loader *loader_of(struct zc_layer *layer)
{
    return zc_container_of(layer, struct zc_manifest_loader, layer);
}

static void loader_sleep(int64_t ns)
{
    nanosleep(&(struct timespec){.tv_nsec = ns}, NULL);
}

/* Describes the progress if the last report is old enough. */
static bool loader_report(const struct zc_manifest_loader *l, int64_t *reported_ns,
                          struct zc_error *line)
{
    int64_t now = zc_now_ns();
    if (now - *reported_ns < LOADER_REPORT_NS)
        return false;
    *reported_ns = now;
    size_t files = atomic_load(&l->manifest->files);
    zc_error_set(line, -EINPROGRESS, "listing %.600s: %zu file%s so far", l->layer.be.url, files,
                 zc_plural(files));
    return true;
}

/* ------------------------------------------------------------------ the cache */

static int loader_read_page(void *user, uint32_t page, const void *p, size_t n)
{
    struct zc_manifest *m = user;
    return page < m->pages ? 0 : m->append(m, p, n);
}

static void loader_store_page(struct zc_manifest_loader *l, uint32_t page)
{
    zc_autobuf struct zc_buf bytes = {0};
    l->manifest->encode(l->manifest, page, &bytes);
    if (!bytes.failed)
        zc_cache_put_listing(l->d->cache, l->key, page, bytes.p, bytes.len);
}

static void loader_store_all(struct zc_manifest_loader *l)
{
    zc_cache_drop_listing(l->d->cache, l->key);
    for (uint32_t page = 0; page < l->manifest->pages && !l->stopping; page++)
        loader_store_page(l, page);
}

static void loader_discard(struct zc_manifest_loader *l)
{
    l->manifest->reset(l->manifest);
    zc_cache_drop_listing(l->d->cache, l->key);
}

/* Returns true while an earlier source of this daemon loads the same pages from a healthy store, as
 * happens when several pods of a node start together. */
static bool loader_has_predecessor(struct zc_manifest_loader *l)
{
    bool found = false;
    pthread_mutex_lock(&l->d->sources_lock);
    zc_list_each (struct zc_manifest_loader, other, &l->d->loaders, link) {
        if (other == l)
            break;
        struct zc_retry_health health;
        zc_retry_get_health(other->layer.inner, &health);
        found |= zc_digest_eq(other->key, l->key) && health.failures < LOADER_FAILURES_MAX &&
                 zc_backend_paused_until(&other->layer.be) <= zc_now_ns();
    }
    pthread_mutex_unlock(&l->d->sources_lock);
    return found;
}

/* ------------------------------------------------------------------ the thread */

static void loader_responded(struct zc_req *req, int err)
{
    struct zc_manifest_loader *l = req->user;
    req->err.code = err;
    sem_post(&l->wake);
}

/* Sends a request for the root, and blocks until it ends. A stop cancels it. */
static int loader_request(struct zc_manifest_loader *l, enum zc_op op, struct zc_error *err)
{
    struct zc_req req = {.op = op,
                         .path = "",
                         .extends_manifest = op == ZC_OP_LIST,
                         .done = loader_responded,
                         .user = l};
    zc_backend_submit(l->layer.inner, &req);
    TEMP_FAILURE_RETRY(sem_wait(&l->wake));
    if (l->stopping) { /* wait for both posts, and leave that of the stop for further requests */
        zc_backend_cancel(l->layer.inner, &req);
        TEMP_FAILURE_RETRY(sem_wait(&l->wake));
        sem_post(&l->wake);
    }
    *err = req.err;
    return err->code;
}

static int loader_list_page(struct zc_manifest_loader *l, struct loader_attempt *a,
                            struct zc_error *err)
{
    int r = loader_request(l, ZC_OP_LIST, err);
    if (r == 0) {
        a->listed = true;
        loader_store_page(l, l->manifest->pages - 1);
    }
    if (l->manifest->pages == 0 || (r != -EIO && r != -EREMOTE && r != -EBADMSG))
        return r;
    /* The store rejects the position, or pages incorrectly, so continuing there could omit files. */
    loader_discard(l);
    if (a->listed)
        return r;
    /* A position from the cache or another node may just have expired. */
    a->share.peer = NULL;
    return 0;
}

static void loader_accept_page(struct zc_manifest_loader *l, struct loader_attempt *a,
                               const struct zc_buf *page)
{
    int r = l->manifest->append(l->manifest, page->p, page->len);
    if (r == 0)
        loader_store_page(l, l->manifest->pages - 1);
    else if (++a->bad_pages > LOADER_BAD_PAGES_MAX)
        a->share.peer = NULL;
    else if (r == -ESTALE) /* the other node has more pages, but with other tokens */
        loader_discard(l);
}

static int loader_step(struct zc_manifest_loader *l, struct loader_attempt *a, struct zc_error *err)
{
    zc_autobuf struct zc_buf page = {0};
    enum zc_manifest_step step = ZC_MANIFEST_LIST;
    if (a->share.peer)
        step = zc_peer_next_manifest_page(&a->share, &page);
    if (step == ZC_MANIFEST_WAIT) {
        loader_sleep(zc_backoff_ns(LOADER_PEER_POLL_NS, LOADER_PEER_POLL_MAX_NS, a->waits++));
        return 0;
    }
    a->waits = 0;
    if (step == ZC_MANIFEST_LIST)
        return loader_list_page(l, a, err);
    loader_accept_page(l, a, &page);
    return 0;
}

static int loader_complete(struct zc_manifest_loader *l, struct zc_error *err)
{
    int mode = l->d->cfg->plan->o.share_listings, r = 0;
    struct loader_attempt a = {.share = {.peer = mode == ZC_OFF ? NULL : l->d->peer,
                                         .store = l->layer.inner,
                                         .identity = l->source->identity,
                                         .any_credentials = mode == ZC_ON},
                               .reported_ns = zc_now_ns()};
    while (!l->stopping && loader_has_predecessor(l)) {
        l->progress_ns = zc_now_ns();
        loader_sleep(LOADER_PEER_POLL_NS);
    }
    if (l->preloaded)
        loader_store_all(l);
    else
        zc_cache_get_listing(l->d->cache, l->key, loader_read_page, l->manifest);
    while (r == 0 && !l->manifest->complete) {
        struct zc_error line;
        if (l->stopping)
            return zc_error_set(err, -ECANCELED, "the source is being closed");
        if (loader_report(l, &a.reported_ns, &line))
            zc_warn("%s", line.text);
        r = loader_step(l, &a, err);
        if (r == 0)
            l->progress_ns = zc_now_ns();
    }
    return r;
}

static int loader_load(struct zc_manifest_loader *l, struct zc_error *err)
{
    /* This request makes a lazily opened source load its credentials, and check them. */
    int r = l->source->lazy ? loader_request(l, ZC_OP_STAT, err) : 0;
    if (r < 0)
        return r;
    /* No directory has this path. The store may hide parts of the manifest from another login. */
    l->key =
        zc_objid_of(l->source->identity, "/manifest", "1", zc_backend_principal(l->layer.inner)).id;
    pthread_mutex_lock(&l->d->sources_lock);
    zc_list_push_back(&l->d->loaders, &l->link);
    pthread_mutex_unlock(&l->d->sources_lock);
    r = loader_complete(l, err);
    l->manifest->role = ZC_MANIFEST_IDLE;
    pthread_mutex_lock(&l->d->sources_lock);
    zc_list_del(&l->link);
    pthread_mutex_unlock(&l->d->sources_lock);
    return r;
}

static void loader_run(struct zc_job *job, bool ending)
{
    struct zc_manifest_loader *l = zc_container_of(job, struct zc_manifest_loader, job);
    struct zc_error err = {0};
    err.code = loader_load(l, &err);
    pthread_mutex_lock(&l->layer.lock);
    l->error = err;
    l->ended_ns = zc_now_ns();
    l->running = false;
    pthread_mutex_unlock(&l->layer.lock);
}

static void loader_start(struct zc_manifest_loader *l)
{
    zc_assert_locked(&l->layer.lock);
    if (l->running || (l->manifest->complete && !l->preloaded))
        return;
    l->running = !l->stopping && zc_worker_post(&l->worker, &l->job, 0);
    if (!l->running) {
        zc_error_set(&l->error, -EIO, "cannot start a thread to list %.600s", l->layer.be.url);
        l->ended_ns = zc_now_ns();
    }
}

/* ------------------------------------------------------------------ waiting requests */

static bool loader_wants(struct zc_layer *layer, const struct zc_req *req)
{
    return !loader_of(layer)->manifest->complete;
}

static bool loader_is_late(const struct zc_manifest_loader *l, const struct loader_req *req)
{
    const struct zc_req *in = &req->base.in;
    int64_t now = zc_now_ns(), since_ns = ZC_MAX(req->arrived_ns, atomic_load(&l->progress_ns));
    since_ns = ZC_MAX(since_ns, zc_backend_paused_until(&l->layer.be));
    return (in->deadline_ns && now >= in->deadline_ns) ||
           now - since_ns >= (in->stall_ns ? in->stall_ns : l->source->plan->o.read_timeout);
}

static void loader_continue(struct zc_layer_req *base)
{
    const struct loader_req *req = zc_container_of(base, struct loader_req, base);
    struct zc_manifest_loader *l = loader_of(base->layer);
    if (l->manifest->complete) {
        zc_backend_submit(l->layer.inner, &base->in);
        return;
    }
    pthread_mutex_lock(&l->layer.lock);
    bool failed = l->error.code && !zc_error_is_retryable(l->error.code) &&
                  req->arrived_ns < l->ended_ns + LOADER_AGAIN_NS;
    if (failed)
        base->in.err = l->error;
    else if (zc_now_ns() >= l->ended_ns + LOADER_AGAIN_NS)
        loader_start(l);
    pthread_mutex_unlock(&l->layer.lock);

    if (failed)
        zc_layer_end(base, base->in.err.code == -EACCES ? -EACCES : -EIO);
    else if (loader_is_late(l, req))
        zc_layer_end(base, zc_error_set(&base->in.err, -ETIMEDOUT,
                                        "%s: the store has not listed the files yet; 'zcache "
                                        "status' shows its health",
                                        l->layer.be.url));
    else
        zc_layer_wait(base, LOADER_POLL_NS, loader_continue);
}

static void loader_init(struct zc_layer_req *base)
{
    zc_container_of(base, struct loader_req, base)->arrived_ns = zc_now_ns();
}

/* ------------------------------------------------------------------ lifecycle */

static void loader_free(struct zc_layer *layer)
{
    sem_destroy(&loader_of(layer)->wake);
    zc_worker_free(&loader_of(layer)->worker);
}

int zc_manifest_preload(struct zc_daemon_source *s, struct zc_error *err)
{
    while (s->be->manifest && !s->be->manifest->complete) {
        struct zc_req req = {.op = ZC_OP_LIST, .path = "", .extends_manifest = true};
        int r = zc_backend_wait(s->be, &req, NULL);
        if (r < 0)
            return zc_error_set(err, r, "%s", req.err.text);
    }
    return 0;
}

uint64_t zc_manifest_loader_principal(const struct zc_daemon_source *s)
{
    return s->loader ? s->loader->principal : 0;
}

int zc_manifest_loader_wrap(struct zc_daemon *d, struct zc_daemon_source *s)
{
    static const struct zc_layer_ops ops = {.name = "manifest",
                                            .size = sizeof(struct zc_manifest_loader),
                                            .req_size = sizeof(struct loader_req),
                                            .wants = loader_wants,
                                            .init = loader_init,
                                            .begin = loader_continue,
                                            .free = loader_free};
    if (!s->be->manifest)
        return 0;
    struct zc_manifest_loader *l = zc_layer_new(&ops, s->be, s->net);
    if (!l)
        return -ENOMEM;
    l->d = d;
    l->source = s;
    l->manifest = s->be->manifest;
    l->principal = s->lazy ? 0 : zc_backend_principal(s->be);
    l->preloaded = l->manifest->complete;
    l->job.run = loader_run;
    sem_init(&l->wake, 0, 0);
    zc_worker_init(&l->worker, "zc-manifest");
    s->loader = l;
    s->be = &l->layer.be;
    return 0;
}

void zc_manifest_loader_start(struct zc_daemon_source *s)
{
    if (!s->loader)
        return;
    pthread_mutex_lock(&s->loader->layer.lock);
    loader_start(s->loader);
    pthread_mutex_unlock(&s->loader->layer.lock);
}

/* Returns 1 while the attempt is running and the daemon is not stopping, and else its result. */
static int loader_poll(struct zc_manifest_loader *l, struct zc_error *err)
{
    pthread_mutex_lock(&l->d->sources_lock);
    bool stopping = l->d->stopping || l->d->stop;
    pthread_mutex_unlock(&l->d->sources_lock);
    if (stopping)
        return zc_error_set(err, -ECANCELED, "the mount is ending");
    pthread_mutex_lock(&l->layer.lock);
    int r = l->running ? 1 : l->error.code;
    if (r < 0)
        *err = l->error;
    pthread_mutex_unlock(&l->layer.lock);
    return r;
}

int zc_manifest_loader_wait(struct zc_daemon_source *s, struct zc_error *err)
{
    struct zc_manifest_loader *l = s->loader;
    int64_t reported_ns = zc_now_ns();
    int r = 0;
    for (; l && (r = loader_poll(l, err)) > 0; loader_sleep(LOADER_POLL_NS)) {
        const struct zc_daemon_config *cfg = l->d->cfg;
        int64_t paused_until_ns = zc_backend_paused_until(s->be);
        struct zc_retry_health health;
        struct zc_error line;
        zc_retry_get_health(s->be, &health);
        if (health.failures && paused_until_ns > ZC_MAX(reported_ns, zc_now_ns())) {
            if (s->own_plan)
                return zc_error_set(err, -EAGAIN,
                                    "%s; the next attempt continues after the first %zu files",
                                    health.text, atomic_load(&l->manifest->files));
            zc_error_set(&line, -EAGAIN, "waiting: %s", health.text);
            reported_ns = paused_until_ns;
        } else if (!loader_report(l, &reported_ns, &line)) {
            continue;
        }
        if (!s->own_plan && cfg->waiting)
            cfg->waiting(cfg->waiting_user, line.text);
    }
    return r;
}

void zc_manifest_loader_stop(struct zc_daemon_source *s)
{
    struct zc_manifest_loader *l = s->loader;
    if (!l || atomic_exchange(&l->stopping, true))
        return;
    sem_post(&l->wake);
    zc_worker_end(&l->worker);
}
