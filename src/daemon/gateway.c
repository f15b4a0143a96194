/* SPDX-License-Identifier: Apache-2.0 */
/* Integration of the S3 and HDFS gateways into the daemon: startup, data locality, redirects and
 * handover. */
#include "daemon/internal.h"
#include "daemon/frontend.h"
#include "config/options/gateopts.h"

#include "base/log.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#define GATE_EXPIRE_NS ZC_NS_PER_S

static void gate_told(void *user)
{
    struct zc_daemon *d = user;
    zc_frontend_wait_for_invalidations(d, GATE_EXPIRE_NS);
}

/* ------------------------------------------------------------------ data locality */

/*
 * A piece is cached by its owner, which fetches it when any node first reads it, or by the holder
 * that the owner has appointed (cluster/peer/placement/directory.h). This node knows both without asking
 * other nodes, and it knows its own cache. It does not know about other copies, but those are the
 * first that the caches evict.
 */

/* Lists a node by name and by address, because Spark may know its hosts by either. Returns the
 * number of entries. */
static unsigned gate_list_node(const struct zc_cluster_node *node,
                               char out[][ZC_GATEWAY_HOST_BYTES])
{
    const void *address = node->addr.sa.sa_family == AF_INET6
                              ? (const void *)&node->addr.in6.sin6_addr
                              : (const void *)&node->addr.in.sin_addr;
    snprintf(out[0], ZC_GATEWAY_HOST_BYTES, "%s", node->name);
    return inet_ntop(node->addr.sa.sa_family, address, out[1], ZC_GATEWAY_HOST_BYTES) ? 2 : 1;
}

/* The `hosts` callback of struct zc_gateway_config. */
static unsigned gate_hosts(void *user, const struct zc_objid *object, uint64_t off, bool here,
                           char out[ZC_GATEWAY_HOSTS][ZC_GATEWAY_HOST_BYTES])
{
    struct zc_daemon *d = user;
    struct zc_cluster_node holder, self;
    uint64_t key = object ? zc_cluster_key(object->id, off) : 0;
    unsigned n = 0;
    if (object && (zc_peer_holder(d->peer, key, &holder) ||
                   zc_cluster_rank(d->cluster, key, &holder, 1) == 1))
        n = gate_list_node(&holder, out);
    zc_cluster_self(d->cluster, &self);
    if (here && (n == 0 || memcmp(holder.id, self.id, sizeof(self.id)) != 0))
        n += gate_list_node(&self, out + n);
    if (n == 0)
        snprintf(out[n++], ZC_GATEWAY_HOST_BYTES, "localhost");
    return n;
}

/* ------------------------------------------------------------------ clients on other nodes */

/* The `near` callback of struct zc_gateway_config: finds the gateway on the client's own
 * machine. */
static bool gate_near(void *user, const struct sockaddr *client, char out[ZC_GATEWAY_HOST_BYTES])
{
    struct zc_daemon *d = user;
    struct zc_cluster_node node;
    if (!zc_cluster_gate_at(d->cluster, client, &node))
        return false;
    union zc_sockaddr a = {.in6 = node.addr.in6};
    zc_sockaddr_set_port(&a, node.gate.port);
    zc_sockaddr_text(&a, out, ZC_GATEWAY_HOST_BYTES);
    return true;
}

/* Returns true if the gateway listens on the address that this node advertises to the cluster. */
static bool gate_is_reached(const struct zc_daemon *d, const union zc_sockaddr *bind)
{
    struct zc_cluster_node self;
    char at[64], known[64];
    zc_cluster_self(d->cluster, &self);
    union zc_sockaddr a = {.in6 = self.addr.in6};
    zc_sockaddr_set_port(&a, zc_sockaddr_port(bind));
    return zc_sockaddr_is_any(bind) || strcmp(zc_sockaddr_text(bind, at, sizeof(at)),
                                              zc_sockaddr_text(&a, known, sizeof(known))) == 0;
}

/* Computes a hash of the sources that the HDFS gateway serves, independent of their order. Returns
 * false if there is no HDFS gateway. */
static bool gate_names(struct zc_daemon *d, uint64_t *out)
{
    uint64_t sum = 0;
    pthread_mutex_lock(&d->sources_lock);
    bool there = d->hdfs_gate;
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
        uint64_t seed = s->snapshot ? (uint64_t)zc_snapshot_summary(s->snapshot)->made_ns : 0;
        seed = zc_digest_of(seed, s->plan->at, strlen(s->plan->at)).lo;
        sum += zc_digest_of(seed, s->identity, strlen(s->identity)).lo;
    }
    pthread_mutex_unlock(&d->sources_lock);
    *out = sum;
    return there;
}

/* Advertises the HDFS gateway, so that other nodes redirect this machine's clients to it. It is not
 * advertised if a redirect could make a client fail: with TLS, because other nodes do not know the
 * name in the certificate, and without --allow-other, because some users are then rejected. */
static void gate_announce(struct zc_daemon *d)
{
    const struct zc_mount_opts *o = &d->cfg->plan->o;
    struct zc_cluster_gate gate = {0};
    union zc_sockaddr bind;
    uint64_t names;
    if (!d->cluster)
        return;
    if (gate_names(d, &names) && !o->gateway_tls_cert && o->allow_other &&
        zc_gate_bind(o->hdfs_gateway, &bind) == 0 && gate_is_reached(d, &bind)) {
        gate.port = zc_sockaddr_port(&bind);
        for (size_t i = 0; i < sizeof(gate.names); i++)
            gate.names[i] = (uint8_t)(names >> 8 * i);
    }
    zc_cluster_set_gate(d->cluster, &gate);
}

