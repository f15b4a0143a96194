/* SPDX-License-Identifier: Apache-2.0 */
/* The log of late answers, a ring that all loops of a client share. */
#include "net/client/backlog.h"

#include "base/digest.h"

#include <string.h>

#define BACKLOG_LATE_SHARE 4 /* an answer is late after this fraction of a stall timeout */
/* Answers are also logged after this time, for requests with a shorter timeout than their own. */
#define BACKLOG_LOG_NS ZC_NS_PER_S
/* Requests on different connections may be reordered by this fraction of their wait. */
#define BACKLOG_REORDER_SHARE 4

uint64_t net_server_of(const char *url)
{
    const char *slashes = strstr(url, "//");
    size_t start = slashes ? (size_t)(slashes - url) + 2 : 0;
    return zc_hash64(0, url, start + strcspn(url + start, "/?"));
}

void net_backlog_answered(struct net_backlog *b, const struct net_wait *w, int64_t now_ns)
{
    if (now_ns - w->since_ns < ZC_MIN(w->timeout_ns / BACKLOG_LATE_SHARE, BACKLOG_LOG_NS))
        return;
    struct net_late_answer answer = {net_server_of(w->url), w->since_ns, now_ns};
    pthread_mutex_lock(&b->lock);
    b->ring[b->count++ % NET_BACKLOG_ANSWERS] = answer;
    pthread_mutex_unlock(&b->lock);
}

int64_t net_backlog_moved_ns(struct net_backlog *b, const struct net_wait *w)
{
    uint64_t server = net_server_of(w->url);
    int64_t moved_ns = 0, last_sent_ns = 0;
    pthread_mutex_lock(&b->lock);
    for (size_t i = 0; i < ZC_MIN(b->count, (uint64_t)NET_BACKLOG_ANSWERS); i++) {
        const struct net_late_answer *a = &b->ring[i];
        int64_t waited_ns = a->at_ns - a->since_ns;
        if (a->server != server || waited_ns < w->timeout_ns / BACKLOG_LATE_SHARE)
            continue;
        last_sent_ns = ZC_MAX(last_sent_ns, a->since_ns);
        if (a->since_ns <= w->since_ns + waited_ns / BACKLOG_REORDER_SHARE)
            moved_ns = ZC_MAX(moved_ns, a->at_ns);
    }
    pthread_mutex_unlock(&b->lock);
    /* If a request that was sent even later has passed `w`, the server is slow but has no queue. */
    return last_sent_ns >= moved_ns ? 0 : moved_ns;
}
