/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The search for a node that supplies the pages of a manifest.
 *
 * Any subset of the nodes may have the source, and the ring changes while they start, so a manifest
 * has no owner. A node asks the others in an order that all agree on, until one has more pages or is
 * about to get them. If m of n nodes have the source, each of them asks about n/m nodes. A node that
 * finds no supplier becomes a leader, and lists the store.
 *
 * Waits form no cycle, because a node waits only for a leader or for a node that precedes it. Several
 * leaders cost only requests, and find each other by repeating the search.
 */
#include "cluster/peer/listing/manifest_share.h"

#include "base/backoff.h"
#include "cluster/peer/client/loops.h"
#include "cluster/peer/client/post.h"
#include "cluster/peer/listing/listing_owner.h"
#include "cluster/peer/peer_priv.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>

#define SHARE_FIRST_BATCH 8U
#define SHARE_BATCH 64U
#define SHARE_STATE_NS (2 * ZC_NS_PER_S)
#define SHARE_PAGE_NS (5 * ZC_NS_PER_S)
#define SHARE_SEARCH_NS (4 * ZC_NS_PER_S)    /* no further batch starts after this time */
#define SHARE_PATIENCE_NS (10 * ZC_NS_PER_S) /* the least wait for another node's next page */

struct share_call {
    const struct zc_cluster_node *node;
    struct zc_buf *page; /* receives the next page; NULL asks only for the state */
    sem_t *ended;
    struct manifest_state state; /* zero without a valid response */
};

static void share_responded(void *user, const struct zc_buf *response)
{
    struct share_call *call = user;
    struct listing_reader in = {0};
    if (response && !response->failed)
        in = (struct listing_reader){.p = response->p, .n = response->len};
    if (peer_manifest_decode_state(&in, &call->state) && call->page && in.n > 0)
        zc_buf_add(call->page, in.p, in.n);
    sem_post(call->ended);
}

/* Makes calls of one kind in parallel, and waits for all. */
static void share_ask(const struct zc_manifest_share *s, struct share_call *calls, unsigned n)
{
    const struct listing_source source = {
        .store = s->store, .any_credentials = s->any_credentials && !s->store->tenant};
    zc_autobuf struct zc_buf body = {0};
    char number[16] = "";
    unsigned started = 0;
    sem_t ended;
    if (calls->page)
        snprintf(number, sizeof(number), "%u", atomic_load(&s->store->manifest->pages));
    const struct listing_query query = {
        .group = peer_listing_group(&source), .source = s->identity, .path = "", .start = number};
    peer_listing_encode_query(&query, &body);
    sem_init(&ended, 0, 0);
    for (unsigned i = 0; i < n; i++) {
        const struct peer_post post = {.target = PEER_MANIFEST_TARGET,
                                       .body = &body,
                                       .timeout_ns = calls->page ? SHARE_PAGE_NS : SHARE_STATE_NS,
                                       .loop = peer_loop(s->peer, calls[i].node, 0),
                                       .done = share_responded,
                                       .user = &calls[i]};
        calls[i].ended = &ended;
        started += peer_post_start(s->peer, calls[i].node, &post) == 0;
    }
    for (; started > 0; started--)
        TEMP_FAILURE_RETRY(sem_wait(&ended));
    sem_destroy(&ended);
}

/* Returns true if the node that has answered has the next page, or should obtain it. */
static bool share_supplies(const struct zc_manifest_share *s, const struct share_call *call)
{
    const struct zc_manifest *own = s->store->manifest;
    struct zc_cluster_node self;
    if (call->state.pages != own->pages)
        return call->state.pages > own->pages;
    if (call->state.role != own->role)
        return call->state.role == ZC_MANIFEST_LEADER;
    zc_cluster_self(s->peer->cfg.cluster, &self);
    return memcmp(call->node->id, self.id, ZC_NODE_ID) < 0;
}

/* Asks the other nodes in the order of their IDs. Returns true if it has set the supplier. */
static bool share_search(struct zc_manifest_share *s)
{
    struct zc_cluster *cluster = s->peer->cfg.cluster;
    int64_t began_ns = zc_now_ns();
    s->nodes = zc_cluster_count(cluster);
    zc_autofree struct zc_cluster_node *nodes = calloc(s->nodes + 1, sizeof(*nodes));
    unsigned total = nodes ? zc_cluster_nodes(cluster, nodes, s->nodes) : 0;
    for (unsigned next = 0; next < total && zc_now_ns() - began_ns < SHARE_SEARCH_NS;) {
        struct share_call calls[SHARE_BATCH] = {0};
        unsigned n = 0, max = next ? SHARE_BATCH : SHARE_FIRST_BATCH;
        for (; next < total && n < max; next++) {
            if (!nodes[next].is_self && !nodes[next].suspect &&
                !peer_health_is_excluded(&s->peer->health, nodes[next].index, began_ns))
                calls[n++].node = &nodes[next];
        }
        share_ask(s, calls, n);
        /* A random start spreads the copies over the batch. */
        for (unsigned i = 0, start = (unsigned)zc_jitter(SHARE_BATCH); i < n; i++) {
            const struct share_call *call = &calls[(start + i) % n];
            if (share_supplies(s, call)) {
                s->supplier = *call->node;
                return true;
            }
        }
        /* Most manifests have one page, which is not worth a search of a large cluster. */
        if (s->store->manifest->pages == 0)
            break;
    }
    return false;
}

/* A leader searches after 1, 2, 4... pages, when the cluster has changed, and after a page so slow
 * that its followers may have given up. */
static bool share_search_is_due(const struct zc_manifest_share *s)
{
    return (s->led_pages & (s->led_pages - 1)) == 0 ||
           s->nodes != zc_cluster_count(s->peer->cfg.cluster) ||
           zc_now_ns() - s->led_ns > SHARE_PATIENCE_NS;
}

static enum zc_manifest_step share_lead(struct zc_manifest_share *s)
{
    s->store->manifest->role = ZC_MANIFEST_LEADER;
    s->has_supplier = false;
    s->give_up_ns = 0;
    s->led_ns = zc_now_ns();
    s->led_pages++;
    return ZC_MANIFEST_LIST;
}

enum zc_manifest_step zc_peer_next_manifest_page(struct zc_manifest_share *s, struct zc_buf *page)
{
    struct zc_manifest *own = s->store->manifest;
    if (own->role == ZC_MANIFEST_IDLE)
        own->role = ZC_MANIFEST_FOLLOWER;
    if (!s->has_supplier && !(share_search_is_due(s) && share_search(s)))
        return share_lead(s);

    struct share_call call = {.node = &s->supplier, .page = page};
    own->role = ZC_MANIFEST_FOLLOWER;
    s->led_pages = 0;
    share_ask(s, &call, 1);
    s->has_supplier = share_supplies(s, &call);
    if (page->len > 0 && !page->failed) {
        s->give_up_ns = 0;
        zc_stat_count(&s->peer->stats.listing_pages_in, 1);
        return ZC_MANIFEST_RECEIVED;
    }
    if (!s->give_up_ns) /* with jitter, so that the followers do not all take over */
        s->give_up_ns = zc_now_ns() + SHARE_PATIENCE_NS + zc_jitter(SHARE_PATIENCE_NS);
    return zc_now_ns() < s->give_up_ns ? ZC_MANIFEST_WAIT : share_lead(s);
}
