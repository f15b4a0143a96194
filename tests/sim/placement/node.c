/* SPDX-License-Identifier: Apache-2.0 */
/* A simulated node: the production peer client and placement, connected to models of the network,
 * the store, the fetcher and the peer server. */
#include "sim.h"

#include "cluster/membership/cluster_priv.h"
#include "data/fetch/pull.h"

#include <errno.h>
#include <malloc.h>
#include <string.h>

#define EVENTS_MAX 256

static const uint8_t contents[SIM_FILE_SIZE];

static struct events {
    struct event {
        zc_net_fn *fn;
        void *arg;
    } of[EVENTS_MAX];
    unsigned n;
} ready, timeouts;

/* ------------------------------------------------------------------ time */

int clock_gettime(clockid_t which, struct timespec *ts)
{
    *ts = (struct timespec){sim.now_ns / ZC_NS_PER_S, sim.now_ns % ZC_NS_PER_S};
    return 0;
}

/* Responses take no time, so a timer with a delay never expires. */
int zc_net_timer(struct zc_net *net, unsigned loop, int64_t delay_ns, zc_net_fn *fn, void *arg)
{
    struct events *events = delay_ns ? &timeouts : &ready;
    if (events->n == EVENTS_MAX)
        abort();
    events->of[events->n++] = (struct event){fn, arg};
    return 0;
}

int64_t zc_net_starved_ns(struct zc_net *net, unsigned loop)
{
    return 0;
}

static void events_run(struct events *events, bool cancelled)
{
    while (events->n) {
        struct event e = events->of[--events->n];
        e.fn(e.arg, cancelled);
    }
}

static bool is_lost(void)
{
    return sim.lose_one_in && sim_random() % sim.lose_one_in == 0;
}

/* ------------------------------------------------------------------ the store and the fetcher */

static void store_get(struct zc_backend *be, struct zc_req *req)
{
    sim.counts.downloads++;
    req->done(req, req->data(req, contents, req->len));
}

static void store_free(struct zc_backend *be)
{
}

static const struct zc_backend_ops store_ops = {
    .name = "sim", .submit = store_get, .free = store_free};

static struct zc_objid id_of(const char *path)
{
    return zc_objid_of(SIM_SOURCE, path, SIM_VERSION, SIM_FILE_SIZE);
}

static int fetch_data(struct zc_req *req, const void *p, size_t n)
{
    return 0;
}

static void fetch_done(struct zc_req *req, int err)
{
    *(int *)req->user = err;
}

/* Gets a file through the peer client, and caches it. */
static void fetch(struct sim_node *n, const char *path, struct zc_peering *peering)
{
    int result = -EINPROGRESS;
    struct zc_req req = {.op = ZC_OP_GET,
                         .prio = peering->pull ? ZC_PRIO_WARM : ZC_PRIO_DEMAND,
                         .user = &result,
                         .path = path,
                         .version = SIM_VERSION,
                         .len = SIM_FILE_SIZE,
                         .size = SIM_FILE_SIZE,
                         .peering = peering,
                         .data = fetch_data,
                         .done = fetch_done};
    zc_backend_submit(n->share, &req);
    events_run(&ready, false);
    events_run(&timeouts, true);
    if (result < 0)
        abort();
    sim_cache_add(&n->cache, id_of(path));
}

void sim_read(struct sim_node *n, const char *path)
{
    if (!sim_cache_use(&n->cache, id_of(path)))
        fetch(n, path, &(struct zc_peering){0});
}

struct zc_object {
    struct sim_node *node;
    const char *path;
};

static enum zc_proof store_version_proof(const char *version)
{
    return ZC_PROOF_AT_PATH;
}

enum zc_proof zc_fetch_version_proof(struct zc_fetch *f, const char *identity, const char *version)
{
    return store_version_proof(version);
}

struct zc_fetch_src *zc_fetch_src_find(struct zc_fetch *f, const char *identity)
{
    return (struct zc_fetch_src *)f;
}

int zc_object_open_background(struct zc_fetch *f, struct zc_fetch_src *src, const char *path,
                              const char *version, uint64_t size, struct zc_object **out)
{
    *out = sim_checked(malloc(sizeof(**out)));
    **out = (struct zc_object){.node = (struct sim_node *)f, .path = path};
    return 0;
}

void zc_object_close_background(struct zc_object *o)
{
    free(o);
}

void zc_fetch_settle(struct zc_fetch *f)
{
}

void zc_object_pull(struct zc_object *o, uint64_t off, uint64_t len)
{
    if (!is_lost())
        fetch(o->node, o->path, &(struct zc_peering){.owner = true, .pull = true});
}

bool zc_object_poll_pulls(struct zc_object *o, bool cancel)
{
    return false;
}

/* ------------------------------------------------------------------ requests */

struct request {
    struct peer_attempt attempt;
    struct peer_request r;
};

/* Decides like cluster/peer/server/server.c, and returns the result of the attempt. */
static int serve(struct sim_node *n, const struct peer_request *r, struct peer_attempt *a)
{
    struct zc_objid id = {a->object};
    if (r->reach != ZC_REACH_PRESENT)
        n->peer.directory.others_ns = sim.now_ns;
    if (sim_cache_use(&n->cache, id)) {
        if (!r->pull)
            n->peer.directory.sent_ns = sim.now_ns;
        return 0;
    }
    if (r->reach != ZC_REACH_IN_FLIGHT &&
        peer_placement_refer(&n->peer, r, id, a->answer.refers[0])) {
        a->answer.n_refers = 1;
        return -EXDEV;
    }
    if (r->reach != ZC_REACH_STORE)
        return -ENOENT;
    fetch(n, r->path, &(struct zc_peering){.owner = true});
    return 0;
}

