/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Probing: one member in each interval, in a shuffled round, so that each is probed once in a round
 * (SWIM, section 4.3). First a ping; without an answer by the timeout, others are asked to ping in
 * our place, and a ping goes over TCP; who has not answered by the end of the interval is
 * suspected.
 *
 * Lifeguard's health score: a node that fails to hear from others, even from those that should tell
 * it that they failed too (nacks), gives everybody more time, because the fault may be its own.
 */
#include "cluster/gossip/swim_priv.h"

#include <string.h>

#define RELAYS_MAX 240

/* A ping that is sent for another member. */
struct relay {
    struct zc_list link;
    struct timer timer;
    struct zc_swim_addr back; /* who asked */
    uint32_t seq, their_seq;
};

void probe_health(struct zc_swim *s, int delta)
{
    int h = (int)s->health + delta;
    s->health = (unsigned)(h < 0 ? 0 : ZC_MIN(h, HEALTH_WORST));
}

/* ---- round-trip times ---- */

static void timing_begin(struct zc_swim *s, uint32_t m, uint32_t seq)
{
    memmove(s->timings + 1, s->timings, (PROBE_HISTORY - 1) * sizeof(*s->timings));
    s->timings[0] = (struct probe_timing){.sent = s->now, .seq = seq, .member = m};
}

static void timing_end(struct zc_swim *s, uint32_t seq)
{
    for (struct probe_timing *t = s->timings; t < s->timings + PROBE_HISTORY; t++) {
        if (t->seq == seq && !t->round_trip)
            t->round_trip = ZC_MAX(s->now - t->sent, (int64_t)1);
    }
}

/* Returns the latest round-trip time of member m, or 0 if it has answered no recent probe. */
static int64_t timing_latest(const struct zc_swim *s, uint32_t m)
{
    for (const struct probe_timing *t = s->timings; t < s->timings + PROBE_HISTORY; t++) {
        if (t->member == m && t->round_trip)
            return t->round_trip;
    }
    return 0;
}

/* Congestion delays the acks of several members. The slowest member counts only for itself, because
 * its process may merely have paused. */
int64_t probe_round_trip(const struct zc_swim *s, uint32_t m)
{
    uint32_t slowest = NONE;
    int64_t longest = 0, second = 0;
    for (const struct probe_timing *t = s->timings; t < s->timings + PROBE_HISTORY; t++) {
        int64_t latest = t->member == slowest ? 0 : timing_latest(s, t->member);
        second = ZC_MAX(second, ZC_MIN(latest, longest));
        if (latest > longest) {
            longest = latest;
            slowest = t->member;
        }
    }
    return m == slowest ? longest : second;
}

/* ---- our own round ---- */

static void order_anew(struct zc_swim *s)
{
    s->order_n = s->order_at = 0;
    for (uint32_t m = 0; m < s->slots; m++)
        if (s->members[m].node && s->members[m].state != ZC_SWIM_PENDING)
            member_into_order(s, m);
}

/* The next member to probe, or NONE. */
static uint32_t next_target(struct zc_swim *s)
{
    for (uint32_t checked = 0; checked <= s->order_n + s->slots; checked++) {
        if (s->order_at >= s->order_n) {
            if (s->n_alive + s->n_suspect == 0)
                return NONE;
            order_anew(s);
        }
        uint32_t m = s->order[s->order_at++];
        if (m != s->self && member_is_there(&s->members[m]))
            return m;
    }
    return NONE;
}

unsigned probe_ask_others(struct zc_swim *s, uint32_t seq, uint32_t m, const struct node *node)
{
    uint32_t others[3];
    size_t n = member_pick(s, 1u << ZC_SWIM_ALIVE, m, others, ZC_ARRAY_SIZE(others));
    struct zc_wire_msg indirect = node_message(s, ZC_WIRE_INDIRECT, node);
    indirect.seq = seq;
    indirect.nack = true;
    for (size_t i = 0; i < n; i++) {
        part_add(s, indirect);
        part_send(s, &s->members[others[i]].node->pub.addr, true);
    }
    return (unsigned)n;
}

