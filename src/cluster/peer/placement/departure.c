/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The departure of a holder, which lets idle owners finish their pulls before it leaves.
 *
 * Unlike a drain, it moves only pieces whose pulls are queued, and waits for no node that is reading
 * or leaving itself. It thus costs no time when the nodes of a job end together.
 */
#include "base/thread.h"
#include "cluster/peer/peer_priv.h"
#include "data/fetch/fetch.h"

#include <string.h>

#define DEPARTURE_POLL_NS (20 * ZC_NS_PER_MS)
#define DEPARTURE_CALL_MS 1000

/* The owners of the pieces that this node holds. */
struct departure {
    struct zc_peer *p;
    struct zc_cluster_node self, *owners;
    size_t n, cap;
    int64_t until_ns;
};

static bool departure_add_owner(void *user, const struct peer_holder *record)
{
    struct departure *d = user;
    struct zc_cluster_node owner;
    if (zc_cluster_rank(d->p->cfg.cluster, record->key, &owner, 1) == 0 || owner.is_self)
        return false;
    size_t i = 0;
    while (i < d->n && d->owners[i].index != owner.index)
        i++;
    if (i == d->n && zc_grow(d->owners, d->cap, d->n + 1))
        d->owners[d->n++] = owner;
    return d->n + 1 >= zc_cluster_count(d->p->cfg.cluster) || zc_now_ns() >= d->until_ns;
}

/* Returns true if the owner is still pulling. */
static bool departure_announce(struct departure *d, const struct zc_cluster_node *owner)
{
    zc_autobuf struct zc_buf reply = {0};
    struct zc_error err = {0};
    int64_t left_ms = (d->until_ns - zc_now_ns()) / ZC_NS_PER_MS;
    return left_ms > 0 && !owner->suspect &&
           d->p->placement.call(d->p, owner, PEER_DEPARTURE_OP, (const char *)d->self.id,
                                ZC_NODE_ID, (int)ZC_MIN(left_ms, (int64_t)DEPARTURE_CALL_MS),
                                &reply, &err) == 0 &&
           reply.len == 1 && reply.p[0] == 1;
}

void zc_peer_depart(struct zc_peer *p, int64_t most_ns)
{
    if (!p || !p->cfg.cache || p->placement.stopped ||
        atomic_exchange(&p->placement.departing, true) || most_ns <= 0)
        return;
    struct departure d = {.p = p, .until_ns = zc_now_ns() + most_ns};
    zc_cluster_self(p->cfg.cluster, &d.self);
    peer_holders_each(&p->directory.holders, d.self.id, departure_add_owner, &d);
    if (d.n)
        zc_fetch_settle(p->cfg.fetch); /* a claim sees only recorded chunks */
    while (d.n) {
        for (size_t i = d.n; i-- > 0;) {
            if (!departure_announce(&d, &d.owners[i]))
                d.owners[i] = d.owners[--d.n];
        }
        if (d.n)
            nanosleep(&(struct timespec){.tv_nsec = DEPARTURE_POLL_NS}, NULL);
    }
    free(d.owners);
}

static bool departure_is_queued(void *user, const struct peer_holder *record)
{
    return record->queued;
}

bool peer_departure_answer(struct zc_peer *p, const uint8_t holder[ZC_NODE_ID])
{
    struct peer_placement *pl = &p->placement;
    if (pl->stopped || pl->departing || !pl->pulls || !peer_pulls_readers_are_idle(p) ||
        !peer_holders_each(&p->directory.holders, holder, departure_is_queued, NULL))
        return false;
    pthread_mutex_lock(&pl->lock);
    pl->departure_ns = zc_now_ns();
    pthread_cond_broadcast(&pl->changed);
    pthread_mutex_unlock(&pl->lock);
    return true;
}
