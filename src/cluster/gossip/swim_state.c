/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What alive, suspect and dead do to a member: SWIM's rules of incarnations as memberlist has them
 * (state.go), Lifeguard's suspicion (suspicion.go). What may be believed at once and what has to be
 * put to the node first is decided here too; swim_claim.c does the asking.
 *
 *   unknown, alive     ask
 *   alive, newer       believe; much newer: ask
 *   gone, alive again  ask
 *   dead, alive still  tell it, so that it refutes
 *   suspect            believe (it may refute)
 *   dead               suspected: believe; or ask
 *   left               ask
 *
 * A suspicion that nobody refuted is put to the node as well, before it counts as dead here.
 *
 * With a number in the name a message is either about this life of the node, in which incarnations
 * order all that was said, or about no node at all.
 */
#include "cluster/gossip/swim_priv.h"

#include <math.h>
#include <string.h>

/* ---- incarnations ---- */

/* Whether `inc` is so far above `known` that nobody gets there by honest refutations. */
static bool is_far(uint32_t inc, uint32_t known)
{
    return inc > known && inc - known > INCARNATION_JUMP;
}

static bool clamp(struct zc_swim *s, bool impossible)
{
    s->stats.clamped += impossible;
    return impossible;
}

/* Says that this node lives, with an incarnation above `accused`. */
static void state_refute(struct zc_swim *s, uint32_t accused)
{
    struct member *me = &s->members[s->self];
    s->stats.refuted++;
    if (accused >= INCARNATION_MAX - 1 || is_far(accused, me->incarnation)) {
        swim_rename(s);
        return;
    }
    me->incarnation = ZC_MAX(me->incarnation, accused) + 1;
    probe_health(s, 1);
    rumour_add(s, s->self, false);
}

/* ---- alive ---- */

static void alive_self(struct zc_swim *s, const struct zc_wire_msg *a)
{
    const struct member *me = &s->members[s->self];
    const struct zc_swim_node *n = &me->node->pub;
    struct zc_swim_addr addr;
    if (s->leaving || a->incarnation < me->incarnation)
        return;
    bool same = addr_from_wire(a->addr, a->port, &addr) && zc_swim_addr_eq(&addr, &n->addr) &&
                a->meta.len == n->meta_len &&
                (a->meta.len == 0 || memcmp(a->meta.p, n->meta, n->meta_len) == 0) &&
                a->vsn.len == ZC_WIRE_VSN && memcmp(a->vsn.p, n->vsn, ZC_WIRE_VSN) == 0;
    if (a->incarnation > me->incarnation || !same)
        state_refute(s, a->incarnation);
}

static void alive_unknown(struct zc_swim *s, const struct zc_wire_msg *a)
{
    if (clamp(s, a->incarnation >= INCARNATION_MAX) || a->incarnation == 0)
        return;
    struct node *n = node_from_wire(s, a);
    if (!n) {
        s->stats.bad++;
        return;
    }
    uint32_t m = member_add(s, n, a->incarnation);
    if (m == NONE) {
        swim_event(s, ZC_SWIM_FULL, NONE);
        return;
    }
    s->members[m].tell = (uint8_t)s->tell;
    claim_make(s, m, ZC_SWIM_PENDING, a->incarnation, NULL);
}

