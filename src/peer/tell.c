/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells the other nodes which names were changed here.
 *
 * Changes are gathered, and go out in rounds: one request to each node, with all that has changed
 * since the last round. The next round begins as soon as there is something to tell, but TELL_GAP_NS
 * for each node after the last one began. So a node hears some hundred notices a second at most, even
 * if all others write all the time; and a file that was written on its own is told at once. A round
 * ends when the nodes have answered, or TELL_WAIT_NS after the next one could have begun: hundreds of
 * connections take their time.
 *
 * A node that has not answered in time is told again, and nobody waits for it until it answers, or is
 * started again. What it misses meanwhile is kept for it, as one notice. A node that gossip has given
 * up learns of changes when its metadata expire. One that has just joined may have looked at names
 * before it was known here: it is told what has changed since TELL_JOIN_NS.
 *
 * A node that has left is told for as long as gossip remembers it: after `zcache upgrade` its next
 * daemon serves programs before gossip tells of that one. A refused connection counts as an answer,
 * since a daemon that listens there later forgets all names before it serves.
 *
 * Threads: all of it happens on one loop of the peers' network, so there is no lock.
 */
#include "peer/notice.h"
#include "peer/peer_priv.h"

#include <errno.h>
#include <string.h>

#define TELL_LOOP 0
#define TELL_WAIT_NS (500 * ZC_NS_PER_MS) /* a node whose processors are all busy answers in time */
#define TELL_GAP_NS (2 * ZC_NS_PER_MS)
#define TELL_SOON_NS (20 * ZC_NS_PER_MS) /* nobody waits for a round that begins later */
#define TELL_CONNECT_NS ZC_NS_PER_S
#define TELL_DEADLINE_NS (3 * ZC_NS_PER_S)
#define TELL_BUSY_NS (5 * ZC_NS_PER_MS)    /* until a node is told again that is busy ... */
#define TELL_AGAIN_NS (100 * ZC_NS_PER_MS) /* ... that does not answer, or may just join ... */
#define TELL_OLD_NS (60 * ZC_NS_PER_S)     /* ... that is of a release without notices */
#define TELL_JOIN_NS (5 * ZC_NS_PER_S)     /* gossip has told of a node by then */

struct tell_node {
    struct zc_http http;
    struct peer_tell *t;
    uint8_t id[ZC_NODE_ID];
    uint64_t started_ms; /* see struct zc_cluster_node */
    unsigned round;      /* the last one in which it was there */
    struct zc_net_tls tls;
    char pinned[64];
    struct zc_buf url, body; /* while it is being told */
    bool flying;
    bool counts; /* the present round waits for it */
    bool late;   /* it has not answered the last time */
    bool old;
    int64_t again_ns;          /* not to be told before */
    struct peer_notice missed; /* to be told besides */
};

struct peer_tell {
    struct zc_peer *p;
    struct peer_notice fresh;    /* since the last round began */
    struct peer_notice joins[2]; /* of the last TELL_JOIN_NS, and of as long before */
    int64_t joins_ns;            /* when the first of them began */
    unsigned round;
    struct zc_list coming, told; /* struct peer_told: of `fresh`, and of the round under way */
    struct tell_node **nodes;    /* by zc_cluster_node.index */
    unsigned n_nodes;
    unsigned left;    /* nodes for whose answer the round waits */
    int64_t end_ns;   /* when it ends at the latest */
    int64_t next_ns;  /* when another one may begin */
    int64_t again_ns; /* when one has to, for a node that has missed something; 0: none */
    int64_t timer_ns; /* when tell_go will be called; 0: not by a timer */
};

static void tell_go(struct peer_tell *t);

/* ------------------------------------------------------------------ those who wait */

static void tell_release(struct zc_list *waiting)
{
    zc_list_drain (struct peer_told, w, waiting, link)
        w->done(w);
}

