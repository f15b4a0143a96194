/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A turn: whom to ask for a part, when to ask the next one, too, and what follows when nobody is
 * being asked any more.
 */
#include "cluster/peer/client/share.h"

#include <errno.h>

#define SHARE_AGAIN_NS (50 * ZC_NS_PER_MS) /* until a second question is thought of again */
/* This node has no time itself: a timer of its own comes so late, or its thread waited for a
   processor for more than one part in so many. */
#define SHARE_LATE_NS (20 * ZC_NS_PER_MS)
#define SHARE_STARVED 64
/* One that waits for bytes itself, or has too much to do, is asked again so often and so soon. */
#define SHARE_PAUSES 20
#define SHARE_PAUSE_NS (25 * ZC_NS_PER_MS)
/* The writer of a file, until it has taken what it wrote into its cache. */
#define SHARE_SETTLES 200
#define SHARE_CALM_NS (5 * ZC_NS_PER_S)

static bool op_may(struct share_op *op, const struct zc_cluster_node *n)
{
    return peer_health_allows(&op->s->p->health, n->index, zc_now_ns());
}

/* Had this node itself no time since the turn began? Then it cannot say that another one is late:
   the answer may lie here unread. */
static bool op_starved(struct share_op *op)
{
    int64_t now = zc_now_ns();
    int64_t waited = zc_net_starved_ns(op->s->p->net, op->loop) - op->starved_ns;
    return now - op->hedge_ns > SHARE_LATE_NS || waited > (now - op->asked_ns) / SHARE_STARVED;
}

static void op_late_in(struct share_op *op, int64_t wait_ns, void (*fn)(struct share_op *op))
{
    op->hedge_ns = zc_now_ns() + wait_ns;
    peer_share_timer(op, wait_ns, fn);
}

/* Is the writer the first that was asked? As it has the bytes, it gets a second for its first word
   before the store is asked. */
static bool op_asks_writer(const struct share_op *op)
{
    return share_wrote(op, &op->list[op->tries[0].at].node);
}

/* Returns true if the data is being warmed, and no reader waits for it. */
static bool op_in_background(const struct share_op *op)
{
    return op->outer->prio == ZC_PRIO_WARM && !atomic_load(&op->outer->promoted);
}

/* Background requests give a node more time. They come many at once, so after a short stall the
   store would send all of their data. */
static bool op_calm(const struct share_op *op)
{
    return op_in_background(op) && zc_now_ns() - op->asked_ns < SHARE_CALM_NS;
}

/* For the same reason, they wait for a node that readers have only just begun to skip. */
static bool op_awaits_recovery(struct share_op *op, const struct zc_cluster_node *n)
{
    return op_in_background(op) &&
           peer_health_may_recover(&op->s->p->health, n->index, zc_now_ns());
}

/* All are given up: the next one is asked alone. */
static void op_give_up(struct share_op *op)
{
    op->over = true;
    for (unsigned i = 0; i < op->n_tries; i++) {
        if (op->tries[i].a)
            peer_share_drop(op, i, true);
    }
}

/* No first word in a second. */
static void op_silent(struct share_op *op)
{
    if (op_calm(op))
        peer_share_timer(op, SHARE_AGAIN_NS, op_silent);
    else
        op_give_up(op);
}

/* ------------------------------------------------------------------ the next one, too */

/* Is the next one to be asked now? Not when this node itself is late, nor beyond the budget; but
   always when the one before was set aside meanwhile. */
static bool op_hedge_pays(struct share_op *op, const struct share_candidate *c)
{
    struct peer_health *h = &op->s->p->health;
    const struct peer_attempt *last = op->tries[op->n_tries - 1].a;
    if (c->node.is_self && op_asks_writer(op))
        return false;
    if (op->list[op->tries[0].at].holds) /* like a writer, it has the data */
        return false;
    if (op->again || (last && peer_health_is_excluded(h, last->node.index, zc_now_ns()) &&
                      !op_awaits_recovery(op, &last->node)))
        return true;
    return !op_starved(op) && !op_calm(op) &&
           (op->tries[0].reach == ZC_REACH_PRESENT || peer_health_hedge(h));
}

