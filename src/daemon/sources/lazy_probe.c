/* SPDX-License-Identifier: Apache-2.0 */
/* The lazy probe wrapper, which probes a store when its first request arrives. */
#include "daemon/sources/lazy_probe.h"

#include "backend/layers/layer.h"
#include "backend/layers/layers.h"
#include "base/lock.h"
#include "base/log.h"
#include "net/client/net.h"

#include <errno.h>
#include <string.h>

#define LAZY_POLL_NS (5 * ZC_NS_PER_MS) /* how often a waiting request checks the probe */
#define LAZY_PAUSE_NS ZC_NS_PER_S       /* minimum time between a failed probe and the next */

struct lazy_probe {
    struct zc_layer layer;
    atomic_bool ready; /* a probe has succeeded */
    /* The layer's lock protects the remaining members. */
    pthread_t thread;
    bool joinable, running;
    unsigned failures;
    int64_t failed_ns;
    struct zc_error error; /* of the last failure */
};

struct lazy_req {
    struct zc_layer_req base;
    int64_t until_ns;  /* the request times out if it is still waiting then */
    unsigned failures; /* the number of failed probes when the request arrived */
};

static struct lazy_probe *lazy_of(struct zc_layer *layer)
{
    return zc_container_of(layer, struct lazy_probe, layer);
}

/* Maps a probe's error to the error of a request. A missing bucket, for example, must not look like
 * a missing file. */
static int lazy_request_error(int probe_error)
{
    if (zc_error_is_retryable(probe_error) || probe_error == -EACCES)
        return probe_error;
    return -EIO;
}

/* Records a failure. */
static void lazy_fail(struct lazy_probe *p, int err, const char *message)
{
    zc_assert_locked(&p->layer.lock);
    zc_error_set(&p->error, lazy_request_error(err), "%s", *message ? message : strerror(-err));
    p->failures++;
    p->failed_ns = zc_now_ns();
}

static void *lazy_run(void *arg)
{
    struct lazy_probe *p = arg;
    struct zc_error err = {0};
    pthread_setname_np(pthread_self(), "zc-probe");
    int r = zc_backend_probe(p->layer.inner, &err);
    /* Only this thread changes `failures` while it runs. */
    if (r < 0 && p->failures == 0 && !zc_net_stopped(p->layer.net))
        zc_warn("%s is unavailable; the next access tries again: %s", p->layer.be.url, err.text);
    if (r == 0 && p->failures > 0)
        zc_warn("%s is available again", p->layer.be.url);
    pthread_mutex_lock(&p->layer.lock);
    if (r < 0)
        lazy_fail(p, r, err.text);
    atomic_store(&p->ready, r == 0);
    p->running = false;
    pthread_mutex_unlock(&p->layer.lock);
    return NULL;
}

/* Starts a probe. Called with the lock held while none is running, so the previous thread only has
 * to return. */
static void lazy_start(struct lazy_probe *p)
{
    zc_assert_locked(&p->layer.lock);
    if (p->joinable)
        pthread_join(p->thread, NULL);
    int r = pthread_create(&p->thread, NULL, lazy_run, p);
    p->joinable = p->running = r == 0;
    if (r != 0)
        lazy_fail(p, -EAGAIN, "cannot start a thread to probe the store");
}

/* Submits the request if the store is ready, fails it if the probe has failed, and otherwise
 * waits. */
static void lazy_continue(struct zc_layer_req *base)
{
    const struct lazy_req *req = zc_container_of(base, struct lazy_req, base);
    struct lazy_probe *p = lazy_of(base->layer);
    int64_t now = zc_now_ns();
    pthread_mutex_lock(&p->layer.lock);
    bool ready = atomic_load(&p->ready);
    bool just_failed =
        p->failures != req->failures || (p->failures > 0 && now - p->failed_ns < LAZY_PAUSE_NS);
    if (!ready && !p->running && !just_failed)
        lazy_start(p);
    bool failed = !ready && (just_failed || !p->running);
    if (failed)
        base->in.err = p->error;
    pthread_mutex_unlock(&p->layer.lock);

    if (ready)
        zc_backend_submit(base->layer->inner, &base->in);
    else if (failed)
        zc_layer_end(base, base->in.err.code);
    else if (now >= req->until_ns)
        zc_layer_end(base, zc_error_set(&base->in.err, -ETIMEDOUT,
                                        "%s: the store has not responded yet", p->layer.be.url));
    else
        zc_layer_wait(base, LAZY_POLL_NS, lazy_continue);
}

static void lazy_init(struct zc_layer_req *base)
{
    struct lazy_req *req = zc_container_of(base, struct lazy_req, base);
    struct lazy_probe *p = lazy_of(base->layer);
    int64_t now = zc_now_ns();
    req->until_ns = base->in.deadline_ns ? base->in.deadline_ns : INT64_MAX;
    if (base->in.stall_ns && base->in.stall_ns < req->until_ns - now)
        req->until_ns = now + base->in.stall_ns;
    pthread_mutex_lock(&p->layer.lock);
    req->failures = p->failures;
    pthread_mutex_unlock(&p->layer.lock);
}

static bool lazy_wants(struct zc_layer *layer, const struct zc_req *req)
{
    return !atomic_load(&lazy_of(layer)->ready);
}

static int lazy_probe_now(struct zc_layer *layer, struct zc_error *err)
{
    int r = zc_backend_probe(layer->inner, err);
    atomic_store(&lazy_of(layer)->ready, r == 0);
    return r;
}

int zc_lazy_probe_new(struct zc_backend *store, struct zc_net *net, struct zc_backend **out)
{
    static const struct zc_layer_ops ops = {.name = "lazy-probe",
                                            .size = sizeof(struct lazy_probe),
                                            .req_size = sizeof(struct lazy_req),
                                            .wants = lazy_wants,
                                            .init = lazy_init,
                                            .begin = lazy_continue,
                                            .probe = lazy_probe_now};
    struct lazy_probe *p = zc_layer_new(&ops, store, net);
    if (!p)
        return -ENOMEM;
    *out = &p->layer.be;
    return 0;
}

void zc_lazy_probe_stop(struct zc_backend *wrapper)
{
    struct lazy_probe *p = lazy_of(zc_container_of(wrapper, struct zc_layer, be));
    pthread_mutex_lock(&p->layer.lock);
    bool running = p->running, joinable = p->joinable;
    p->joinable = false;
    pthread_mutex_unlock(&p->layer.lock);
    if (running)
        zc_net_stop(p->layer.net);
    if (joinable)
        pthread_join(p->thread, NULL);
}