void zc_daemon_gate_leave(struct zc_daemon *d)
{
    if (d->cluster)
        zc_cluster_set_gate(d->cluster, &(struct zc_cluster_gate){0});
    zc_gateway_stop(d->hdfs_gate);
}

/* ------------------------------------------------------------------ startup */

/* Creates a gateway, from the handover state's record `name` if there is one. */
static int gate_new(struct zc_daemon *d, const char *name, struct zc_gateway_config *cfg,
                    struct zc_gateway **out, struct zc_error *err)
{
    struct zc_state *s = &d->inherited.state;
    bool inherits = d->handover_fd && !d->inherited.killed && zc_state_enter(s, name);
    cfg->state = inherits ? s : NULL;
    int r = zc_gateway_new(cfg, out, err);
    if (inherits)
        zc_state_leave(s);
    return r;
}

static int gate_start_hdfs(struct zc_daemon *d, struct zc_error *err)
{
    const struct zc_mount_opts *o = &d->cfg->plan->o;
    union zc_sockaddr bind;
    if (!o->hdfs_gateway)
        return 0;
    zc_gate_bind(o->hdfs_gateway, &bind);
    struct zc_gateway_config cfg = {.vfs = d->vfs,
                                    .bind = &bind.sa,
                                    .cert = o->gateway_tls_cert,
                                    .key = o->gateway_tls_key,
                                    .hdfs = true,
                                    .files = zc_frontend_files(d),
                                    .flush_invalidations = gate_told,
                                    .piece_size = d->cluster ? ZC_CLUSTER_GROUP : 0,
                                    .hosts = d->cluster ? gate_hosts : NULL,
                                    .client_node = d->cluster ? gate_near : NULL,
                                    .user = d,
                                    .allow_other = o->allow_other};
    int r = gate_new(d, "hdfs_gateway", &cfg, &d->hdfs_gate, err);
    if (r == 0)
        gate_announce(d);
    return r;
}

int zc_daemon_gate_start(struct zc_daemon *d, struct zc_error *err)
{
    const struct zc_mount_opts *o = &d->cfg->plan->o;
    union zc_sockaddr bind;
    if (!o->s3_gateway)
        return gate_start_hdfs(d, err);
    zc_gate_bind(o->s3_gateway, &bind); /* the option has already been validated */
    struct zc_cache_stats cache;
    zc_cache_get_stats(d->cache, &cache);
    struct zc_gateway_config cfg = {.vfs = d->vfs,
                                    .bind = &bind.sa,
                                    .keys = o->gateway_keys,
                                    .domain = o->gateway_domain,
                                    .cert = o->gateway_tls_cert,
                                    .key = o->gateway_tls_key,
                                    .cache = d->cache,
                                    .spool = d->stage ? cache.dir : NULL,
                                    .flush_invalidations = gate_told,
                                    .user = d,
                                    .allow_other = o->allow_other};
    int r = gate_new(d, "s3_gateway", &cfg, &d->gate, err);
    if (r == 0)
        zc_daemon_gate_sources(d);
    return r < 0 ? r : gate_start_hdfs(d, err);
}

/* ------------------------------------------------------------------ handover */

int zc_daemon_gate_quiesce(struct zc_daemon *d, int64_t until_ns)
{
    int r = d->gate ? zc_gateway_quiesce(d->gate, until_ns) : 0;
    if (r == 0 && d->hdfs_gate)
        r = zc_gateway_quiesce(d->hdfs_gate, until_ns);
    if (r < 0)
        zc_daemon_gate_resume(d);
    return r;
}

void zc_daemon_gate_resume(struct zc_daemon *d)
{
    if (d->gate)
        zc_gateway_resume(d->gate);
    if (d->hdfs_gate)
        zc_gateway_resume(d->hdfs_gate);
}

void zc_daemon_gate_disconnect(struct zc_daemon *d)
{
    if (d->gate)
        zc_gateway_disconnect(d->gate);
    if (d->hdfs_gate)
        zc_gateway_disconnect(d->hdfs_gate);
}

static void gate_save(struct zc_gateway *g, const char *name, struct zc_state *s)
{
    if (!g || !zc_state_enter(s, name))
        return;
    zc_gateway_state(g, s);
    zc_state_leave(s);
}

void zc_daemon_gate_state(struct zc_daemon *d, struct zc_state *s)
{
    gate_save(d->gate, "s3_gateway", s);
    gate_save(d->hdfs_gate, "hdfs_gateway", s);
}

/* ------------------------------------------------------------------ source changes and shutdown */

void zc_daemon_gate_sources(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->sources_lock);
    size_t n = zc_list_count(&d->sources);
    struct zc_gateway_source *all = d->gate ? calloc(n + 1, sizeof(*all)) : NULL;
    n = 0;
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
        if (all)
            all[n++] = (struct zc_gateway_source){s->plan->at, s->be->traits.directories};
    }
    if (d->gate && (!all || zc_gateway_set_sources(d->gate, all, n) < 0))
        zc_err("cannot update the S3 gateway's list of sources: no memory");
    pthread_mutex_unlock(&d->sources_lock);
    free(all);
    gate_announce(d);
}

/* The pointers are cleared under the lock, because control clients may still request statistics or
 * change the sources. */
void zc_daemon_gate_free(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->sources_lock);
    struct zc_gateway *gate = zc_steal_ptr(&d->gate), *hdfs_gate = zc_steal_ptr(&d->hdfs_gate);
    pthread_mutex_unlock(&d->sources_lock);
    zc_gateway_free(gate);
    zc_gateway_free(hdfs_gate);
}
