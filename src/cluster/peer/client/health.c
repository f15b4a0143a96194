/* SPDX-License-Identifier: Apache-2.0 */
/* See health.h. */
#include "cluster/peer/client/health.h"

#include "base/buf.h"

#include <string.h>

#define HEALTH_LATE 3 /* in a row */
#define HEALTH_FIRST_NS (250 * ZC_NS_PER_MS)
#define HEALTH_TRIAL_NS ZC_NS_PER_S /* a trial that nobody told the end of */

void peer_health_init(struct peer_health *h)
{
    memset(h, 0, sizeof(*h));
    pthread_mutex_init(&h->lock, NULL);
    h->hedges = PEER_BURST;
}

void peer_health_free(struct peer_health *h)
{
    free(h->nodes);
    pthread_mutex_destroy(&h->lock);
}

/* Under the lock; NULL without memory: then nothing is known of it. */
static struct peer_node_health *health_of(struct peer_health *h, unsigned node)
{
    return zc_grow(h->nodes, h->n, node + 1) ? &h->nodes[node] : NULL;
}

static bool health_is_aside(const struct peer_node_health *n, int64_t now_ns)
{
    return (n->excluded_ns && n->until_ns > now_ns) || n->slow_until_ns > now_ns ||
           n->corrupt_until_ns > now_ns;
}

bool peer_health_allows(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    bool may = !n || (now_ns >= n->until_ns && now_ns >= n->slow_until_ns &&
                      now_ns >= n->corrupt_until_ns);
    if (may && n && n->excluded_ns) {
        /* One finds out; the others wait for what it finds. */
        n->until_ns = now_ns + HEALTH_TRIAL_NS;
        n->trial = true;
    }
    pthread_mutex_unlock(&h->lock);
    return may;
}

static void health_smooth(int64_t *mean_ns, int64_t *dev_ns, int64_t took_ns)
{
    int64_t off = took_ns - *mean_ns;
    if (*mean_ns == 0) {
        *mean_ns = took_ns;
        *dev_ns = took_ns / 2;
    } else {
        *mean_ns += off / 8;
        *dev_ns += ((off < 0 ? -off : off) - *dev_ns) / 4;
    }
}

void peer_health_responded(struct peer_health *h, unsigned node, int64_t took_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    health_smooth(&h->mean_ns, &h->dev_ns, took_ns);
    if (n) {
        health_smooth(&n->mean_ns, &n->dev_ns, took_ns);
        n->late = 0;
        n->excluded_ns = n->until_ns = n->grace_ns = 0;
        n->trial = false;
    }
    pthread_mutex_unlock(&h->lock);
}

/* Under the lock. */
static void health_aside(struct peer_node_health *n, int64_t first_ns, int64_t most_ns,
                         int64_t now_ns)
{
    n->excluded_ns = n->excluded_ns ? ZC_MIN(n->excluded_ns * 2, most_ns) : first_ns;
    n->until_ns = ZC_MAX(n->until_ns, now_ns + n->excluded_ns);
    n->trial = false;
}

void peer_health_late(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    /* Questions that were asked before it was set aside say nothing new. */
    if (n && (n->trial || (++n->late >= HEALTH_LATE && now_ns >= n->until_ns))) {
        n->grace_ns = n->excluded_ns ? 0 : now_ns + PEER_LATE_NS + HEALTH_TRIAL_NS;
        health_aside(n, PEER_LATE_NS, PEER_EXCLUDE_NS, now_ns);
    }
    pthread_mutex_unlock(&h->lock);
}

bool peer_health_may_recover(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    const struct peer_node_health *n = health_of(h, node);
    bool may = n && now_ns < n->grace_ns;
    pthread_mutex_unlock(&h->lock);
    return may;
}

void peer_health_failed(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    /* Many questions to one that dies fail at the same time: they are one failure. */
    if (n && (n->trial || now_ns >= n->until_ns))
        health_aside(n, HEALTH_FIRST_NS, PEER_EXCLUDE_NS, now_ns);
    pthread_mutex_unlock(&h->lock);
}

void peer_health_got(struct peer_health *h, unsigned node, size_t got)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    if (n)
        n->bytes += got;
    pthread_mutex_unlock(&h->lock);
}

uint64_t peer_health_bytes(struct peer_health *h, unsigned node)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    uint64_t bytes = n ? n->bytes : 0;
    pthread_mutex_unlock(&h->lock);
    return bytes;
}

bool peer_health_slow(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    bool leave = n && now_ns < n->slow_until_ns; /* as others of its answers were */
    if (n && !leave && now_ns >= h->slow_ns - (PEER_SLOW_BURST - 1) * PEER_SLOW_NS) {
        leave = true;
        h->slow_ns = ZC_MAX(h->slow_ns, now_ns) + PEER_SLOW_NS;
        /* One that did well for a while begins anew. */
        bool again = n->slow_ns && now_ns - n->slow_until_ns < 4 * n->slow_ns;
        n->slow_ns = again ? ZC_MIN(n->slow_ns * 2, PEER_SLOW_MAX_NS) : PEER_SLOW_NS;
        n->slow_until_ns = now_ns + n->slow_ns;
    }
    pthread_mutex_unlock(&h->lock);
    return leave;
}

void peer_health_corrupt(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    if (n)
        n->corrupt_until_ns = now_ns + PEER_CORRUPT_NS;
    pthread_mutex_unlock(&h->lock);
}

void peer_health_trial_cancelled(struct peer_health *h, unsigned node)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    if (n && n->trial) {
        n->trial = false;
        n->until_ns = 0;
    }
    pthread_mutex_unlock(&h->lock);
}

int64_t peer_health_hedge_ns(struct peer_health *h, unsigned node)
{
    int64_t ns = PEER_HEDGE_MAX_NS, least = PEER_HEDGE_MIN_NS;
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    if (n && n->mean_ns) {
        ns = 4 * (n->mean_ns + 4 * n->dev_ns);
    } else if (h->mean_ns) {
        ns = 4 * (h->mean_ns + 4 * h->dev_ns);
        least = PEER_HEDGE_NEW_NS;
    }
    pthread_mutex_unlock(&h->lock);
    return ZC_MAX(ZC_MIN(ns, PEER_HEDGE_MAX_NS), least);
}

bool peer_health_is_excluded(struct peer_health *h, unsigned node, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    struct peer_node_health *n = health_of(h, node);
    bool aside = n && health_is_aside(n, now_ns);
    pthread_mutex_unlock(&h->lock);
    return aside;
}

void peer_health_earn(struct peer_health *h)
{
    pthread_mutex_lock(&h->lock);
    h->hedges = ZC_MIN(h->hedges + 1.0 / PEER_SHARE, (double)PEER_BURST);
    pthread_mutex_unlock(&h->lock);
}

bool peer_health_hedge(struct peer_health *h)
{
    pthread_mutex_lock(&h->lock);
    bool there = h->hedges >= 1;
    if (there)
        h->hedges -= 1;
    pthread_mutex_unlock(&h->lock);
    return there;
}

unsigned peer_health_count_excluded(struct peer_health *h, int64_t now_ns)
{
    unsigned aside = 0;
    pthread_mutex_lock(&h->lock);
    for (unsigned i = 0; i < h->n; i++)
        aside += health_is_aside(&h->nodes[i], now_ns);
    pthread_mutex_unlock(&h->lock);
    return aside;
}