static void probe_timeout(struct zc_swim *s, struct timer *t)
{
    struct probe *p = &s->probe;
    const struct member *x = &s->members[p->member];
    if (!p->asked_others && member_is_there(x) && s->now < p->end) {
        p->asked_others = true;
        p->nacks_wanted = (uint8_t)probe_ask_others(s, p->seq, p->member, x->node);
        stream_ping(s);
        timer_set(s, t, p->end);
        return;
    }
    p->seq = 0;
    if (!member_is_there(x))
        return;
    if (p->tcp_ok) {
        probe_health(s, -1);
        return;
    }
    probe_health(s, p->nacks_wanted == 0 ? 1 : p->nacks_wanted - p->nacks);
    s->stats.probes_failed++;
    state_suspect(s, p->member, p->incarnation, node_name(swim_self(s)));
}

void probe_next(struct zc_swim *s)
{
    if (s->probe.timer.place)
        return; /* poor health: the last one has more time */
    uint32_t m = next_target(s);
    if (m == NONE)
        return;
    const struct member *x = &s->members[m];
    s->probe = (struct probe){.timer.fire = probe_timeout,
                              .end = s->now + PROBE_INTERVAL * (int64_t)(s->health + 1),
                              .seq = swim_seq(s),
                              .member = m,
                              .incarnation = x->incarnation};
    s->stats.probes++;
    timing_begin(s, m, s->probe.seq);
    part_add(s, node_ping(s, x->node, s->probe.seq));
    bool suspect = x->state == ZC_SWIM_SUSPECT;
    if (suspect) /* it hears of it from us, so that it can refute at once */
        part_add(s, node_state(s, x->node, ZC_SWIM_SUSPECT, x->incarnation));
    part_send(s, &x->node->pub.addr, !suspect);
    timer_set(s, &s->probe.timer, s->now + PROBE_TIMEOUT);
}

/* ---- for others ---- */

static void relay_free(struct zc_swim *s, struct relay *r)
{
    timer_stop(s, &r->timer);
    zc_list_del(&r->link);
    s->n_relays--;
    free(r);
}

void probe_free_relays(struct zc_swim *s)
{
    zc_list_each_safe (struct relay, relay, &s->relays, link)
        relay_free(s, relay);
}

/* Tells the member that asked whether there was an answer. */
static void relay_end(struct zc_swim *s, struct relay *r, enum zc_wire_type answer)
{
    part_add(s, (struct zc_wire_msg){.type = answer, .seq = r->their_seq});
    part_send(s, &r->back, false);
    relay_free(s, r);
}

static void relay_timeout(struct zc_swim *s, struct timer *t)
{
    relay_end(s, zc_container_of(t, struct relay, timer), ZC_WIRE_NACK);
}

/* Only members are pinged for others: nobody can be made to send to a third party. */
void probe_relay(struct zc_swim *s, const struct zc_swim_addr *from, const struct zc_wire_msg *m)
{
    struct zc_swim_addr target;
    uint32_t t = member_find(s, m->node);
    if (t == NONE || t == s->self || !addr_from_wire(m->addr, m->port, &target) ||
        !zc_swim_addr_eq(&target, &s->members[t].node->pub.addr))
        return;
    struct relay *r = s->n_relays < RELAYS_MAX ? malloc(sizeof(*r)) : NULL;
    if (!r)
        return;
    *r = (struct relay){
        .timer.fire = relay_timeout, .back = *from, .seq = swim_seq(s), .their_seq = m->seq};
    zc_list_push_back(&s->relays, &r->link);
    s->n_relays++;
    part_add(s, node_ping(s, s->members[t].node, r->seq));
    part_send(s, &target, s->members[t].state != ZC_SWIM_PENDING);
    timer_set(s, &r->timer, s->now + PROBE_TIMEOUT);
}

/* ---- answers ---- */

void probe_ack(struct zc_swim *s, uint32_t seq, bool tcp)
{
    if (seq == 0)
        return;
    if (tcp) { /* counts at the end, when UDP had its time */
        s->probe.tcp_ok |= seq == s->probe.seq;
        return;
    }
    timing_end(s, seq);
    if (seq == s->probe.seq) {
        s->probe.seq = 0;
        timer_stop(s, &s->probe.timer);
        probe_health(s, -1);
        return;
    }
    zc_list_each (struct relay, r, &s->relays, link) {
        if (r->seq == seq) {
            relay_end(s, r, ZC_WIRE_ACK);
            return;
        }
    }
    claim_ack(s, seq);
}

void probe_nack(struct zc_swim *s, uint32_t seq)
{
    if (seq == s->probe.seq && s->probe.nacks < s->probe.nacks_wanted)
        s->probe.nacks++;
}
