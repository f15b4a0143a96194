/* SPDX-License-Identifier: Apache-2.0 */
/* Rate-limited logging of nodes that join, leave or die, and of misconfigured addresses. */
#include "cluster/membership/membership_log.h"
#include "base/log.h"
#include "base/plural.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

enum news_kind { NEWS_JOINED, NEWS_LEFT, NEWS_DIED };

static bool news_is_in(const struct zc_cluster_member *m)
{
    return m && m->standing == ZC_CLUSTER_IN;
}

static const char *news_address(const struct zc_cluster_node *n, char buf[INET6_ADDRSTRLEN])
{
    bool ipv4 = n->addr.sa.sa_family == AF_INET;
    const void *ip = ipv4 ? (const void *)&n->addr.in.sin_addr : &n->addr.in6.sin6_addr;
    return inet_ntop(n->addr.sa.sa_family, ip, buf, INET6_ADDRSTRLEN) ? buf : "?";
}

static bool news_is_loopback(const struct zc_cluster_node *n)
{
    return n->addr.sa.sa_family == AF_INET ? ntohl(n->addr.in.sin_addr.s_addr) >> 24 == 127
                                           : IN6_IS_ADDR_LOOPBACK(&n->addr.in6.sin6_addr);
}

/* Returns true if the rate limit allows another log line, and charges for that line. */
static bool news_may_log(struct cluster_news *news, int64_t now_ns)
{
    news->until_ns = ZC_MAX(news->until_ns, now_ns);
    if (news->until_ns - now_ns > (CLUSTER_NEWS_LINES - 1) * CLUSTER_NEWS_LINE_NS)
        return false;
    news->until_ns += CLUSTER_NEWS_LINE_NS;
    return true;
}

static void news_count_suppressed(struct cluster_news *news, enum news_kind kind)
{
    switch (kind) {
    case NEWS_JOINED:
        news->joined++;
        break;
    case NEWS_LEFT:
        news->left++;
        break;
    case NEWS_DIED:
        news->died++;
        break;
    }
}

static void deaths_add(struct zc_cluster_deaths *d, const struct zc_cluster_node *node,
                       int64_t now_ns)
{
    if (d->n == ZC_ARRAY_SIZE(d->list))
        memmove(d->list, d->list + 1, --d->n * sizeof(d->list[0]));
    d->list[d->n++] = (struct zc_cluster_death){*node, now_ns};
}

/* A node that has lost its cache returns with a new ID, so its name counts too. */
static bool has_returned(const struct zc_cluster_node *dead, const struct cluster_reading *now)
{
    for (unsigned i = 0; i < now->view->n; i++) {
        const struct zc_cluster_node *node = &now->view->nodes[i];
        if (!node->is_self && strcmp(node->name, dead->name) == 0)
            return true;
    }
    return cluster_view_find(now->view, dead->id);
}

/* Any further node by which the cluster has grown replaces the oldest dead one, as after a preemption. */
static void deaths_remove_replaced(struct cluster_news *news, const struct cluster_reading *now)
{
    struct zc_cluster_deaths *d = &news->deaths;
    unsigned n = 0;
    for (unsigned i = 0; i < d->n; i++) {
        if (!has_returned(&d->list[i].node, now))
            d->list[n++] = d->list[i];
    }
    unsigned expected = news->nodes + (d->n - n);
    unsigned replaced =
        news->nodes && now->view->n > expected ? ZC_MIN(now->view->n - expected, n) : 0;
    d->n = n - replaced;
    memmove(d->list, d->list + replaced, d->n * sizeof(d->list[0]));
    news->nodes = now->view->n;
}

static void news_log(struct cluster_news *news, enum news_kind kind,
                     const struct zc_cluster_node *n, unsigned nodes, int64_t now_ns)
{
    static const struct {
        enum zc_log_level level;
        const char *text;
    } kinds[] = {
        [NEWS_JOINED] = {ZC_LOG_INFO, "joined"},
        [NEWS_LEFT] = {ZC_LOG_INFO, "left"},
        [NEWS_DIED] = {ZC_LOG_WARN, "does not answer any more and counts as dead"},
    };
    char address[INET6_ADDRSTRLEN];
    news->last_has_left = kind == NEWS_LEFT;
    if (kind == NEWS_DIED)
        deaths_add(&news->deaths, n, now_ns);
    if (kinds[kind].level > zc_log_level_now)
        return;
    if (news_may_log(news, now_ns))
        zc_log_at(kinds[kind].level, "cluster: node %s (%s) %s; the cluster has %u node%s", n->name,
                  news_address(n, address), kinds[kind].text, nodes, zc_plural(nodes));
    else
        news_count_suppressed(news, kind);
}

/* Warns if exactly one of the two nodes advertises a loopback address. Loopback addresses are valid
 * only if all nodes run on one machine. */
