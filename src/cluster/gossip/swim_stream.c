/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streams: the exchange of all state (push/pull), which is how a node joins and how what gossip
 * missed is repaired; and the ping over TCP.
 *
 * A join is an exchange with three seeds: with one, the few messages that it gossips in its first
 * moments, when it knows next to nobody, may reach too few. An exchange soon after a join repairs
 * what those moments lost. When many come or go at once, as when a cluster starts or its parts meet
 * again, gossip tells it fast, but leaves out some by chance: once they are through, exchanges
 * repair that, with one random member after the other: two, and then as long as the last one had
 * something to repair, EXTRA_QUIET at most. Until they are through there are few, with pauses that
 * grow. Seeds that are no members are tried again for ever, a single one at a time: that is what
 * brings the parts of a split cluster together again, since the dead are forgotten after a while.
 *
 * All state is N entries, and memberlist stretches the interval with log N only: with 1,000 nodes
 * it would be most of the traffic. Here an exchange has to keep within a rate, so that what a node
 * sends does not grow with N. Gossip alone reaches all but e^-T of the nodes, so that this costs
 * nothing but time to repair what was lost to more than chance, and for that there are the
 * exchanges after changes.
 */
#include "cluster/gossip/swim_priv.h"

#include <errno.h>
#include <math.h>
#include <string.h>

#define JOINS 3
#define STREAM_TIMEOUT (10 * ZC_NS_PER_S)
#define SYNC_RATE 512 /* bytes a second that exchanges of all state may cost a node */
#define ALONE_RETRY (2 * ZC_NS_PER_S)
#define SEED_TRIES 8
#define EXTRA_GAP (2 * ZC_NS_PER_S)
#define EXTRA_GAP_MAX (32 * ZC_NS_PER_S)
#define EXTRA_QUIET 6
#define BULK 16              /* entries of an exchange: so many names are no news */
#define SYNC_SCALE_FROM 32.0 /* members; memberlist's pushPullScaleThreshold */

/* ---- what is sent ---- */

static int write_state(struct zc_swim *s, bool join, struct zc_buf *b)
{
    zc_wire_write(
        b, &(struct zc_wire_msg){.type = ZC_WIRE_PUSH_PULL, .entries = s->n_known, .join = join});
    for (const struct member *x = s->members; x < s->members + s->slots; x++) {
        if (!x->node || x->state == ZC_SWIM_PENDING)
            continue;
        struct zc_wire_msg entry = node_state(s, x->node, x->state, x->incarnation);
        entry.type = ZC_WIRE_ENTRY;
        zc_wire_write(b, &entry);
    }
    s->state_size = b->len;
    return b->failed ? -ENOMEM : 0;
}

static struct stream *stream_find(struct zc_swim *s, uint32_t id)
{
    for (size_t i = 0; i < STREAMS_MAX; i++)
        if (s->streams[i].kind != STREAM_FREE && s->streams[i].id == id)
            return &s->streams[i];
    return NULL;
}

static struct stream *stream_take(struct zc_swim *s, enum stream_kind kind)
{
    for (size_t i = 0; i < STREAMS_MAX; i++)
        if (s->streams[i].kind == STREAM_FREE) {
            s->streams[i] = (struct stream){.id = ++s->stream_id, .kind = (uint8_t)kind};
            return &s->streams[i];
        }
    return NULL;
}

static unsigned streams_of(const struct zc_swim *s, enum stream_kind kind)
{
    unsigned n = 0;
    for (size_t i = 0; i < STREAMS_MAX; i++)
        n += s->streams[i].kind == kind;
    return n;
}

static bool exchange(struct zc_swim *s, const struct zc_swim_addr *to, enum stream_kind kind)
{
    struct stream *st = stream_take(s, kind);
    if (!st)
        return false;
    zc_autobuf struct zc_buf b = {.max = ZC_WIRE_STREAM_MAX};
    if (write_state(s, kind == STREAM_JOIN, &b) < 0) {
        st->kind = STREAM_FREE;
        return false;
    }
    s->stats.streams_out++;
    s->ops.stream(s->arg, st->id, to, (const uint8_t *)b.p, b.len, s->now + STREAM_TIMEOUT);
    return true;
}

