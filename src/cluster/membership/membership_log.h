/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logging of membership changes. Each node that joins or leaves gets one log line. The lines are
 * rate-limited, and suppressed changes are later summarized as counts. The latest deaths are also
 * kept for `zcache status`.
 *
 * It is not thread-safe.
 */
#ifndef ZC_CLUSTER_MEMBERSHIP_LOG_H
#define ZC_CLUSTER_MEMBERSHIP_LOG_H

#include "cluster/membership/members.h"

#define CLUSTER_NEWS_LINES 20                  /* burst size of the rate limit */
#define CLUSTER_NEWS_LINE_NS (5 * ZC_NS_PER_S) /* interval between lines after a burst */

struct cluster_news {
    int64_t until_ns;            /* rate limiter: when its budget will be full again */
    unsigned joined, left, died; /* suppressed changes */
    bool told_own_loopback;
    bool last_has_left; /* the latest change is that a node has left in order */
    struct zc_cluster_deaths deaths;
    unsigned nodes; /* in the previous reading */
};

/* Logs the differences between two readings. The members must be sorted by name, as cluster_read
 * returns them. */
void cluster_news_read(struct cluster_news *news, const struct zc_cluster_member *before,
                       unsigned n_before, const struct cluster_reading *now, int64_t now_ns);
/* Returns true, with a message about the first one, if a member runs a release that is too old. */
bool cluster_news_find_old(const struct zc_cluster_member *members, unsigned n,
                           char line[ZC_CLUSTER_LINE]);
/* Logs the summary of suppressed changes if the rate limit allows it. Call it periodically. */
void cluster_news_flush(struct cluster_news *news, int64_t now_ns);

#endif