void state_alive(struct zc_swim *s, const struct zc_wire_msg *a)
{
    uint32_t m = member_find(s, a->node);
    if (m == s->self) {
        alive_self(s, a);
        return;
    }
    if (m == NONE) {
        alive_unknown(s, a);
        return;
    }
    struct member *x = &s->members[m];
    bool gone = x->state == ZC_SWIM_DEAD || x->state == ZC_SWIM_LEFT;
    struct zc_swim_addr addr;
    if (!addr_from_wire(a->addr, a->port, &addr)) {
        s->stats.bad++;
        return;
    }
    bool moved = !zc_swim_addr_eq(&addr, &x->node->pub.addr);
    if (moved && !gone && x->state != ZC_SWIM_PENDING) {
        swim_event(s, ZC_SWIM_CONFLICT, m);
        return;
    }
    if (a->incarnation <= x->incarnation && !(moved && x->state == ZC_SWIM_LEFT)) {
        /* Others take it to be alive and we do not: as after a partition, when it may never have
           heard that it was declared dead here, and what it says of itself would be old news until
           it is forgotten. Let it hear of it, so that it can refute. */
        if (x->state == ZC_SWIM_DEAD && a->incarnation == x->incarnation && !moved)
            claim_make(s, m, ZC_SWIM_DEAD, x->incarnation, NULL);
        else if (s->merging && x->state == ZC_SWIM_ALIVE && a->incarnation == x->incarnation)
            rumour_known(s, m);
        return;
    }
    if (clamp(s, a->incarnation >= INCARNATION_MAX))
        return;
    /* The answer to the highest accusation that counts is one above it. Beyond that, what is in
       between may have passed us by: the node itself knows. */
    bool far = a->incarnation > 0 && is_far(a->incarnation - 1, x->incarnation);
    struct node *n = node_from_wire(s, a);
    if (!n) {
        s->stats.bad++;
        return;
    }
    if (x->state == ZC_SWIM_PENDING) { /* newer; the question stays the same */
        node_unref(x->node);
        x->node = n;
        x->incarnation = a->incarnation;
    } else if (!gone && !far) {
        state_set_alive(s, m, n, a->incarnation);
    } else {
        claim_make(s, m, ZC_SWIM_ALIVE, a->incarnation, n);
    }
}

void state_end_suspicion(struct zc_swim *s, uint32_t m)
{
    struct suspicion *p = zc_steal_ptr(&s->members[m].suspicion);
    if (!p)
        return;
    timer_stop(s, &p->timer);
    node_unref(p->accuser);
    free(p);
}

void state_set_alive(struct zc_swim *s, uint32_t m, struct node *n, uint32_t incarnation)
{
    struct member *x = &s->members[m];
    struct node *old = x->node;
    enum zc_swim_state was = x->state;
    bool same = n->pub.meta_len == old->pub.meta_len &&
                (n->pub.meta_len == 0 || memcmp(n->pub.meta, old->pub.meta, n->pub.meta_len) == 0);
    state_end_suspicion(s, m);
    claim_drop(s, m);
    x->node = n;
    x->incarnation = incarnation;
    member_set_state(s, m, ZC_SWIM_ALIVE);
    if (was != ZC_SWIM_PENDING || x->tell != TELL_NOT)
        rumour_add(s, m, was == ZC_SWIM_PENDING && x->tell == TELL_LATE);
    if (was != ZC_SWIM_ALIVE && was != ZC_SWIM_SUSPECT) {
        swim_event(s, ZC_SWIM_JOINED, m);
        stream_note_change(s);
    } else if (!same) {
        swim_event(s, ZC_SWIM_UPDATED, m);
    } else if (was == ZC_SWIM_SUSPECT) {
        swim_event(s, ZC_SWIM_CLEARED, m);
    }
    node_unref(old);
}

/* ---- suspect ---- */

/* The refutation may have been lost on the way here: one of the many members' views would be wrong
   now and then. So the member has the last word; and again, if it answers but does not refute. */
static void suspicion_over(struct zc_swim *s, struct timer *t)
{
    struct suspicion *p = zc_container_of(t, struct suspicion, timer);
    timer_set(s, t, s->now + p->least);
    /* Behind full queues, gossip advances once per round trip instead of once per interval. The
     * measured time is doubled, because the queues may have grown since. */
    double slowdown = 2 * (double)probe_round_trip(s, p->member) / (double)PROBE_INTERVAL;
    if ((double)(s->now - p->start) < slowdown * (double)p->least)
        return;
    claim_make(s, p->member, ZC_SWIM_DEAD, s->members[p->member].incarnation, NULL);
}