int64_t stream_sync_interval(const struct zc_swim *s)
{
    double n = s->n_known, scale = 1;
    if (n > SYNC_SCALE_FROM)
        scale = ceil(log2(n) - log2(SYNC_SCALE_FROM)) + 1;
    /* In each interval a node asks once and is asked once, on average. */
    double floor = 2.0 * (double)s->state_size / SYNC_RATE * (double)ZC_NS_PER_S;
    return (int64_t)ZC_MAX(scale * (double)SYNC_INTERVAL, floor);
}

void stream_sync(struct zc_swim *s)
{
    uint32_t m;
    if (s->leaving || member_pick(s, 1u << ZC_SWIM_ALIVE, NONE, &m, 1) == 0)
        return;
    exchange(s, &s->members[m].node->pub.addr, STREAM_SYNC);
}

/* That many changes since the last look are many. */
static bool is_churn(const struct zc_swim *s)
{
    return s->changes >= ZC_MAX(4u, s->n_known / 16);
}

static void set_extra(struct zc_swim *s, int64_t gap)
{
    s->changes = s->repaired = 0;
    s->next_extra = s->now + gap + (int64_t)(swim_random(s) % ((uint64_t)gap / 2 + 1));
}

void stream_note_change(struct zc_swim *s)
{
    s->changes++;
    if (s->next_extra != NEVER || !is_churn(s))
        return;
    s->extra_done = 0;
    s->extra_gap = 2 * EXTRA_GAP;
    s->extra_from = s->now + s->extra_gap;
    set_extra(s, EXTRA_GAP);
}

void stream_extra_in(struct zc_swim *s, int64_t gap)
{
    s->extra_done = 1;
    s->extra_due = true;
    set_extra(s, gap);
}

/* Many still come and go: what is exchanged now repairs what was missed before, not what is missed
   after. */
static void extra_in_churn(struct zc_swim *s, bool due)
{
    s->extra_done = 0;
    if (due || s->now >= s->extra_from) {
        stream_sync(s);
        s->extra_gap = ZC_MIN(2 * ZC_MAX(s->extra_gap, EXTRA_GAP), EXTRA_GAP_MAX);
        s->extra_from = s->now + s->extra_gap;
    }
    set_extra(s, EXTRA_GAP);
}

void stream_extra(struct zc_swim *s)
{
    bool due = s->extra_due;
    s->next_extra = NEVER;
    s->extra_due = false;
    if (is_churn(s)) {
        extra_in_churn(s, due);
        return;
    }
    s->extra_gap = 0;
    /* One that found nothing may have met somebody who missed the same. */
    if (s->extra_done >= 2 && s->repaired == 0)
        return;
    stream_sync(s);
    if (++s->extra_done < EXTRA_QUIET)
        set_extra(s, EXTRA_GAP << (s->extra_done > 2 ? s->extra_done - 2 : 0));
}

void stream_ping(struct zc_swim *s)
{
    const struct node *to = s->members[s->probe.member].node;
    struct stream *st = stream_take(s, STREAM_PING);
    if (!st)
        return;
    zc_autobuf struct zc_buf b = {0};
    struct zc_wire_msg ping = node_ping(s, to, s->probe.seq);
    zc_wire_write(&b, &ping);
    s->stats.streams_out++;
    s->ops.stream(s->arg, st->id, &to->pub.addr, (const uint8_t *)b.p, b.len, s->probe.end);
}

/* ---- joining ---- */

static bool is_self(const struct zc_swim *s, const struct zc_swim_addr *a)
{
    return zc_swim_addr_eq(a, &swim_self(s)->pub.addr);
}

static bool is_alone(const struct zc_swim *s)
{
    return s->n_alive + s->n_suspect <= 1;
}