static void tell_fired(void *arg, bool net_ends)
{
    struct peer_tell *t = arg;
    t->timer_ns = 0;
    if (net_ends) {
        tell_release(&t->told);
        tell_release(&t->coming);
    } else {
        tell_go(t);
    }
}

static void tell_wake_at(struct peer_tell *t, int64_t at_ns, int64_t now_ns)
{
    if (t->timer_ns && t->timer_ns <= at_ns)
        return;
    t->timer_ns = at_ns;
    if (zc_net_timer(t->p->net, TELL_LOOP, ZC_MAX(at_ns - now_ns, (int64_t)0), tell_fired, t) == 0)
        return;
    t->timer_ns = 0; /* nobody may wait for what perhaps never comes */
    tell_release(&t->told);
    tell_release(&t->coming);
}

/* ------------------------------------------------------------------ one node */

static void tell_again_at(struct peer_tell *t, int64_t at_ns)
{
    if (!t->again_ns || at_ns < t->again_ns)
        t->again_ns = at_ns;
}

static void tell_add(struct peer_notice *to, const struct peer_notice *from)
{
    for (unsigned i = 0; i < from->n; i++)
        peer_notice_add(to, &from->of[i]);
}

/* The node is told again, and first of what it was told before: renames are followed in their order. */
static void tell_missed(struct tell_node *n)
{
    struct peer_notice since = n->missed;
    n->missed = (struct peer_notice){0};
    peer_notice_read(&n->missed, n->body.p, n->body.len);
    tell_add(&n->missed, &since);
    peer_notice_clear(&since);
}

/* What became of a request; status 0: there was no answer. */
static void tell_landed(struct tell_node *n, int status)
{
    struct peer_tell *t = n->t;
    n->flying = false;
    n->old = status == 404 || status == 405;
    n->late = status != 200;
    n->again_ns = zc_now_ns() + (status == 200 ? 0 : n->old ? TELL_OLD_NS : TELL_AGAIN_NS);
    if (n->old)
        peer_notice_clear(&n->missed);
    else if (n->late && n->body.len)
        tell_missed(n);
    if (n->missed.n)
        tell_again_at(t, n->again_ns);
    zc_buf_free(&n->url);
    zc_buf_free(&n->body);
    t->left -= n->counts;
    n->counts = false;
}

static int tell_send(struct tell_node *n);

/* Many nodes may tell it of something at the same moment: of a checkpoint that all write. */
static void tell_resend(void *arg, bool net_ends)
{
    struct tell_node *n = arg;
    if (net_ends || tell_send(n) < 0) {
        tell_landed(n, 0);
        tell_go(n->t);
    }
}

static void tell_done(struct zc_http *http, int err)
{
    struct tell_node *n = http->user;
    struct peer_tell *t = n->t;
    bool again = err == -ECONNRESET || (err == 0 && http->status == 503);
    if (again && n->counts && zc_net_timer(t->p->net, TELL_LOOP, TELL_BUSY_NS, tell_resend, n) == 0)
        return;
    tell_landed(n, err == 0 ? http->status : err == -ECONNREFUSED ? 200 : 0);
    tell_go(t);
}

static int tell_send(struct tell_node *n)
{
    n->http = (struct zc_http){.method = "POST",
                               .url = n->url.p,
                               .tls = n->tls.cert_pem ? &n->tls : NULL,
                               .body = n->body.p,
                               .body_len = n->body.len,
                               .connect_timeout_ns = TELL_CONNECT_NS,
                               .deadline_ns = zc_now_ns() + TELL_DEADLINE_NS,
                               .direct = true,
                               .loop = TELL_LOOP,
                               .done = tell_done,
                               .user = n};
    return zc_net_start(n->t->p->net, &n->http);
}

