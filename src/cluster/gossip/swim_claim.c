/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Claims are put to the node in question before they are believed: it gets the claim and a ping
 * with a fresh number, encrypted with the cluster's key where there is one. So nothing that was
 * recorded earlier, and nothing that one member makes up, takes a node away or conjures one up:
 *
 *   there at all (PENDING)  believed with the answer; forgotten without
 *   ALIVE (back)            believed with the answer; forgotten without
 *   DEAD                    disproved by the answer; believed without
 *   LEFT                    a node that leaves still answers for a while but does not refute:
 *                           believed with the second answer, or without any
 *
 * A contradiction is an alive with a higher incarnation, which comes with the answer (members
 * attach rumours to acks) or by gossip, and replaces the claim or ends it.
 *
 * A claim costs at most CLAIM_ASKS pings; no more than CLAIMS_AT_ONCE are on their way, so that a
 * node that learns a thousand names at once does not drown itself in answers. Others stand in line.
 */
#include "cluster/gossip/swim_priv.h"

#define CLAIMS_AT_ONCE 64

static void ask(struct zc_swim *s, struct claim *c)
{
    const struct node *to = c->node ? c->node : s->members[c->member].node;
    uint32_t seq = c->seqs[c->asked++] = swim_seq(s);
    int64_t wait = c->state == ZC_SWIM_PENDING ? PROBE_TIMEOUT / 2 : PROBE_TIMEOUT / 3;
    s->stats.challenges++;
    if (c->state != ZC_SWIM_PENDING)
        part_add(s, node_state(s, to, c->state, c->incarnation));
    part_add(s, node_ping(s, to, seq));
    part_send(s, &to->pub.addr, false);
    if (c->state == ZC_SWIM_PENDING && c->asked == CLAIM_ASKS) {
        probe_ask_others(s, seq, c->member, to); /* the way there may be closed to us alone */
        wait = PROBE_TIMEOUT;
    }
    timer_set(s, &c->timer, s->now + wait);
}

/* Asks those whose turn it is. */
static void claim_next(struct zc_swim *s)
{
    while (s->n_asking < CLAIMS_AT_ONCE && !zc_list_empty(&s->waiting)) {
        struct claim *c = zc_list_entry(zc_list_pop_front(&s->waiting), struct claim, link);
        zc_list_push_back(&s->asking, &c->link);
        s->n_asking++;
        c->active = true;
        ask(s, c);
    }
}

void claim_drop(struct zc_swim *s, uint32_t m)
{
    struct claim *c = zc_steal_ptr(&s->members[m].claim);
    if (!c)
        return;
    timer_stop(s, &c->timer);
    zc_list_del(&c->link);
    s->n_asking -= c->active;
    s->n_claims--;
    node_unref(c->node);
    free(c);
    claim_next(s);
}

/* Ends it; if it is believed, it becomes what is known. */
static void conclude(struct zc_swim *s, const struct claim *c, bool believed)
{
    uint32_t m = c->member, incarnation = c->incarnation;
    const struct member *x = &s->members[m];
    s->stats.claims_disproved += !believed;
    if (believed && c->state == ZC_SWIM_PENDING) {
        state_set_alive(s, m, node_ref(x->node), x->incarnation);
    } else if (believed && c->state == ZC_SWIM_ALIVE) {
        state_set_alive(s, m, node_ref(c->node), incarnation);
    } else if (believed && member_is_there(x)) {
        state_set_gone(s, m, incarnation, c->state == ZC_SWIM_LEFT);
    } else if (c->state == ZC_SWIM_PENDING) {
        swim_event(s, ZC_SWIM_SILENT, m);
        member_drop(s, m);
    } else {
        claim_drop(s, m);
    }
}

static void claim_timeout(struct zc_swim *s, struct timer *t)
{
    struct claim *c = zc_container_of(t, struct claim, timer);
    if (c->asked < (c->state == ZC_SWIM_PENDING ? CLAIM_ASKS : CLAIM_ASKS - 1))
        ask(s, c);
    else /* claims of life need an answer, others do not */
        conclude(s, c, c->state == ZC_SWIM_DEAD || c->state == ZC_SWIM_LEFT);
}

static void claim_answered(struct zc_swim *s, struct claim *c)
{
    if (++c->acks >= (c->state == ZC_SWIM_LEFT ? 2 : 1))
        conclude(s, c, c->state != ZC_SWIM_DEAD);
    else /* time to contradict */
        timer_set(s, &c->timer, s->now + PROBE_TIMEOUT / 4);
}

void claim_ack(struct zc_swim *s, uint32_t seq)
{
    zc_list_each (struct claim, c, &s->asking, link) {
        for (unsigned i = 0; i < c->asked; i++) {
            if (c->seqs[i] == seq) {
                c->seqs[i] = 0;
                claim_answered(s, c);
                return;
            }
        }
    }
}

/* Of two claims with equal incarnations the graver one counts, as in SWIM. */
static bool outweighs(const struct claim *c, enum zc_swim_state state, uint32_t incarnation)
{
    return c->incarnation > incarnation || (c->incarnation == incarnation && c->state >= state);
}

void claim_make(struct zc_swim *s, uint32_t m, enum zc_swim_state state, uint32_t incarnation,
                struct node *n)
{
    struct claim *had = s->members[m].claim, *c = had ? had : calloc(1, sizeof(*c));
    if (!c || (had && outweighs(had, state, incarnation))) {
        node_unref(n);
        if (!c && state == ZC_SWIM_PENDING)
            member_drop(s, m);
        return;
    }
    node_unref(c->node);
    c->node = n;
    c->state = state;
    c->incarnation = incarnation;
    c->asked = c->acks = 0;
    if (!had) {
        c->member = m;
        c->timer.fire = claim_timeout;
        s->members[m].claim = c;
        s->n_claims++;
        zc_list_push_back(&s->waiting, &c->link);
        claim_next(s);
    } else if (c->active) {
        ask(s, c);
    }
}
