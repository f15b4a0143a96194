/* SPDX-License-Identifier: Apache-2.0 */
/* The module's doors: everything here only posts to a loop. */
#include "net/client/net_priv.h"

#include "base/thread.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sched.h>

#define NET_LOOPS_MAX 4
#define NET_CONNECTIONS 256

/* Cores that this process may use: a container's share, not the machine's. */
static unsigned net_cores(void)
{
    cpu_set_t set;
    if (sched_getaffinity(0, sizeof(set), &set) < 0)
        return 1;
    return (unsigned)ZC_MAX(CPU_COUNT(&set), 1);
}

static void net_destroy(struct zc_net *net)
{
    for (unsigned i = 0; i < net->n_loops; i++)
        net_loop_fini(&net->loops[i]);
    net_ca_cache_free(&net->system_ca);
    pthread_mutex_destroy(&net->own_backlog.lock);
    pthread_mutex_destroy(&net->overtaking.lock);
    pthread_mutex_destroy(&net->lock);
    free(net);
    curl_global_cleanup();
}

static void net_join(struct zc_net *net, unsigned started)
{
    atomic_store(&net->closing, true);
    for (unsigned i = 0; i < started; i++)
        net_loop_wake(&net->loops[i]);
    for (unsigned i = 0; i < started; i++)
        pthread_join(net->loops[i].thread, NULL);
}

int zc_net_new(const struct zc_net_config *cfg, struct zc_net **out)
{
    unsigned n = cfg->loops ? cfg->loops : ZC_MIN(net_cores(), (unsigned)NET_LOOPS_MAX);
    unsigned connections = cfg->connections ? cfg->connections : NET_CONNECTIONS;
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        return -ENOMEM;
    struct zc_net *net = calloc(1, sizeof(*net) + n * sizeof(net->loops[0]));
    if (!net) {
        curl_global_cleanup();
        return -ENOMEM;
    }
    net_ca_cache_init(&net->system_ca);
    pthread_mutex_init(&net->lock, NULL);
    pthread_mutex_init(&net->own_backlog.lock, NULL);
    pthread_mutex_init(&net->overtaking.lock, NULL);
    net->backlog = &net->own_backlog;
    net->silent = net->own_silent;
    net->no_resend = cfg->no_resend;
    net->n_loops = n;
    net->per_loop = ZC_MAX((connections + n - 1) / n, 1u);
    net->pool_size = ZC_MAX(cfg->idle / n, net->per_loop);
    int r = 0;
    for (unsigned i = 0; i < n; i++)
        net->loops[i].epfd = net->loops[i].evfd = net->loops[i].schedfd = -1;
    for (unsigned i = 0; i < n && r == 0; i++)
        r = net_loop_init(&net->loops[i], net);
    unsigned started = 0;
    while (r == 0 && started < n) {
        r = net_loop_start(&net->loops[started]);
        started += r == 0;
    }
    if (r < 0) {
        net_join(net, started);
        net_destroy(net);
        return r;
    }
    *out = net;
    return 0;
}

struct zc_net *zc_net_for_uploads(struct zc_net *net)
{
    /* Long requests, such as copies, do not spread evenly, and an upload would wait behind them on a
     * full loop. The caller limits the total. */
    const struct zc_net_config cfg = {.loops = net->n_loops,
                                      .connections = 2 * net->n_loops * net->per_loop,
                                      .no_resend = net->no_resend};
    pthread_mutex_lock(&net->lock);
    if (!net->uploads && !zc_net_stopped(net) && zc_net_new(&cfg, &net->uploads) == 0) {
        net->uploads->backlog = net->backlog;
        net->uploads->silent = net->silent;
    }
    struct zc_net *uploads = net->uploads ? net->uploads : net;
    pthread_mutex_unlock(&net->lock);
    return uploads;
}

static void net_stop_loops(struct zc_net *net)
{
    atomic_store(&net->closing, true);
    for (unsigned i = 0; i < net->n_loops; i++)
        net_loop_wake(&net->loops[i]);
}

void zc_net_stop(struct zc_net *net)
{
    pthread_mutex_lock(&net->lock);
    net_stop_loops(net);
    if (net->uploads)
        net_stop_loops(net->uploads);
    pthread_mutex_unlock(&net->lock);
}

bool zc_net_stopped(const struct zc_net *net)
{
    return atomic_load(&net->closing);
}

void zc_net_free(struct zc_net *net)
{
    if (!net)
        return;
    /* A callback of either client may use the other, so both end before one is destroyed. */
    zc_net_stop(net);
    net_join(net, net->n_loops);
    if (net->uploads) {
        net_join(net->uploads, net->uploads->n_loops);
        net_destroy(net->uploads);
    }
    net_destroy(net);
}

