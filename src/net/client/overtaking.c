/* SPDX-License-Identifier: Apache-2.0 */
/* The record of each server's answers to reads, which all loops of a client share. */
#include "net/client/overtaking.h"

#include "net/client/backlog.h"

/* Longer than TCP's retransmissions take, so that one lost packet causes no copy. */
#define OVERTAKING_WAIT_NS (1500 * ZC_NS_PER_MS)
#define OVERTAKING_USUAL_WAITS 4
#define OVERTAKING_AVERAGE 8 /* the weight of a new wait is the inverse of this */
#define OVERTAKING_PRICE 10u /* answers per copy */
#define OVERTAKING_FIRST_CREDIT (2 * OVERTAKING_PRICE)
#define OVERTAKING_MAX_CREDIT (16 * OVERTAKING_PRICE)

/* Returns the server's record, or else the one to replace. Locked. */
static struct net_server_reads *overtaking_find(struct net_overtaking *o, uint64_t server)
{
    struct net_server_reads *oldest = o->servers;
    for (struct net_server_reads *s = o->servers; s < o->servers + NET_OVERTAKING_SERVERS; s++) {
        if (s->server == server)
            return s;
        if (s->answered < oldest->answered)
            oldest = s;
    }
    return oldest;
}

void net_overtaking_answered(struct net_overtaking *o, const struct net_read *r)
{
    uint64_t server = net_server_of(r->url);
    pthread_mutex_lock(&o->lock);
    struct net_server_reads *s = overtaking_find(o, server);
    if (s->server != server)
        *s = (struct net_server_reads){.server = server, .credit = OVERTAKING_FIRST_CREDIT};
    int64_t *usual_ns = &s->usual_ns[r->kind];
    *usual_ns += (r->waited_ns - *usual_ns) / (*usual_ns ? OVERTAKING_AVERAGE : 1);
    s->answered = ZC_MAX(s->answered, r->number);
    s->credit = ZC_MIN(s->credit + 1, OVERTAKING_MAX_CREDIT);
    pthread_mutex_unlock(&o->lock);
}

bool net_overtaking_resends(struct net_overtaking *o, const struct net_read *r)
{
    if (r->waited_ns < OVERTAKING_WAIT_NS)
        return false;
    uint64_t server = net_server_of(r->url);
    pthread_mutex_lock(&o->lock);
    struct net_server_reads *s = overtaking_find(o, server);
    bool resends = s->server == server && s->answered > r->number &&
                   r->waited_ns >= OVERTAKING_USUAL_WAITS * s->usual_ns[r->kind] &&
                   s->credit >= OVERTAKING_PRICE;
    if (resends)
        s->credit -= OVERTAKING_PRICE;
    pthread_mutex_unlock(&o->lock);
    return resends;
}
