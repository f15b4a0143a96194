/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rule by which a read is sent again: its server has answered a later read, and it has itself
 * waited far longer than that server usually takes.
 *
 * A dead server overtakes nothing, and a queue raises the usual wait of all its requests. Whatever a
 * server does, its answers pay for the copies, so that they add about a tenth to its load at most.
 *
 * Any thread may call these functions.
 */
#ifndef ZC_NET_OVERTAKING_H
#define ZC_NET_OVERTAKING_H

#include "net/client/net.h"

#include <pthread.h>
#include <stdatomic.h>

#define NET_OVERTAKING_SERVERS 32

struct net_overtaking {
    _Atomic uint64_t sent; /* reads so far; numbers them in the order of their starts */
    pthread_mutex_t lock;  /* a leaf lock; protects `servers` */
    struct net_server_reads {
        uint64_t server;
        uint64_t answered;                    /* the highest number of an answered read */
        int64_t usual_ns[ZC_HTTP_READ_KINDS]; /* moving averages of the wait for an answer */
        unsigned credit;                      /* answers that have not paid for a copy yet */
    } servers[NET_OVERTAKING_SERVERS];        /* those that have answered most recently */
};

/* One read's wait for the first byte from the server of `url`. */
struct net_read {
    const char *url;
    enum zc_http_read kind;
    uint64_t number;
    int64_t waited_ns;
};

/* Records that the server has answered a read. */
void net_overtaking_answered(struct net_overtaking *o, const struct net_read *r);
/* Returns true if an unanswered read is to be sent again now, and then counts the copy. */
bool net_overtaking_resends(struct net_overtaking *o, const struct net_read *r);

#endif