static void request_arrives(void *arg, bool cancelled)
{
    zc_autofree struct request *q = arg;
    struct peer_attempt *a = &q->attempt;
    struct sim_node *n = &sim.nodes[a->node.index];
    int r = serve(n, &q->r, a);
    if (sim.hints && r != -ENOENT && q->r.take) {
        unsigned told = peer_directory_announce(&n->peer.directory, n->peer.cfg.cluster, q->r.node,
                                                a->answer.told);
        peer_directory_learn(&a->p->directory, a->answer.told, told, sim.now_ns);
    }
    if (r == 0 && a->ops->headers(a)) {
        a->body.pos = a->len;
        r = a->ops->bytes(a, contents, a->len);
    }
    a->ops->done(a, r);
}

int peer_attempt_start(struct zc_peer *p, const struct zc_cluster_node *to,
                       const struct peer_request *req, struct zc_digest object, unsigned loop,
                       const struct peer_attempt_ops *ops, void *user, struct peer_attempt **out)
{
    struct request *q = sim_checked(malloc(sizeof(*q)));
    q->r = *req;
    q->attempt = (struct peer_attempt){
        .p = p, .ops = ops, .user = user, .node = *to, .object = object, .len = req->len};
    *out = &q->attempt;
    sim.counts.requests++;
    return zc_net_timer(NULL, loop, 0, request_arrives, q);
}

void peer_attempt_cancel(struct peer_attempt *a)
{
    abort(); /* no request is hedged or times out */
}

static int node_call(struct zc_peer *p, const struct zc_cluster_node *to, const char *op,
                     const char *body, size_t n, int timeout_ms, struct zc_buf *reply,
                     struct zc_error *err)
{
    sim.counts.messages++;
    if (is_lost())
        return -ETIMEDOUT;
    if (peer_placement_answer(&sim.nodes[to->index].peer, op, body, n, reply) != 1)
        abort();
    sim.counts.message_bytes += n + reply->len;
    return is_lost() ? -ETIMEDOUT : 0;
}

/* ------------------------------------------------------------------ lifecycle */

/* All views use this ring, because each ring has a memo table of 8 MiB. */
static struct zc_ring *shared_ring;

static void node_detach_ring(struct sim_node *n)
{
    if (n->peer.cfg.cluster->view)
        n->peer.cfg.cluster->view->ring = NULL;
}

void sim_node_start(struct sim_node *n)
{
    n->member.started_ms = (uint64_t)(sim.now_ns / ZC_NS_PER_MS);
    n->peer = (struct zc_peer){.cfg = {.cluster = sim_checked(cluster_new()),
                                       .cache = &n->cache,
                                       .fetch = (struct zc_fetch *)n}};
    n->store = (struct zc_backend){
        .ops = &store_ops, .traits.version_proof = store_version_proof, .stats = &n->store_stats};
    sim_cache_reopen(&n->cache);
    peer_health_init(&n->peer.health);
    peer_meter_init(&n->peer.intake);
    peer_meter_init(&n->peer.from_store);
    peer_directory_init(&n->peer.directory);
    peer_placement_init(&n->peer.placement, node_call);
    if (peer_share_new(&n->peer, sim_reuse_start(n), SIM_SOURCE, &n->share) < 0)
        abort();
}

void sim_node_stop(struct sim_node *n)
{
    peer_placement_stop(&n->peer);
    peer_placement_free(&n->peer);
    zc_backend_free(n->share);
    sim_reuse_stop(n);
    peer_health_free(&n->peer.health);
    peer_directory_free(&n->peer.directory);
    node_detach_ring(n);
    zc_cluster_free(n->peer.cfg.cluster);
}

static struct cluster_reading reading_of(const struct sim_node *self)
{
    zc_autofree struct zc_cluster_node *all = sim_checked(calloc(sim.n, sizeof(*all)));
    struct cluster_reading r = {.members = sim_checked(calloc(sim.n, sizeof(*r.members))),
                                .n = sim.n};
    for (unsigned i = 0; i < sim.n; i++) {
        all[i] = sim.nodes[i].member;
        all[i].is_self = &sim.nodes[i] == self;
        r.members[i].node = all[i];
        r.members[i].used_bytes = sim.nodes[i].cache.count * SIM_FILE_SIZE;
    }
    if (cluster_view_new(all, sim.n, &r.view) < 0)
        abort();
    return r;
}

void sim_publish(void)
{
    bool new_ring = false;
    for (struct sim_node *n = sim.nodes; n < sim.nodes + sim.n; n++) {
        struct cluster_reading r = reading_of(n);
        bool started = !n->peer.cfg.cluster->view;
        if (!shared_ring || zc_ring_digest(shared_ring) != zc_ring_digest(r.view->ring)) {
            zc_ring_free(shared_ring);
            shared_ring = zc_steal_ptr(&r.view->ring);
            new_ring = true;
        }
        zc_ring_free(r.view->ring);
        r.view->ring = shared_ring;
        node_detach_ring(n);
        cluster_publish(n->peer.cfg.cluster, &r);
        if (new_ring || started)
            sim_cache_reevaluate(&n->cache);
    }
}

uint64_t sim_node_memory(struct sim_node *n)
{
    struct peer_directory *d = &n->peer.directory;
    struct zc_list *queue = &n->peer.placement.queue;
    uint64_t bytes = malloc_usable_size(d->holders.of) + malloc_usable_size(d->news) +
                     malloc_usable_size(d->heard) + malloc_usable_size(n->peer.placement.targets);
    for (struct zc_list *pull = queue->next; pull != queue; pull = pull->next)
        bytes += malloc_usable_size(pull); /* a pull begins with its link */
    return bytes;
}