static void news_check_address(struct cluster_news *news, const struct zc_cluster_node *self,
                               const struct zc_cluster_node *n, int64_t now_ns)
{
    char address[INET6_ADDRSTRLEN];
    if (news_is_loopback(self) == news_is_loopback(n))
        return;
    if (news_is_loopback(n) && news_may_log(news, now_ns))
        zc_warn("cluster: node %s is known as %s, where only its own machine reaches it: start it "
                "with --advertise and its address",
                n->name, news_address(n, address));
    if (news_is_loopback(self) && !news->told_own_loopback) {
        news->told_own_loopback = true;
        zc_warn("cluster: this node is known to others as %s, where they do not reach it: start it "
                "with --advertise and its address",
                news_address(self, address));
    }
}

static void news_log_incompatible(struct cluster_news *news, const struct zc_cluster_member *m,
                                  int64_t now_ns)
{
    char address[INET6_ADDRSTRLEN];
    if (news_may_log(news, now_ns))
        zc_warn("cluster: %s (%s) shares nothing with this node: it is %s",
                *m->node.name ? m->node.name : m->name, news_address(&m->node, address),
                m->standing == ZC_CLUSTER_FOREIGN ? "another program"
                                                  : "a version of zcache with another protocol");
}

static void news_describe_old(const struct zc_cluster_member *m, char line[ZC_CLUSTER_LINE])
{
    char address[INET6_ADDRSTRLEN];
    snprintf(line, ZC_CLUSTER_LINE,
             "node %.64s (%s) runs a release before " ZC_OLDEST_RELEASE ", and gets no data or "
             "change notices from this node: upgrade it to " ZC_OLDEST_RELEASE
             " first, or mount it "
             "again with this release",
             m->node.name, news_address(&m->node, address));
}

bool cluster_news_find_old(const struct zc_cluster_member *members, unsigned n,
                           char line[ZC_CLUSTER_LINE])
{
    for (unsigned i = 0; i < n; i++) {
        if (members[i].standing == ZC_CLUSTER_OLD_RELEASE) {
            news_describe_old(&members[i], line);
            return true;
        }
    }
    return false;
}

static void news_log_old(struct cluster_news *news, const struct zc_cluster_member *m,
                         int64_t now_ns)
{
    char line[ZC_CLUSTER_LINE];
    news_describe_old(m, line);
    if (news_may_log(news, now_ns))
        zc_warn("cluster: %s", line);
}

static void news_member(struct cluster_news *news, const struct zc_cluster_member *was,
                        const struct zc_cluster_member *is, const struct cluster_reading *now,
                        int64_t now_ns)
{
    unsigned nodes = now->view->n;
    const struct zc_cluster_member *m = is ? is : was;
    if (m->node.is_self)
        return;
    if (news_is_in(is) && !news_is_in(was)) {
        news_log(news, NEWS_JOINED, &is->node, nodes, now_ns);
        news_check_address(news, &now->view->nodes[now->view->self], &is->node, now_ns);
    } else if (news_is_in(was) && !news_is_in(is)) {
        /* A restarted node is still present under its ID, although its old gossip name is gone. */
        if (!cluster_view_find(now->view, was->node.id))
            news_log(news, is && is->state == ZC_CLUSTER_LEFT ? NEWS_LEFT : NEWS_DIED, &was->node,
                     nodes, now_ns);
    } else if (is && !was && is->state <= ZC_CLUSTER_SUSPECT &&
               (is->standing == ZC_CLUSTER_FOREIGN || is->standing == ZC_CLUSTER_OTHER_VERSION)) {
        news_log_incompatible(news, is, now_ns);
    } else if (is && is->standing == ZC_CLUSTER_OLD_RELEASE &&
               (!was || was->standing != is->standing)) {
        news_log_old(news, is, now_ns);
    } else if (news_is_in(is) && is->node.suspect && !was->node.suspect) {
        zc_debug("cluster: node %s is silent and may be dead", is->node.name);
    }
}

void cluster_news_read(struct cluster_news *news, const struct zc_cluster_member *before,
                       unsigned n_before, const struct cluster_reading *now, int64_t now_ns)
{
    for (unsigned i = 0, k = 0; i < n_before || k < now->n;) {
        int order;
        if (i == n_before)
            order = 1;
        else if (k == now->n)
            order = -1;
        else
            order = strcmp(before[i].name, now->members[k].name);
        news_member(news, order <= 0 ? &before[i] : NULL, order >= 0 ? &now->members[k] : NULL, now,
                    now_ns);
        i += order <= 0;
        k += order >= 0;
    }
    deaths_remove_replaced(news, now);
}

void cluster_news_flush(struct cluster_news *news, int64_t now_ns)
{
    if ((!news->joined && !news->left && !news->died) || !news_may_log(news, now_ns))
        return;
    zc_log_at(news->died ? ZC_LOG_WARN : ZC_LOG_INFO,
              "cluster: besides these %u node%s joined, %u left, and %u stopped answering",
              news->joined, zc_plural(news->joined), news->left, news->died);
    news->joined = news->left = news->died = 0;
}