static bool is_there(const struct member *x, const struct zc_swim_addr *a)
{
    return member_is_there(x) && zc_swim_addr_eq(a, &x->node->pub.addr);
}

static bool is_member(const struct zc_swim *s, struct seed *d)
{
    if (d->slot < s->slots && is_there(&s->members[d->slot], &d->addr))
        return true;
    for (d->slot = 0; d->slot < s->slots; d->slot++)
        if (is_there(&s->members[d->slot], &d->addr))
            return true;
    return false;
}

static void set_rejoin(struct zc_swim *s)
{
    int64_t t = is_alone(s) ? ZC_MIN(REJOIN_INTERVAL, ALONE_RETRY) : REJOIN_INTERVAL;
    s->next_rejoin = s->now + t / 2 + (int64_t)(swim_random(s) % (uint64_t)t);
}

void stream_alone(struct zc_swim *s)
{
    if (s->seeds_n > 0 && !s->leaving)
        set_rejoin(s);
}

/* Opens exchanges with seeds that were not tried in this round. */
static void join_more(struct zc_swim *s)
{
    while (!s->leaving && streams_of(s, STREAM_JOIN) < s->joins_wanted &&
           s->seeds_tried < s->seeds_n) {
        const struct zc_swim_addr *to = &s->seeds[s->seeds_tried++].addr;
        if (!is_self(s, to) && !exchange(s, to, STREAM_JOIN))
            break;
    }
}

static void shuffle_seeds(struct zc_swim *s)
{
    for (size_t i = s->seeds_n; i > 1; i--) {
        size_t j = swim_random_below(s, (uint32_t)i);
        struct seed t = s->seeds[i - 1];
        s->seeds[i - 1] = s->seeds[j];
        s->seeds[j] = t;
    }
    s->seeds_tried = 0;
    s->joins_wanted = JOINS;
}

void zc_swim_join(struct zc_swim *s, int64_t now, const struct zc_swim_addr *seeds, size_t n)
{
    swim_advance(s, now);
    n = ZC_MIN(n, (size_t)ZC_SWIM_SEEDS_MAX);
    struct seed *copy = n ? malloc(n * sizeof(*copy)) : NULL;
    if (n && !copy)
        return;
    for (size_t i = 0; i < n; i++)
        copy[i] = (struct seed){.addr = seeds[i], .slot = NONE};
    free(s->seeds);
    s->seeds = copy;
    s->seeds_n = n;
    shuffle_seeds(s);
    if (n == 0) {
        s->next_rejoin = NEVER;
        return;
    }
    if (is_alone(s))
        join_more(s);
    if (s->next_rejoin == NEVER) /* else lists that change often would put it off for ever */
        set_rejoin(s);
}

void zc_swim_contact(struct zc_swim *s, int64_t now, const struct zc_swim_addr *to)
{
    swim_advance(s, now);
    if (!is_self(s, to))
        exchange(s, to, STREAM_SYNC);
}

void stream_rejoin(struct zc_swim *s)
{
    if (s->leaving || s->seeds_n == 0) {
        s->next_rejoin = NEVER;
        return;
    }
    if (is_alone(s)) {
        s->connected = false;
        shuffle_seeds(s);
        join_more(s);
    } else {
        size_t first = swim_random_below(s, (uint32_t)s->seeds_n);
        for (size_t i = 0; i < ZC_MIN(s->seeds_n, (size_t)SEED_TRIES); i++) {
            struct seed *d = &s->seeds[(first + i) % s->seeds_n];
            if (is_self(s, &d->addr) || is_member(s, d))
                continue;
            exchange(s, &d->addr, STREAM_JOIN);
            break;
        }
    }
    set_rejoin(s);
}

/* ---- what comes ---- */

/* Reads the head of a message. Of a push/pull all entries must be there before any of them counts;
   *in is left at the first one. */