/* With the body that it has. 0 or negative errno. */
static int tell_start(struct tell_node *n, const struct zc_cluster_node *to)
{
    struct zc_peer *p = n->t->p;
    struct zc_cluster_node self;
    char id[ZC_DIGEST_HEX + 1];
    zc_cluster_self(p->cfg.cluster, &self);
    zc_digest_hex(id, zc_digest_load(self.id));
    int r = peer_url(p, to, &n->url, &n->tls, n->pinned);
    n->tls.pinned = NULL; /* the node's next daemon has another key before gossip says so */
    zc_buf_addf(&n->url, PEER_NOTICE_TARGET "%s", id);
    return r < 0 || n->url.failed || n->body.failed ? -ENOMEM : tell_send(n);
}

/* NULL: without memory, or another node is still being told under its number. */
static struct tell_node *tell_node(struct peer_tell *t, const struct zc_cluster_node *to)
{
    if (!zc_grow(t->nodes, t->n_nodes, to->index + 1))
        return NULL;
    struct tell_node *n = t->nodes[to->index];
    if (n && memcmp(n->id, to->id, ZC_NODE_ID) == 0)
        return n;
    if (n && n->flying)
        return NULL;
    if (n)
        peer_notice_clear(&n->missed);
    else
        n = t->nodes[to->index] = malloc(sizeof(*n));
    if (n) {
        *n = (struct tell_node){.t = t};
        memcpy(n->id, to->id, ZC_NODE_ID);
    }
    return n;
}

/* It was not there a moment ago, or was started again: nothing is known against it. */
static void tell_meet(struct tell_node *n)
{
    n->late = n->old = false;
    n->again_ns = 0;
    for (size_t i = ZC_ARRAY_SIZE(n->t->joins); i-- > 0;) /* the older ones first */
        tell_add(&n->missed, &n->t->joins[i]);
}

/* Tells a node what is fresh, and what it has missed, now or later. */
static void tell_one(struct peer_tell *t, const struct zc_cluster_node *to,
                     const struct zc_buf *fresh, int64_t now_ns)
{
    struct tell_node *n = tell_node(t, to);
    if (!n || n->round == t->round) /* gossip may remember several lives of a node */
        return;
    if (n->round + 1 != t->round || n->started_ms != to->started_ms)
        tell_meet(n);
    n->round = t->round;
    n->started_ms = to->started_ms;
    bool waits = n->flying || now_ns < n->again_ns;
    if (waits && n->old)
        return;
    if ((waits || n->missed.n) && fresh->len)
        peer_notice_read(&n->missed, fresh->p, fresh->len);
    if (waits) {
        if (n->missed.n && !n->flying)
            tell_again_at(t, n->again_ns);
        return;
    }
    if (n->missed.n)
        peer_notice_text(&n->missed, &n->body);
    else if (fresh->len)
        zc_buf_add(&n->body, fresh->p, fresh->len);
    else
        return;
    peer_notice_clear(&n->missed);
    n->flying = tell_start(n, to) == 0;
    n->counts = n->flying && !n->late;
    t->left += n->counts;
    zc_stat_count(&t->p->stats.notices_out, n->flying);
    if (!n->flying)
        tell_landed(n, 0);
}

/* ------------------------------------------------------------------ rounds */

/* Keeps what is fresh for those who join. */
static void tell_keep(struct peer_tell *t, int64_t now_ns)
{
    if (now_ns - t->joins_ns > TELL_JOIN_NS) {
        peer_notice_clear(&t->joins[1]);
        t->joins[1] = t->joins[0];
        t->joins[0] = (struct peer_notice){0};
        t->joins_ns = now_ns;
    }
    tell_add(&t->joins[0], &t->fresh);
}