/* The member of that name, with a reference; this node for a stranger's. */
static struct node *accuser_of(struct zc_swim *s, struct zc_bytes from)
{
    uint32_t m = member_find(s, from);
    return node_ref(m == NONE ? swim_self(s) : s->members[m].node);
}

static void suspicion_begin(struct zc_swim *s, uint32_t m, uint32_t incarnation,
                            struct zc_bytes from)
{
    struct suspicion *p = s->members[m].suspicion = malloc(sizeof(*p));
    double scale = ZC_MAX(1.0, log10((double)s->n_known));
    if (!p)
        return;
    *p = (struct suspicion){.timer.fire = suspicion_over,
                            .accuser = accuser_of(s, from),
                            .start = s->now,
                            .least = (int64_t)(SUSPICION_MULT * scale * (double)PROBE_INTERVAL),
                            .member = m,
                            .confirmed = s->n_known < 3};
    s->members[m].incarnation = incarnation;
    member_set_state(s, m, ZC_SWIM_SUSPECT);
    timer_set(s, &p->timer, s->now + p->least * (p->confirmed ? 1 : SUSPICION_ALONE));
    rumour_add(s, m, false);
    swim_event(s, ZC_SWIM_SUSPECTED, m);
}

/* Lifeguard: a suspicion that a second member confirms ends sooner. */
static void suspicion_confirm(struct zc_swim *s, struct suspicion *p, struct zc_bytes from)
{
    if (p->confirmed || name_is(p->accuser, from))
        return;
    p->confirmed = true;
    node_unref(p->accuser);
    p->accuser = accuser_of(s, from);
    timer_set(s, &p->timer, p->start + p->least);
    rumour_add(s, p->member, false);
}

/* Whether an accusation is news at all; answers it when it is about this node. */
static bool accusation_counts(struct zc_swim *s, uint32_t m, uint32_t incarnation)
{
    if (m == NONE)
        return false;
    const struct member *x = &s->members[m];
    if (incarnation < x->incarnation) {
        /* Who says that of this node has missed what it said since. */
        if (m == s->self && !s->leaving && !x->rumour)
            rumour_add(s, m, false);
        return false;
    }
    if (m == s->self) {
        if (!s->leaving)
            state_refute(s, incarnation);
        return false;
    }
    return !clamp(s, incarnation >= INCARNATION_MAX || is_far(incarnation, x->incarnation));
}

void state_suspect(struct zc_swim *s, uint32_t m, uint32_t incarnation, struct zc_bytes from)
{
    if (!accusation_counts(s, m, incarnation))
        return;
    if (s->members[m].suspicion)
        suspicion_confirm(s, s->members[m].suspicion, from);
    else if (s->members[m].state == ZC_SWIM_ALIVE)
        suspicion_begin(s, m, incarnation, from);
}

/* ---- dead, left ---- */

void state_set_gone(struct zc_swim *s, uint32_t m, uint32_t incarnation, bool left)
{
    struct member *x = &s->members[m];
    state_end_suspicion(s, m);
    claim_drop(s, m);
    x->incarnation = incarnation;
    member_set_state(s, m, left ? ZC_SWIM_LEFT : ZC_SWIM_DEAD);
    rumour_add(s, m, false);
    if (m == s->self)
        return;
    swim_event(s, ZC_SWIM_GONE, m);
    stream_note_change(s);
    if (s->n_alive + s->n_suspect <= 1)
        stream_alone(s);
}

void state_dead(struct zc_swim *s, uint32_t m, uint32_t incarnation, bool left)
{
    if (!accusation_counts(s, m, incarnation))
        return;
    const struct member *x = &s->members[m];
    if (x->state == ZC_SWIM_PENDING)
        member_drop(s, m);
    else if (x->state == ZC_SWIM_SUSPECT && !left)
        state_set_gone(s, m, incarnation, false);
    else if (member_is_there(x))
        claim_make(s, m, left ? ZC_SWIM_LEFT : ZC_SWIM_DEAD, incarnation, NULL);
}
