/* SPDX-License-Identifier: Apache-2.0 */
/* See directory.h. */
#include "peer/directory.h"

#include <string.h>

#define DIRECTORY_READS_NS ZC_NS_PER_S
#define DIRECTORY_CROWD_NS (10 * ZC_NS_PER_S)
#define DIRECTORY_ONE (1U << 16)
#define DIRECTORY_LATEST 16
#define DIRECTORY_OFTEN (DIRECTORY_ONE / 4)

void peer_directory_init(struct peer_directory *d)
{
    peer_holders_init(&d->holders);
    pthread_mutex_init(&d->news_lock, NULL);
    atomic_store(&d->read_ns, INT64_MIN / 2);
    atomic_store(&d->asked_ns, INT64_MIN / 2);
    atomic_store(&d->crowd_ns, INT64_MIN / 2);
}

void peer_directory_free(struct peer_directory *d)
{
    peer_holders_free(&d->holders);
    pthread_mutex_destroy(&d->news_lock);
    free(d->news);
    free(d->heard);
}

void peer_directory_reads(struct peer_directory *d, int64_t now_ns)
{
    atomic_store_explicit(&d->read_ns, now_ns, memory_order_relaxed);
}

bool peer_directory_takes(const struct peer_directory *d, int64_t now_ns)
{
    return now_ns - atomic_load_explicit(&d->crowd_ns, memory_order_relaxed) > DIRECTORY_CROWD_NS;
}

/* Notes a request, and says whether several nodes want the same pieces. A count that is lost to
   another thread's is no loss. */
static bool directory_shared(struct peer_directory *d, const struct peer_request *r, uint64_t key,
                             int64_t now_ns)
{
    uint32_t part = atomic_load_explicit(&d->repeats, memory_order_relaxed);
    bool again = peer_holders_again(&d->holders, key, r->node, now_ns);
    part += again ? (DIRECTORY_ONE - part) / DIRECTORY_LATEST : 0;
    part -= again ? 0 : part / DIRECTORY_LATEST;
    atomic_store_explicit(&d->repeats, part, memory_order_relaxed);
    return part >= DIRECTORY_OFTEN;
}

/* ------------------------------------------------------------------ what others hear of it */

static void directory_news(struct peer_directory *d, uint64_t key, const uint8_t node[ZC_NODE_ID])
{
    pthread_mutex_lock(&d->news_lock);
    if (!d->news)
        d->news = calloc(PEER_NEWS, sizeof(*d->news));
    if (d->news) {
        struct peer_held *at = &d->news[d->n_news++ % PEER_NEWS];
        at->key = key;
        memcpy(at->node, node, ZC_NODE_ID);
    }
    pthread_mutex_unlock(&d->news_lock);
}

/* How much of the news a node has heard. NULL without memory. Under the lock. */
static uint64_t *directory_heard(struct peer_directory *d, unsigned node)
{
    return zc_grow(d->heard, d->n_heard, node + 1) ? &d->heard[node] : NULL;
}

unsigned peer_directory_tell(struct peer_directory *d, struct zc_cluster *c,
                             const uint8_t node[ZC_NODE_ID], struct peer_held out[PEER_TOLD])
{
    struct zc_cluster_node to;
    unsigned n = 0;
    if (!zc_cluster_find(c, node, &to))
        return 0;
    pthread_mutex_lock(&d->news_lock);
    uint64_t *heard = d->n_news ? directory_heard(d, to.index) : NULL;
    if (heard && *heard + PEER_NEWS < d->n_news)
        *heard = d->n_news - PEER_NEWS;
    while (heard && *heard < d->n_news && n < PEER_TOLD) {
        const struct peer_held *at = &d->news[(*heard)++ % PEER_NEWS];
        uint8_t holder[ZC_NODE_ID];
        /* Another node may hold the piece by now, or nobody. */
        if (memcmp(at->node, node, ZC_NODE_ID) != 0 &&
            peer_holders_find(&d->holders, at->key, holder) &&
            memcmp(at->node, holder, ZC_NODE_ID) == 0)
            out[n++] = *at;
    }
    pthread_mutex_unlock(&d->news_lock);
    return n;
}

void peer_directory_told(struct peer_directory *d, const struct peer_held *held, unsigned n,
                         int64_t now_ns)
{
    for (unsigned i = 0; i < n; i++)
        peer_holders_set(&d->holders, held[i].key, held[i].node, now_ns);
}

/* ------------------------------------------------------------------ requests */

bool peer_directory_refer(struct peer_directory *d, const struct peer_request *r, uint64_t key,
                          struct zc_cluster *c, int64_t now_ns, uint8_t refer[ZC_NODE_ID])
{
    struct zc_cluster_node holder;
    bool former =
        r->reach == ZC_REACH_HELD; /* the asker owns the piece since the ring has changed */
    if (!r->has_node || (former ? !r->take : r->exact))
        return false;
    bool shared = !former && directory_shared(d, r, key, now_ns);
    if (r->direct) {
        peer_holders_forget(&d->holders, key);
        return false;
    }
    bool held = peer_holders_find(&d->holders, key, refer) && zc_cluster_find(c, refer, &holder) &&
                !holder.is_self;
    bool itself = held && memcmp(refer, r->node, ZC_NODE_ID) == 0;
    if (held && (!itself || (r->take && !former)))
        return true;
    if (former)
        return false;
    int64_t idle = now_ns - atomic_load_explicit(&d->read_ns, memory_order_relaxed);
    if (!r->take || shared || idle > DIRECTORY_READS_NS)
        return false;
    /* One that is asked because the owner is late fetches the piece: the owner may refer others to
       another node by now. */
    if (zc_cluster_rank(c, key, &holder, 1) == 0 || !holder.is_self)
        return false;
    memcpy(refer, r->node, ZC_NODE_ID);
    peer_holders_set(&d->holders, key, refer, now_ns);
    directory_news(d, key, refer);
    return true;
}