static bool read_whole(struct zc_bytes *in, struct zc_wire_msg *head)
{
    struct zc_wire_msg entry;
    int r = zc_wire_read(in, head);
    struct zc_bytes rest = *in;
    for (uint32_t i = 0; r == 0 && i < head->entries; i++)
        r = zc_wire_read_entry(&rest, &entry);
    return r == 0;
}

static void merge_entry(struct zc_swim *s, const struct zc_wire_msg *e)
{
    switch (e->state) {
    case ZC_SWIM_ALIVE:
        state_alive(s, e);
        break;
    case ZC_SWIM_LEFT:
        state_dead(s, member_find(s, e->node), e->incarnation, true);
        break;
    case ZC_SWIM_SUSPECT:
    case ZC_SWIM_DEAD: /* never dead at second hand: the node gets its time to refute */
        state_suspect(s, member_find(s, e->node), e->incarnation, node_name(swim_self(s)));
        break;
    default:
        s->stats.bad++;
        break;
    }
}

static void merge_state(struct zc_swim *s, struct zc_bytes in, uint32_t entries, enum tell tell)
{
    uint32_t claims = s->n_claims;
    s->tell = tell;
    s->merging = true;
    for (struct zc_wire_msg e; entries > 0 && zc_wire_read_entry(&in, &e) == 0; entries--)
        merge_entry(s, &e);
    s->tell = TELL;
    s->merging = false;
    s->repaired += s->n_claims - ZC_MIN(s->n_claims, claims);
}

static void note_connected(struct zc_swim *s)
{
    if (s->connected)
        return;
    s->connected = true;
    swim_event(s, ZC_SWIM_CONNECTED, NONE);
    stream_extra_in(s, EXTRA_GAP);
}

void zc_swim_stream_reply(struct zc_swim *s, int64_t now, uint32_t id, const uint8_t *p, size_t n)
{
    swim_advance(s, now);
    struct stream *st = stream_find(s, id);
    if (!st)
        return;
    enum stream_kind kind = st->kind;
    struct zc_bytes in = {p, n};
    struct zc_wire_msg m;
    st->kind = STREAM_FREE;
    if (!read_whole(&in, &m) || m.type != (kind == STREAM_PING ? ZC_WIRE_ACK : ZC_WIRE_PUSH_PULL)) {
        s->stats.bad++;
        if (kind == STREAM_JOIN)
            join_more(s);
    } else if (kind == STREAM_PING) {
        probe_ack(s, m.seq, true);
    } else {
        s->joins_wanted -= kind == STREAM_JOIN && s->joins_wanted > 0;
        note_connected(s);
        merge_state(s, in, m.entries,
                    m.entries <= BULK ? TELL
                    : is_alone(s)     ? TELL_NOT
                                      : TELL_LATE);
    }
}

void zc_swim_stream_failed(struct zc_swim *s, int64_t now, uint32_t id)
{
    swim_advance(s, now);
    struct stream *st = stream_find(s, id);
    if (!st)
        return;
    bool join = st->kind == STREAM_JOIN;
    st->kind = STREAM_FREE;
    if (join)
        join_more(s);
}

int zc_swim_serve(struct zc_swim *s, int64_t now, const uint8_t *p, size_t n, struct zc_buf *reply)
{
    struct zc_bytes in = {p, n};
    struct zc_wire_msg m;
    swim_advance(s, now);
    if (!read_whole(&in, &m) || (m.type != ZC_WIRE_PING && m.type != ZC_WIRE_PUSH_PULL)) {
        s->stats.bad++;
        return -EBADMSG;
    }
    if (m.type == ZC_WIRE_PING) {
        bool meant = m.node.len == 0 || name_is(swim_self(s), m.node);
        return meant
                   ? zc_wire_write(reply, &(struct zc_wire_msg){.type = ZC_WIRE_ACK, .seq = m.seq})
                   : 0;
    }
    int r = write_state(s, m.join, reply); /* what this node knew before */
    if (r == 0)
        merge_state(s, in, m.entries, m.entries > BULK ? TELL_LATE : TELL);
    return r;
}