/* Those that were asked are late: the next one is asked, too. */
static void op_hedge(struct share_op *op)
{
    struct zc_peer *p = op->s->p;
    const struct share_candidate *c = &op->list[op->next];
    if (op->n_tries == SHARE_TRIES)
        return;
    while (op->next < op->n && !c->node.is_self &&
           peer_health_is_excluded(&p->health, c->node.index, zc_now_ns()))
        c = &op->list[++op->next];
    if (op->next == op->n)
        return;
    /* What a node may hold the store has, too: nobody waits for it while others are asked. */
    bool instead = c->node.is_self || op->tries[0].reach == ZC_REACH_PRESENT;
    if (!op_hedge_pays(op, c) || (!instead && !op_may(op, &c->node))) {
        op_late_in(op, SHARE_AGAIN_NS, op_hedge);
    } else if (instead) {
        op_give_up(op);
    } else if (peer_share_start(op, op->next) == 0) {
        zc_stat_count(&p->stats.hedges, !op->again);
        op->again = false;
        op->next++;
        op_late_in(op, peer_health_hedge_ns(&p->health, c->node.index), op_hedge);
    }
}

/* As long as those that were asked before it are silent it is the one to ask, and soon has the
   bytes. */
void peer_share_busy(struct share_op *op, unsigned i)
{
    struct share_candidate *c = &op->list[op->tries[i].at];
    c->busy = !c->named;
    if (!c->busy || i == 0 || i + 1 != op->n_tries || ++op->pauses > SHARE_PAUSES)
        return;
    op->n_tries--;
    op->next = op->tries[i].at;
    op->again = true;
    op_late_in(op, SHARE_PAUSE_NS, op_hedge);
}

/* ------------------------------------------------------------------ nobody gave it */

/* Nobody gave it, but somebody waits for it or will have time: as the store is to be asked once,
   that one is asked again. The writer is asked before all others. */
static bool op_pause(struct share_op *op)
{
    unsigned i = 0;
    while (i < op->n && !op->list[i].busy)
        i++;
    bool wrote = i < op->n && share_wrote(op, &op->list[i].node);
    if (i == op->n || (op->next < op->n && !wrote) ||
        op->pauses >= (wrote ? SHARE_SETTLES : SHARE_PAUSES))
        return false;
    op->pauses++;
    op->list[i].busy = false;
    op->next = i;
    peer_share_later(op, SHARE_PAUSE_NS, peer_share_ask);
    return true;
}

/* ------------------------------------------------------------------ turns */

/* The next one. */
static bool op_ask_one(struct share_op *op)
{
    const struct share_candidate *c = &op->list[op->next++];
    if (!op_may(op, &c->node))
        return false;
    op->asked_ns = zc_now_ns();
    op->starved_ns = zc_net_starved_ns(op->s->p->net, op->loop);
    op->over = op->again = false;
    op->n_tries = 0;
    op->got_before = op->got;
    zc_peering_set_origin(op->peering, true);
    if (c->reach != ZC_REACH_PRESENT)
        atomic_store(&op->peering->fetched_by,
                     c->reach == ZC_REACH_STORE ? ZC_FETCHED_BY_OWNER : ZC_FETCHED_BY_REPLICA);
    if (peer_share_start(op, op->next - 1) < 0)
        return false;
    op->turn++;
    op_late_in(op, peer_health_hedge_ns(&op->s->p->health, c->node.index), op_hedge);
    peer_share_timer(op, PEER_STATUS_NS, op_silent);
    return true;
}

void peer_share_ask(struct share_op *op)
{
    if (share_cancelled(op)) {
        peer_share_finish(op, -ECANCELED);
        return;
    }
    while (!op_pause(op)) {
        const struct share_candidate *c = op->next < op->n ? &op->list[op->next] : NULL;
        if (c && !c->node.is_self) {
            if (op_ask_one(op))
                return;
            if (op_awaits_recovery(op, &c->node)) {
                op->next--;
                peer_share_later(op, SHARE_PAUSE_NS, peer_share_ask);
                return;
            }
        } else if (c && c->named && peer_share_earlier_owners(op)) {
            continue;
        } else if (op->refused.code || !peer_share_writer(op)) {
            /* An owner that names this node wants it to fetch the part. */
            zc_stat_count(&op->s->p->stats.direct, op->foreign && !(c && c->named));
            peer_share_store(op);
            return;
        }
    }
}

void peer_share_turn_ends(struct share_op *op)
{
    op->turn++;
    /* A reader that has its bytes may cancel what is left of the answer. */
    if (op->refused.code && op->got > op->got_before)
        atomic_store(&op->s->refused_ns, zc_now_ns() + SHARE_REFUSED_NS);
    peer_share_continue(op);
}