int zc_net_start(struct zc_net *net, struct zc_http *req)
{
    assert(req->url && req->method && req->done);
    if (atomic_load(&net->closing))
        return -ESHUTDOWN;
    struct zc_http_priv *p = calloc(1, sizeof(*p));
    if (!p)
        return -ENOMEM;
    p->start.kind = NET_POST_START;
    p->cancel.kind = NET_POST_CANCEL;
    p->loop = &net->loops[req->loop % net->n_loops];
    p->req = req;
    atomic_store_explicit(&p->refs, 1, memory_order_relaxed);
    zc_list_init(&p->link);
    req->priv = p;
    req->status = 0;
    req->content_length = -1;
    req->why[0] = req->date[0] = '\0';
    int r = net_loop_post(p->loop, &p->start);
    if (r < 0) {
        req->priv = NULL;
        free(p);
    }
    return r;
}

void zc_net_cancel(struct zc_net *net, struct zc_http *req)
{
    struct zc_http_priv *p = req->priv;
    if (!p || atomic_exchange(&p->cancel_posted, true))
        return;
    atomic_fetch_add(&p->refs, 1);
    if (net_loop_post(p->loop, &p->cancel) < 0)
        net_priv_unref(p);
}

int zc_net_timer(struct zc_net *net, unsigned loop, int64_t delay_ns, zc_net_fn *fn, void *arg)
{
    if (atomic_load(&net->closing))
        return -ESHUTDOWN;
    struct net_timer_post *t = calloc(1, sizeof(*t));
    if (!t)
        return -ENOMEM;
    t->post.kind = NET_POST_TIMER;
    t->timer = (struct net_timer){
        .at_ns = zc_now_ns() + ZC_MAX(delay_ns, (int64_t)0), .fn = fn, .arg = arg};
    int r = net_loop_post(&net->loops[loop % net->n_loops], &t->post);
    if (r < 0)
        free(t);
    return r;
}

int64_t zc_net_starved_ns(struct zc_net *net, unsigned loop)
{
    return net_loop_starved_ns(&net->loops[loop % net->n_loops]);
}

/* ---- requests that a thread waits for ---- */

static int caller_data(struct zc_http *http, const void *p, size_t n)
{
    return zc_buf_add(http->caller->body, p, n);
}

static void caller_done(struct zc_http *http, int err)
{
    struct zc_caller *c = http->caller;
    pthread_mutex_lock(&c->lock);
    c->err = err;
    c->http = NULL;
    pthread_cond_broadcast(&c->cond);
    pthread_mutex_unlock(&c->lock);
}

int zc_caller_run(struct zc_caller *c, struct zc_http *req, struct zc_buf *body)
{
    req->data = caller_data;
    req->done = caller_done;
    req->caller = c;
    pthread_mutex_lock(&c->lock);
    c->body = body;
    c->err = c->stopped ? -ECANCELED : zc_net_start(c->net, req);
    c->http = c->err == 0 ? req : NULL;
    while (c->http)
        pthread_cond_wait(&c->cond, &c->lock);
    int r = c->err;
    req->caller = NULL;
    pthread_mutex_unlock(&c->lock);
    if (r < 0 && !req->why[0])
        snprintf(req->why, sizeof(req->why), "%s", strerror(-r));
    return r;
}

bool zc_caller_pause(struct zc_caller *c, int64_t ns)
{
    int64_t until = zc_now_ns() + ns;
    pthread_mutex_lock(&c->lock);
    while (!c->stopped && zc_cond_wait_until(&c->cond, &c->lock, until)) {
    }
    bool on = !c->stopped;
    pthread_mutex_unlock(&c->lock);
    return on;
}

void zc_caller_stop(struct zc_caller *c)
{
    pthread_mutex_lock(&c->lock);
    c->stopped = true;
    pthread_cond_broadcast(&c->cond);
    if (c->http)
        zc_net_cancel(c->net, c->http);
    while (c->http)
        pthread_cond_wait(&c->cond, &c->lock);
    pthread_mutex_unlock(&c->lock);
}

int zc_net_wait(struct zc_net *net, struct zc_http *req, size_t max, char **body, size_t *len)
{
    struct zc_caller c = ZC_CALLER(net);
    zc_autobuf struct zc_buf text = {.max = max};
    int r = zc_caller_run(&c, req, &text);
    if (r == 0 && len)
        *len = text.len;
    return r == 0 && body && !(*body = zc_buf_steal(&text)) ? -ENOMEM : r;
}
