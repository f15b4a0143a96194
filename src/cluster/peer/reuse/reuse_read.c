/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transfer of a GET's range from equivalent names: first from the local cache, then from other
 * nodes, and the remainder from the store. Nodes are asked only for data that they have on disk, so
 * no two nodes can wait for each other. All data is verified against its chunk checksums.
 *
 * In a cluster, the layer above has cut the range so that it lies within one piece.
 */
#include "cluster/peer/reuse/reuse_priv.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define OWNER_RANKS 2 /* the owner, and the node that owned the piece before */

static int read_deliver(struct reuse_req *r, const void *p, size_t n)
{
    struct zc_req *in = &r->base.in;
    if (in->cancelled)
        return -ECANCELED;
    in->off += n;
    in->len -= n;
    zc_stat_count(&r->base.layer->be.stats->reused_bytes, n);
    r->err = r->base.outer->data(r->base.outer, p, n);
    return r->err;
}

static bool read_is_over(const struct reuse_req *r)
{
    return r->err < 0 || r->base.in.len == 0 || r->base.in.cancelled;
}

static void read_from_store(struct reuse_req *r)
{
    if (r->err < 0 || r->base.in.len == 0) {
        reuse_finish(r);
        return;
    }
    if (r->base.in.peering)
        zc_peering_set_origin(r->base.in.peering, false);
    zc_backend_submit(r->base.layer->inner, &r->base.in);
}

/* Builds the request for the remaining range of a name. Returns false if the name is too long. */
static bool read_request(const struct reuse_req *r, unsigned name, struct peer_request *out)
{
    const struct zc_req *in = &r->base.in;
    const struct zc_fetch_file *file = &r->lookup->names[name];
    *out = (struct peer_request){.size = in->size,
                                 .off = in->off,
                                 .len = in->len,
                                 .principal = zc_backend_principal(&r->base.layer->be),
                                 .reach = ZC_REACH_PRESENT,
                                 .take = true,
                                 .prio = in->promoted ? ZC_PRIO_DEMAND : in->prio};
    snprintf(out->source, sizeof(out->source), "%s", r->source->identity);
    snprintf(out->path, sizeof(out->path), "%s", file->path);
    snprintf(out->version, sizeof(out->version), "%s", file->version);
    return strlen(r->source->identity) < sizeof(out->source);
}

/* ------------------------------------------------------------------ other nodes */

static struct zc_digest read_object(const struct reuse_req *r)
{
    const struct zc_fetch_file *file = &r->lookup->names[r->name];
    return zc_objid_of(r->source->identity, file->path, file->version, file->size).id;
}

static void read_add_node(struct reuse_req *r, const uint8_t id[ZC_NODE_ID])
{
    for (unsigned i = 0; i < r->n_nodes; i++) {
        if (memcmp(r->nodes[i], id, ZC_NODE_ID) == 0)
            return;
    }
    if (r->n_nodes < REUSE_NODES)
        memcpy(r->nodes[r->n_nodes++], id, ZC_NODE_ID);
}

/* Advances to the next name, and lists the nodes that may have it. False after the last name. */
static bool read_next_name(struct reuse_req *r)
{
    struct zc_peer *p = r->source->peer;
    struct zc_cluster_node ranks[OWNER_RANKS];
    uint8_t id[ZC_NODE_ID];
    if (++r->name >= r->lookup->n)
        return false;
    uint64_t key = zc_cluster_key(read_object(r), r->base.in.off);
    r->n_nodes = r->next_node = 0;
    if (peer_holders_find(&p->directory.holders, key, id))
        read_add_node(r, id);
    unsigned n = zc_cluster_rank(p->cfg.cluster, key, ranks, OWNER_RANKS);
    for (unsigned i = 0; i < n; i++)
        read_add_node(r, ranks[i].id);
    if (peer_writers_find(&p->writers, r->source->identity, r->lookup->names[r->name].path, id))
        read_add_node(r, id);
    return true;
}

static void read_from_nodes(struct reuse_req *r);

