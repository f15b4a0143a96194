/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A log of late answers, which tells a request in a server's queue from one on a stuck connection.
 *
 * A server that works through a queue first answers the requests that have waited longer. Each
 * such answer restarts the stall timeouts of the requests behind it. Answers to later requests do
 * not, so a stuck connection still times out beside working ones, and a dead server gives no answer
 * at all. Prompt answers show no queue and are not logged, so a fast server costs no lock.
 *
 * Any thread may call these functions.
 */
#ifndef ZC_NET_BACKLOG_H
#define ZC_NET_BACKLOG_H

#include "base/base.h"

#include <pthread.h>

#define NET_BACKLOG_ANSWERS 1024

struct net_backlog {
    pthread_mutex_t lock; /* a leaf lock */
    uint64_t count;       /* answers logged so far; the newest ones are in the ring */
    struct net_late_answer {
        uint64_t server;
        int64_t since_ns, at_ns;
    } ring[NET_BACKLOG_ANSWERS];
};

/* One request's wait for the next bytes from the server of `url`. */
struct net_wait {
    const char *url;
    int64_t since_ns, timeout_ns;
};

/* Returns a hash of the URL's scheme, host and port. */
uint64_t net_server_of(const char *url);

/* Records that the server has ended a wait. */
void net_backlog_answered(struct net_backlog *b, const struct net_wait *w, int64_t now_ns);
/* Returns when the server last answered a request that was queued ahead of `w`. Returns 0 if it
 * never did, or if a request that was sent since then has had a late answer too. */
int64_t net_backlog_moved_ns(struct net_backlog *b, const struct net_wait *w);

#endif