static void tell_round(struct peer_tell *t, int64_t now_ns)
{
    struct zc_cluster *c = t->p->cfg.cluster;
    unsigned n;
    zc_autofree struct zc_cluster_member *all = zc_cluster_members(c, &n);
    zc_autobuf struct zc_buf fresh = {0};
    peer_notice_text(&t->fresh, &fresh);
    tell_keep(t, now_ns);
    peer_notice_clear(&t->fresh);
    t->round++;
    t->again_ns = 0;
    for (unsigned i = 0; i < n && !fresh.failed; i++) {
        if (all[i].standing == ZC_CLUSTER_IN && !all[i].node.is_self)
            tell_one(t, &all[i].node, &fresh, now_ns);
    }
    for (unsigned i = 0; i < n && !fresh.failed; i++) {
        struct zc_cluster_node there;
        if (all[i].standing == ZC_CLUSTER_ABSENT && all[i].state == ZC_CLUSTER_LEFT &&
            !zc_cluster_find(c, all[i].node.id, &there))
            tell_one(t, &all[i].node, &fresh, now_ns);
    }
    if (t->joins[0].n || t->joins[1].n)
        tell_again_at(t, now_ns + TELL_AGAIN_NS);
    if (fresh.len)
        t->next_ns = now_ns + zc_cluster_count(c) * TELL_GAP_NS;
    t->end_ns = ZC_MAX(t->next_ns, now_ns) + TELL_WAIT_NS;
    zc_list_splice(&t->told, &t->coming);
}

/* The round's time is over. */
static void tell_give_up(struct peer_tell *t)
{
    for (unsigned i = 0; i < t->n_nodes; i++) {
        struct tell_node *n = t->nodes[i];
        if (n && n->counts)
            n->late = true;
        if (n)
            n->counts = false;
    }
    t->left = 0;
}

/* Does what is due. */
static void tell_go(struct peer_tell *t)
{
    int64_t now = zc_now_ns();
    if (t->left && now >= t->end_ns)
        tell_give_up(t);
    if (!t->left) {
        tell_release(&t->told);
        if (now >= t->next_ns && (t->fresh.n || (t->again_ns && now >= t->again_ns)))
            tell_round(t, now);
        if (!t->left)
            tell_release(&t->told);
        if (!t->fresh.n) /* there was no memory for what they have changed */
            tell_release(&t->coming);
    }
    if (t->left)
        tell_wake_at(t, t->end_ns, now);
    else if (t->fresh.n)
        tell_wake_at(t, t->next_ns, now);
    else if (t->again_ns)
        tell_wake_at(t, ZC_MAX(t->again_ns, t->next_ns), now);
}

static void tell_posted(void *arg, bool net_ends)
{
    struct peer_told *w = arg;
    struct peer_tell *t = w->t;
    struct zc_cluster_node self;
    bool waits = !net_ends && w->waits && t->next_ns - zc_now_ns() <= TELL_SOON_NS;
    zc_cluster_self(t->p->cfg.cluster, &self);
    for (unsigned i = 0; i < w->n && !net_ends; i++) {
        peer_notice_add(&t->fresh, &w->of[i]);
        peer_writers_note(&t->p->writers, &w->of[i], self.id);
    }
    if (waits)
        zc_list_push_back(&t->coming, &w->link);
    else
        w->done(w);
    if (!net_ends)
        tell_go(t);
}

void peer_tell(struct peer_tell *t, struct peer_told *w)
{
    w->t = t;
    if (zc_net_timer(t->p->net, TELL_LOOP, 0, tell_posted, w) < 0)
        w->done(w);
}

/* ------------------------------------------------------------------ beginning and end */

struct peer_tell *peer_tell_new(struct zc_peer *p)
{
    struct peer_tell *t = calloc(1, sizeof(*t));
    if (!t)
        return NULL;
    t->p = p;
    t->round = 1; /* that of a node which was never there is 0 */
    zc_list_init(&t->coming);
    zc_list_init(&t->told);
    return t;
}

void peer_tell_free(struct peer_tell *t)
{
    if (!t)
        return;
    for (unsigned i = 0; i < t->n_nodes; i++) {
        if (t->nodes[i])
            peer_notice_clear(&t->nodes[i]->missed);
        free(t->nodes[i]);
    }
    peer_notice_clear(&t->fresh);
    peer_notice_clear(&t->joins[0]);
    peer_notice_clear(&t->joins[1]);
    free(t->nodes);
    free(t);
}