static bool read_headers(struct peer_attempt *a)
{
    struct reuse_req *r = a->user;
    if (r->base.in.peering)
        zc_peering_set_origin(r->base.in.peering, true);
    return true;
}

static int read_bytes(struct peer_attempt *a, const void *p, size_t n)
{
    return read_deliver(a->user, p, n);
}

static void read_attempt_done(struct peer_attempt *a, int err)
{
    struct reuse_req *r = a->user;
    for (unsigned i = 0; err == -EXDEV && i < a->answer.n_refers; i++)
        read_add_node(r, a->answer.refers[i]);
    if (err < 0) /* after a short response, the same node may have more */
        r->next_node++;
    read_from_nodes(r);
}

/* Asks the current node. Returns false if no request was started. */
static bool read_ask(struct reuse_req *r)
{
    static const struct peer_attempt_ops ops = {
        .headers = read_headers, .bytes = read_bytes, .done = read_attempt_done};
    struct zc_peer *p = r->source->peer;
    struct zc_cluster_node node, self;
    struct peer_request request;
    struct peer_attempt *a;
    if (!zc_cluster_find(p->cfg.cluster, r->nodes[r->next_node], &node) ||
        !reuse_may_ask(p, &node) || !read_request(r, r->name, &request))
        return false;
    zc_cluster_self(p->cfg.cluster, &self);
    memcpy(request.node, self.id, ZC_NODE_ID);
    request.has_node = true;
    return peer_attempt_start(p, &node, &request, read_object(r),
                              peer_loop(p, &node, r->base.in.lane), &ops, r, &a) == 0;
}

static void read_from_nodes(struct reuse_req *r)
{
    while (r->source->peer && !read_is_over(r)) {
        if (r->next_node < r->n_nodes) {
            if (read_ask(r))
                return;
            r->next_node++;
        } else if (!read_next_name(r)) {
            break;
        }
    }
    read_from_store(r);
}

/* ------------------------------------------------------------------ the local cache */

/* Delivers as much of the range's beginning as the object has on disk. */
static void read_copy(struct reuse_req *r, struct zc_object *o)
{
    const struct zc_req *in = &r->base.in;
    uint64_t chunk = zc_object_chunk_size(o);
    zc_autofree uint8_t *bytes = malloc(ZC_MIN(chunk, in->len));
    while (bytes && !read_is_over(r)) {
        size_t n = ZC_MIN(in->len, chunk - in->off % chunk);
        if (zc_object_recorded_bytes(o, in->off, n) < n ||
            peer_checked_read(o, r->source->reuse->seed, bytes, in->off, n) < 0)
            return;
        /* A writer may have begun to modify the backing file in place during the read. */
        if (!zc_object_pin(o))
            return;
        zc_object_unpin(o);
        read_deliver(r, bytes, n);
    }
}

static void read_from_cache(struct zc_job *job, bool ending)
{
    struct reuse_req *r = zc_container_of(job, struct reuse_req, job);
    struct zc_fetch *fetch = r->source->reuse->fetch;
    struct zc_fetch_src *src = zc_fetch_src_find(fetch, r->source->identity);
    struct peer_request name;
    for (unsigned i = 1; src && i < r->lookup->n && !read_is_over(r); i++) {
        struct zc_object *o;
        if (!read_request(r, i, &name))
            break;
        reuse_follow_renames(r->source->reuse, &name);
        if ((!zc_object_is_known(fetch, src, name.path, name.version, name.size) &&
             !zc_fetch_sibling_has(src, name.path, name.version, name.size, name.off)) ||
            zc_object_open_background(fetch, src, name.path, name.version, name.size, &o) != 0)
            continue;
        read_copy(r, o);
        zc_object_close_background(o);
    }
    read_from_nodes(r);
}

void reuse_read(struct reuse_req *r)
{
    r->job.run = read_from_cache;
    if (!r->lookup || r->lookup->n == 1 || !reuse_post(r->source->reuse, &r->job))
        read_from_store(r);
}
