/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The membership core, step by step: one core, a clock that the test turns, and members that are
 * only names, which answer pings when the test lets them.
 */
#include "unit.h"

#include "cluster/gossip/swim_priv.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#define MS ZC_NS_PER_MS
#define S ZC_NS_PER_S
#define PEERS 8
#define JUMP (1u << 20)

static const uint8_t vsn[] = {1, 5, 2, 0, 0, 0};

struct bench {
    struct zc_swim *core;
    struct zc_swim_config config;
    int64_t now;
    uint64_t seed;
    bool answers[PEERS];   /* to pings, at once */
    bool nacks;            /* those asked to ping for us say that they got no answer */
    bool refutes[PEERS];   /* says that it lives, one above what it hears */
    unsigned pings[PEERS]; /* that it got */
    int64_t last_ping[PEERS];
    unsigned said[256];        /* messages sent, by type */
    uint32_t said_incarnation; /* in the last alive about itself */
    unsigned said_others;      /* alive about others */
    unsigned events[16];       /* by kind */
    int64_t gone_at;
    struct zc_buf later; /* answers: length, peer, packet; given after the step */
    unsigned streams, open[64];
    unsigned streams_to[PEERS]; /* opened in all */
};

static struct zc_swim_addr addr_of(unsigned i)
{
    return (struct zc_swim_addr){.ip = {10, 0, 0, (uint8_t)(i + 1)}, .len = 4, .port = 7946};
}

/* Names as zcache's nodes have them. */
static const char *name_of(unsigned i)
{
    static const char *const names[PEERS] = {
        "n0-000000000000", "n1-000000000001", "n2-000000000002", "n3-000000000003",
        "n4-000000000004", "n5-000000000005", "n6-000000000006", "n7-000000000007",
    };
    return names[i];
}

static struct zc_bytes text(const char *s)
{
    return (struct zc_bytes){(const uint8_t *)s, strlen(s)};
}

static const char *self_name(const struct bench *b)
{
    struct zc_swim_view v;
    zc_swim_self(b->core, &v);
    return v.node->name;
}

static uint32_t self_incarnation(const struct bench *b)
{
    struct zc_swim_view v;
    zc_swim_self(b->core, &v);
    return v.incarnation;
}

/* ---- what the core does ---- */

static uint64_t op_random(void *arg)
{
    struct bench *b = arg;
    uint64_t z = b->seed += 0x9e3779b97f4a7c15u;
    z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9u;
    return (z ^ z >> 27) * 0x94d049bb133111ebu;
}

static void put_later(struct bench *b, unsigned peer, const struct zc_buf *p)
{
    uint16_t head[2] = {(uint16_t)p->len, (uint16_t)peer};
    zc_buf_add(&b->later, head, sizeof(head));
    zc_buf_add(&b->later, p->p, p->len);
}

static void heard(struct bench *b, unsigned peer, const uint8_t *p, size_t n)
{
    zc_autobuf struct zc_buf out = {.max = 4096};
    struct zc_wire_msg m = {0};
    if (p[0] != ZC_WIRE_COMPOUND)
        assert_int_equal(zc_wire_read(&(struct zc_bytes){p, n}, &m), 0);
    b->said[p[0]]++;
    switch (p[0]) {
    case ZC_WIRE_COMPOUND: {
        size_t at = 0;
        struct zc_bytes part;
        while (zc_wire_next_part(p + 1, n - 1, &at, &part))
            heard(b, peer, part.p, part.len);
        break;
    }
    case ZC_WIRE_PING:
        b->pings[peer]++;
        b->last_ping[peer] = b->now;
        if (b->answers[peer]) {
            zc_wire_write(&out, &(struct zc_wire_msg){.type = ZC_WIRE_ACK, .seq = m.seq});
            put_later(b, peer, &out);
        }
        break;
    case ZC_WIRE_INDIRECT:
        if (b->nacks) {
            zc_wire_write(&out, &(struct zc_wire_msg){.type = ZC_WIRE_NACK, .seq = m.seq});
            put_later(b, peer, &out);
        }
        break;
    case ZC_WIRE_DEAD:
    case ZC_WIRE_SUSPECT:
        if (b->refutes[peer] && m.node.len == strlen(name_of(peer)) &&
            memcmp(m.node.p, name_of(peer), m.node.len) == 0) {
            struct zc_swim_addr a = addr_of(peer);
            zc_wire_write(&out, &(struct zc_wire_msg){.type = ZC_WIRE_ALIVE,
                                                      .node = m.node,
                                                      .addr = {a.ip, 4},
                                                      .port = a.port,
                                                      .meta = text("zc\x01"),
                                                      .vsn = {vsn, sizeof(vsn)},
                                                      .incarnation = m.incarnation + 1});
            put_later(b, peer, &out);
        }
        break;
    case ZC_WIRE_ALIVE:
        if (m.node.len == strlen(self_name(b)) && memcmp(m.node.p, self_name(b), m.node.len) == 0)
            b->said_incarnation = m.incarnation;
        else
            b->said_others++;
        break;
    default:
        break;
    }
}

static void op_packet(void *arg, const struct zc_swim_addr *to, const uint8_t *p, size_t n)
{
    assert_true(n <= ZC_WIRE_PACKET_MAX);
    assert_in_range(to->ip[3], 1, PEERS);
    heard(arg, to->ip[3] - 1u, p, n);
}

static void op_stream(void *arg, uint32_t id, const struct zc_swim_addr *to, const uint8_t *p,
                      size_t n, int64_t deadline)
{
    struct bench *b = arg;
    (void)p;
    (void)n;
    assert_true(deadline > b->now);
    b->streams_to[to->ip[3] - 1]++;
    assert_true(b->streams < ZC_ARRAY_SIZE(b->open));
    b->open[b->streams++] = id;
}

static void op_event(void *arg, const struct zc_swim_event *e)
{
    struct bench *b = arg;
    b->events[e->kind]++;
    if (e->kind == ZC_SWIM_GONE)
        b->gone_at = b->now;
}

/* ---- turning the clock ---- */

static void give(struct bench *b, unsigned from, const void *p, size_t n)
{
    struct zc_swim_addr a = addr_of(from);
    zc_swim_packet(b->core, b->now, &a, p, n);
}

/* What was answered arrives; streams lead nowhere. */
static void settle(struct bench *b)
{
    while (b->later.len > 0 || b->streams > 0) {
        zc_autobuf struct zc_buf now = b->later;
        b->later = (struct zc_buf){.max = ZC_MIB};
        unsigned ids[64], n = b->streams;
        memcpy(ids, b->open, sizeof(ids));
        b->streams = 0;
        for (size_t at = 0; at < now.len;) {
            uint16_t head[2];
            memcpy(head, now.p + at, sizeof(head));
            give(b, head[1], now.p + at + sizeof(head), head[0]);
            at += sizeof(head) + head[0];
        }
        for (unsigned i = 0; i < n; i++)
            zc_swim_stream_failed(b->core, b->now, ids[i]);
    }
}

static void pass(struct bench *b, int64_t ns)
{
    int64_t end = b->now + ns;
    settle(b);
    for (int64_t at; (at = zc_swim_next(b->core)) <= end;) {
        b->now = ZC_MAX(b->now, at);
        zc_swim_tick(b->core, b->now);
        settle(b);
    }
    b->now = end;
}

static void bench_new(struct bench *b)
{
    static const struct zc_swim_ops ops = {op_random, op_packet, op_stream, op_event};
    memset(b, 0, sizeof(*b));
    b->later.max = ZC_MIB;
    b->now = 1000 * S;
    b->seed = 7;
    b->config.name = "me";
    b->config.addr = addr_of(0);
    b->config.meta = (const uint8_t *)"zc\x01";
    b->config.meta_len = 3;
    b->core = zc_swim_new(&b->config, &ops, b, b->now);
    assert_non_null(b->core);
}

static void bench_free(struct bench *b)
{
    zc_swim_free(b->core);
    zc_buf_free(&b->later);
}

/* ---- what members say ---- */

static void say_alive_as(struct bench *b, const char *name, unsigned at, uint32_t incarnation,
                         const char *meta)
{
    zc_autobuf struct zc_buf p = {.max = 4096};
    struct zc_swim_addr a = addr_of(at);
    zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_ALIVE,
                                            .node = text(name),
                                            .addr = {a.ip, 4},
                                            .port = a.port,
                                            .meta = text(meta),
                                            .vsn = {vsn, sizeof(vsn)},
                                            .incarnation = incarnation});
    give(b, 7, p.p, p.len);
    settle(b);
}

static void say_alive(struct bench *b, unsigned who, uint32_t incarnation)
{
    say_alive_as(b, name_of(who), who, incarnation, "zc\x01");
}

static void say(struct bench *b, bool dead, const char *who, uint32_t incarnation, const char *from)
{
    zc_autobuf struct zc_buf p = {.max = 4096};
    zc_wire_write(&p, &(struct zc_wire_msg){.type = dead ? ZC_WIRE_DEAD : ZC_WIRE_SUSPECT,
                                            .node = text(who),
                                            .from = text(from),
                                            .incarnation = incarnation});
    give(b, 7, p.p, p.len);
    settle(b);
}

static int state_of(const struct bench *b, unsigned who)
{
    struct zc_swim_view v;
    return zc_swim_find(b->core, name_of(who), &v) ? (int)v.state : -1;
}

static uint32_t incarnation_of(const struct bench *b, unsigned who)
{
    struct zc_swim_view v;
    return zc_swim_find(b->core, name_of(who), &v) ? v.incarnation : 0;
}

/* Members 1 to n are there and answer. */
static void meet(struct bench *b, unsigned n)
{
    for (unsigned i = 1; i <= n; i++) {
        b->answers[i] = true;
        say_alive(b, i, 1);
        assert_int_equal(state_of(b, i), ZC_SWIM_ALIVE);
    }
    pass(b, 10 * S);
    memset(b->events, 0, sizeof(b->events));
    memset(b->pings, 0, sizeof(b->pings));
    memset(b->said, 0, sizeof(b->said));
}

/* ---- the tests ---- */

/* A name counts when its node has answered; until then nobody sees it. */
static void test_newcomers(void **state)
{
    (void)state;
    struct bench b;
    bench_new(&b);
    say_alive(&b, 1, 1);
    assert_int_equal(state_of(&b, 1), -1);
    pass(&b, 5 * S);
    assert_int_equal(b.pings[1], 4);
    struct zc_swim_stats st;
    zc_swim_stats(b.core, &st);
    assert_int_equal(st.pending, 0);
    assert_int_equal(b.events[ZC_SWIM_JOINED], 0);

    b.answers[1] = true;
    say_alive(&b, 1, 1);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(b.events[ZC_SWIM_JOINED], 1);

    b.answers[2] = true;
    say_alive(&b, 2, 0);
    say_alive(&b, 2, 1u << 31);
    say_alive(&b, 2, UINT32_MAX);
    assert_int_equal(state_of(&b, 2), -1);
    assert_int_equal(b.pings[2], 0);
    say_alive(&b, 2, (1u << 31) - 1); /* it will take another name when it hears of that */
    assert_int_equal(state_of(&b, 2), ZC_SWIM_ALIVE);
    bench_free(&b);
}

/* An ack of another question, or of another time, is none. */
static void test_acks_fit(void **state)
{
    (void)state;
    struct bench b;
    zc_autobuf struct zc_buf p = {.max = 4096};
    bench_new(&b);
    say_alive(&b, 1, 1);
    for (uint32_t seq = 0; seq < 1000; seq++) {
        zc_buf_reset(&p);
        zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_ACK, .seq = seq});
        give(&b, 1, p.p, p.len);
    }
    assert_int_equal(state_of(&b, 1), -1);
    bench_free(&b);
}

static void test_incarnations(void **state)
{
    (void)state;
    struct bench b;
    struct zc_swim_stats st;
    bench_new(&b);
    meet(&b, 3);
    say_alive_as(&b, name_of(1), 1, 1, "zc\x01other");
    assert_int_equal(b.events[ZC_SWIM_UPDATED], 0);
    say_alive_as(&b, name_of(1), 1, 5, "zc\x01other");
    assert_int_equal(b.events[ZC_SWIM_UPDATED], 1);
    assert_int_equal(incarnation_of(&b, 1), 5);
    say_alive_as(&b, name_of(1), 1, 4, "zc\x01old");
    say(&b, false, name_of(1), 4, name_of(2));
    say(&b, true, name_of(1), 4, name_of(2));
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(b.events[ZC_SWIM_UPDATED], 1);
    assert_int_equal(b.pings[1], 0); /* none of that was worth a question */

    /* The highest accusation that counts can be refuted; nothing above it counts. */
    say(&b, false, name_of(1), 5 + JUMP + 1, name_of(2));
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    say(&b, false, name_of(1), 5 + JUMP, name_of(2));
    assert_int_equal(state_of(&b, 1), ZC_SWIM_SUSPECT);
    say_alive(&b, 1, 5 + JUMP + 1);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(incarnation_of(&b, 1), 5 + JUMP + 1);
    assert_int_equal(b.pings[1], 0);
    /* What was missed in between is asked for. */
    say_alive(&b, 1, 5 + 4 * JUMP);
    assert_int_equal(b.pings[1], 1);
    assert_int_equal(incarnation_of(&b, 1), 5 + 4 * JUMP);
    b.answers[1] = false;
    say_alive(&b, 1, 5 + 8 * JUMP);
    assert_int_equal(b.pings[1], 2);
    assert_int_equal(incarnation_of(&b, 1), 5 + 4 * JUMP);
    zc_swim_stats(b.core, &st);
    uint64_t clamped = st.clamped;
    say_alive(&b, 2, 1u << 31);
    say(&b, true, name_of(2), UINT32_MAX, name_of(3));
    zc_swim_stats(b.core, &st);
    assert_int_equal(st.clamped, clamped + 2);
    assert_int_equal(incarnation_of(&b, 2), 1);
    bench_free(&b);
}

/* Who has a name keeps it while it lives. */
static void test_name_conflict(void **state)
{
    (void)state;
    struct bench b;
    struct zc_swim_view v;
    bench_new(&b);
    meet(&b, 2);
    say_alive_as(&b, name_of(1), 5, 9, "zc\x01");
    assert_int_equal(b.events[ZC_SWIM_CONFLICT], 1);
    assert_int_equal(zc_swim_find(b.core, name_of(1), &v), 1);
    assert_int_equal(v.node->addr.ip[3], 2);
    assert_int_equal(v.incarnation, 1);
    /* Under one's own name, too: it is contradicted. */
    say_alive_as(&b, self_name(&b), 5, self_incarnation(&b), "zc\x01");
    pass(&b, S);
    assert_int_equal(self_incarnation(&b), 2);
    assert_int_equal(b.said_incarnation, 2);
    bench_free(&b);
}

static void test_refutation(void **state)
{
    (void)state;
    struct bench b;
    struct zc_swim_stats st;
    bench_new(&b);
    meet(&b, 3);
    for (unsigned i = 0; i < 4; i++) {
        uint32_t was = self_incarnation(&b);
        say(&b, i & 1, self_name(&b), was + i, i & 2 ? self_name(&b) : name_of(1));
        assert_int_equal(self_incarnation(&b), was + i + 1);
        zc_swim_stats(b.core, &st);
        assert_int_equal(st.health, i + 1); /* it may be slow, if others say so */
        assert_int_equal(st.refuted, i + 1);
    }
    pass(&b, S);
    assert_int_equal(b.said_incarnation, self_incarnation(&b));
    pass(&b, 20 * S);
    zc_swim_stats(b.core, &st);
    assert_int_equal(st.health, 0);

    /* Who accuses it with what it has refuted long ago hears of that again, and that is all. */
    uint32_t inc = self_incarnation(&b);
    unsigned said = b.said[ZC_WIRE_ALIVE];
    say(&b, false, self_name(&b), 1, name_of(2));
    assert_int_equal(self_incarnation(&b), inc);
    pass(&b, 5 * S);
    assert_true(b.said[ZC_WIRE_ALIVE] > said);

    char old[64];
    snprintf(old, sizeof(old), "%s", self_name(&b));
    say(&b, true, self_name(&b), UINT32_MAX, name_of(2));
    assert_int_equal(b.events[ZC_SWIM_RENAMED], 1);
    assert_string_not_equal(old, self_name(&b));
    assert_int_equal(self_incarnation(&b), 1);
    say(&b, true, old, 7, name_of(2)); /* that name is nobody's now */
    assert_int_equal(self_incarnation(&b), 1);
    bench_free(&b);
}

/* At the highest incarnation that others believe there is none left to say something else with. */
static void test_last_incarnation(void **state)
{
    (void)state;
    const uint32_t last = (1u << 31) - 1;
    struct bench b;
    struct zc_swim_view v;
    char old[64];
    bench_new(&b);
    meet(&b, 3);
    while (self_incarnation(&b) < last)
        say(&b, false, self_name(&b), ZC_MIN(self_incarnation(&b) + JUMP, last - 1), name_of(1));
    assert_int_equal(b.events[ZC_SWIM_RENAMED], 0);
    snprintf(old, sizeof(old), "%s", self_name(&b));
    assert_int_equal(zc_swim_set_meta(b.core, b.now, (const uint8_t *)"zc\x01new", 6), 0);
    assert_int_equal(b.events[ZC_SWIM_RENAMED], 1);
    assert_string_not_equal(old, self_name(&b));
    zc_swim_self(b.core, &v);
    assert_int_equal(v.incarnation, 1);
    assert_int_equal(v.node->meta_len, 6);
    bench_free(&b);
}

/* How long a suspicion lasts with so many confirmations, from accusers that may be the same. */
static double suspected_for(unsigned members, unsigned confirmed, bool same)
{
    struct bench b;
    bench_new(&b);
    meet(&b, members - 1);
    b.answers[1] = false;
    int64_t began = b.now;
    say(&b, false, name_of(1), 1, name_of(2));
    assert_int_equal(state_of(&b, 1), ZC_SWIM_SUSPECT);
    for (unsigned i = 0; i < confirmed; i++)
        say(&b, false, name_of(1), 1, name_of(same ? 2 : 3 + i));
    while (b.gone_at == 0 && b.now - began < 100 * S)
        pass(&b, 10 * MS);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_DEAD);
    double t = (double)(b.gone_at - began) / (double)S;
    bench_free(&b);
    return t;
}

/* Lifeguard: min = mult * max(1, log10 n) * interval, 6 times that while nobody confirms. This node
   finds it silent, too, and so is one that confirms; the last word takes three fifths of
   probe_timeout and somewhat more. */
static void test_suspicion_times(void **state)
{
    (void)state;
    double last = 0.3;
    for (unsigned c = 0; c < 3; c++) { /* mult 3: one confirmation is wanted, min 1.5 s */
        double t = suspected_for(5, c, false);
        assert_true(t >= 1.5 && t < 1.5 + (c ? last : 4 + last));
    }
    /* The same accuser again confirms nothing: only this node's own probes do. */
    double once = suspected_for(6, 0, false), thrice = suspected_for(6, 3, true);
    assert_true(fabs(once - thrice) < 0.1);
    assert_true(once > suspected_for(6, 1, false) + 0.1);
    /* So few members that nobody could confirm. */
    double t = suspected_for(2, 0, false);
    assert_true(t >= 1.5 && t < 1.5 + last);
}

/* Before it is dead it is asked; an answer is no refutation, but no death either. */
static void test_last_word(void **state)
{
    (void)state;
    struct bench b;
    bench_new(&b);
    meet(&b, 4);
    say(&b, false, name_of(1), 1, name_of(2));
    say(&b, false, name_of(1), 1, name_of(3));
    pass(&b, 30 * S);
    assert_int_equal(b.events[ZC_SWIM_GONE], 0);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_SUSPECT);
    b.refutes[1] = true;
    pass(&b, 3 * S);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(incarnation_of(&b, 1), 2);
    assert_int_equal(b.events[ZC_SWIM_GONE], 0);
    assert_int_equal(b.events[ZC_SWIM_CLEARED], 1);
    bench_free(&b);
}

/* A death or a leave that is said of a member that is not suspected is put to it. */
static void test_claims(void **state)
{
    (void)state;
    struct bench b;
    struct zc_swim_stats st;
    bench_new(&b);
    meet(&b, 4);
    b.refutes[1] = b.refutes[2] = true;
    say(&b, true, name_of(1), 1, name_of(3));
    say(&b, true, name_of(2), 1, name_of(2));
    pass(&b, 2 * S);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(state_of(&b, 2), ZC_SWIM_ALIVE);
    assert_int_equal(b.events[ZC_SWIM_GONE], 0);
    zc_swim_stats(b.core, &st);
    assert_true(st.challenges >= 2);
    /* The contradiction may come after the first answer. */
    say(&b, true, name_of(4), 1, name_of(4));
    say_alive(&b, 4, 2);
    assert_int_equal(b.events[ZC_SWIM_GONE], 0);
    /* One that leaves still answers, but contradicts nothing. */
    say(&b, true, name_of(3), 1, name_of(3));
    pass(&b, 2 * S);
    assert_int_equal(state_of(&b, 3), ZC_SWIM_LEFT);
    b.answers[4] = false;
    say(&b, true, name_of(4), 2, name_of(1));
    pass(&b, S);
    assert_int_equal(state_of(&b, 4), ZC_SWIM_DEAD);
    assert_int_equal(b.events[ZC_SWIM_GONE], 2);
    bench_free(&b);
}

/* The dead come back with a higher incarnation and an answer; they are asked before they are
   forgotten; who says that they live makes them hear that they do not. */
static void test_dead(void **state)
{
    (void)state;
    struct bench b;
    bench_new(&b);
    meet(&b, 4);
    for (unsigned i = 1; i <= 2; i++) {
        b.answers[i] = false;
        say(&b, true, name_of(i), 1, name_of(3));
    }
    pass(&b, S);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_DEAD);
    say_alive(&b, 1, 2);
    pass(&b, S);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_DEAD); /* it did not answer */
    b.answers[1] = true;
    say_alive(&b, 1, 2);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(b.events[ZC_SWIM_JOINED], 1);

    b.answers[2] = b.refutes[2] = true;
    say_alive(&b, 2, 1);
    pass(&b, S);
    assert_int_equal(state_of(&b, 2), ZC_SWIM_ALIVE);
    assert_int_equal(incarnation_of(&b, 2), 2);

    b.answers[1] = b.answers[2] = b.refutes[2] = false;
    say(&b, true, name_of(1), 2, name_of(3));
    say(&b, true, name_of(2), 2, name_of(3));
    pass(&b, 20 * S);
    b.answers[2] = b.refutes[2] = true;
    unsigned asked = b.pings[1];
    pass(&b, 30 * S);
    assert_true(b.pings[1] > asked);
    assert_int_equal(state_of(&b, 1), -1);
    assert_int_equal(state_of(&b, 2), ZC_SWIM_ALIVE);
    bench_free(&b);
}

/* Lifeguard's health: what fails here makes it give others more time, unless others say that they
   fail, too. */
static void test_health(void **state)
{
    (void)state;
    struct bench b;
    struct zc_swim_stats st;
    bench_new(&b);
    meet(&b, 5);
    b.answers[1] = false;
    b.nacks = true;
    pass(&b, 3 * S);
    zc_swim_stats(b.core, &st);
    assert_true(st.probes_failed > 0);
    assert_int_equal(st.health, 0);
    b.nacks = false;
    memset(b.answers, 0, sizeof(b.answers));
    pass(&b, 2 * S);
    zc_swim_stats(b.core, &st);
    assert_true(st.health > 1);
    pass(&b, 40 * S);
    zc_swim_stats(b.core, &st);
    assert_true(st.health <= HEALTH_WORST);
    bench_free(&b);

    /* One member alone, that is silent and refutes: a probe in each interval, then in each second,
       third, ... of them. */
    bench_new(&b);
    meet(&b, 1);
    b.answers[1] = false;
    b.refutes[1] = true;
    zc_swim_stats(b.core, &st);
    uint64_t before = st.probes;
    pass(&b, 36 * PROBE_INTERVAL);
    zc_swim_stats(b.core, &st);
    assert_in_range(st.probes - before, 6, 10); /* 1 + 2 + ... + 8 = 36 */
    assert_int_equal(st.health, HEALTH_WORST);
    bench_free(&b);
}

static void add_entry(struct zc_buf *p, unsigned who, uint32_t incarnation, enum zc_swim_state st,
                      const uint8_t v[6])
{
    struct zc_swim_addr a = addr_of(who);
    zc_wire_write(p, &(struct zc_wire_msg){.type = ZC_WIRE_ENTRY,
                                           .node = text(name_of(who)),
                                           .addr = {a.ip, 4},
                                           .port = a.port,
                                           .meta = text("zc\x01"),
                                           .vsn = {v, 6},
                                           .incarnation = incarnation,
                                           .state = (uint8_t)st});
}

/* An exchange of all state: the dead are suspected only, those that left are asked, who is not
   known is asked; what does not fit or ends early counts for nothing. */
static void test_push_pull(void **state)
{
    (void)state;
    static const uint8_t other[6] = {1, 5, 2, 3, 4, 3};
    struct bench b;
    zc_autobuf struct zc_buf p = {.max = 65536}, reply = {.max = 65536};
    bench_new(&b);
    meet(&b, 4);
    b.answers[5] = true;
    b.answers[3] = false;
    zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_PUSH_PULL, .entries = 5});
    add_entry(&p, 1, 1, ZC_SWIM_DEAD, vsn);
    add_entry(&p, 2, 1, ZC_SWIM_SUSPECT, vsn);
    add_entry(&p, 3, 1, ZC_SWIM_LEFT, vsn);
    add_entry(&p, 4, 9, ZC_SWIM_ALIVE, vsn);
    add_entry(&p, 5, 1, ZC_SWIM_ALIVE, vsn);
    for (size_t n = 0; n < p.len; n++) {
        zc_buf_reset(&reply);
        assert_int_equal(zc_swim_serve(b.core, b.now, (uint8_t *)p.p, n, &reply), -EBADMSG);
        assert_int_equal(reply.len, 0);
    }
    settle(&b);
    for (unsigned i = 1; i <= 4; i++)
        assert_int_equal(state_of(&b, i), ZC_SWIM_ALIVE);
    assert_int_equal(zc_swim_serve(b.core, b.now, (uint8_t *)p.p, p.len, &reply), 0);
    struct zc_wire_msg head;
    assert_int_equal(zc_wire_read(&(struct zc_bytes){(uint8_t *)reply.p, reply.len}, &head), 0);
    assert_int_equal(head.entries, 5); /* as it was before */
    settle(&b);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_SUSPECT);
    assert_int_equal(state_of(&b, 2), ZC_SWIM_SUSPECT);
    assert_int_equal(incarnation_of(&b, 4), 9);
    assert_int_equal(state_of(&b, 5), ZC_SWIM_ALIVE);
    pass(&b, S);
    assert_int_equal(state_of(&b, 3), ZC_SWIM_LEFT);

    /* Who speaks another version than the members stays outside. */
    zc_buf_reset(&p);
    zc_buf_reset(&reply);
    zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_PUSH_PULL, .entries = 1, .join = true});
    add_entry(&p, 6, 1, ZC_SWIM_ALIVE, other);
    b.answers[6] = true;
    assert_int_equal(zc_swim_serve(b.core, b.now, (uint8_t *)p.p, p.len, &reply), 0);
    settle(&b);
    assert_int_equal(state_of(&b, 6), -1);
    bench_free(&b);
}

/* The names that a joiner gets are no news to anybody; one that it hears of afterwards is. */
static void test_names_of_a_join(void **state)
{
    (void)state;
    struct bench b;
    zc_autobuf struct zc_buf p = {.max = 65536};
    struct zc_swim_stats st;
    struct zc_swim_addr seed = addr_of(1);
    enum { NAMES = 40 };
    bench_new(&b);
    for (unsigned i = 1; i < PEERS; i++)
        b.answers[i] = true;
    zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_PUSH_PULL, .entries = NAMES});
    for (unsigned i = 0; i < NAMES; i++) {
        char name[32];
        struct zc_swim_addr a = addr_of(1 + i % (PEERS - 1));
        snprintf(name, sizeof(name), "many-%012u", i);
        zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_ENTRY,
                                                .node = text(name),
                                                .addr = {a.ip, 4},
                                                .port = a.port,
                                                .meta = text("zc\x01"),
                                                .vsn = {vsn, sizeof(vsn)},
                                                .incarnation = 1});
    }
    zc_swim_join(b.core, b.now, &seed, 1);
    assert_int_equal(b.streams, 1);
    b.streams = 0;
    zc_swim_stream_reply(b.core, b.now, b.open[0], (uint8_t *)p.p, p.len);
    pass(&b, 10 * S);
    zc_swim_stats(b.core, &st);
    assert_int_equal(st.members, NAMES + 1);
    assert_int_equal(b.said_others, 0);
    assert_true(b.said[ZC_WIRE_ALIVE] > 0); /* that it is there itself */
    say_alive(&b, 2, 1);
    pass(&b, 10 * S);
    assert_true(b.said_others >= RETRANSMIT_MIN);
    bench_free(&b);
}

/* A member that says it speaks other versions than all others is none, and is in nobody's way. */
static void test_odd_versions(void **state)
{
    (void)state;
    static const uint8_t odd[][6] = {{1, 5, 2, 1, 1, 1}, {3, 5, 3, 0, 0, 0}, {1, 5, 2, 0, 0, 1}};
    struct bench b;
    zc_autobuf struct zc_buf p = {.max = 65536}, reply = {.max = 65536};
    bench_new(&b);
    meet(&b, 3);
    b.answers[4] = b.answers[5] = b.answers[6] = true;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(odd); i++) {
        struct zc_swim_addr a = addr_of(4);
        zc_buf_reset(&p);
        zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_ALIVE,
                                                .node = text(name_of(4)),
                                                .addr = {a.ip, 4},
                                                .port = a.port,
                                                .meta = text("zc\x01"),
                                                .vsn = {odd[i], 6},
                                                .incarnation = 1});
        give(&b, 4, p.p, p.len);
        settle(&b);
        assert_int_equal(state_of(&b, 4), -1);

        zc_buf_reset(&p);
        zc_buf_reset(&reply);
        zc_wire_write(&p,
                      &(struct zc_wire_msg){.type = ZC_WIRE_PUSH_PULL, .entries = 2, .join = true});
        add_entry(&p, 5, 1 + i, ZC_SWIM_ALIVE, vsn);
        add_entry(&p, 6, 1, ZC_SWIM_ALIVE, odd[i]);
        assert_int_equal(zc_swim_serve(b.core, b.now, (uint8_t *)p.p, p.len, &reply), 0);
        settle(&b);
        assert_int_equal(state_of(&b, 5), ZC_SWIM_ALIVE);
        assert_int_equal(state_of(&b, 6), -1);
    }
    bench_free(&b);
}

/* However often the seeds' names get other addresses, those that are no members are tried. */
static void test_seeds_that_change(void **state)
{
    (void)state;
    struct bench b;
    bench_new(&b);
    meet(&b, 3);
    for (unsigned i = 0; i < 100; i++) {
        struct zc_swim_addr seeds[] = {addr_of(4), addr_of(5 + i % 2)};
        zc_swim_join(b.core, b.now, seeds, 2);
        pass(&b, 2 * S);
    }
    assert_true(b.streams_to[4] + b.streams_to[5] + b.streams_to[6] >= 3);
    bench_free(&b);
}

/* After a sleep that no clock shows state is exchanged at once. */
static void test_sleep(void **state)
{
    (void)state;
    struct bench b;
    struct zc_swim_stats st;
    bench_new(&b);
    meet(&b, 3);
    for (int i = 0; i < 10; i++) {
        zc_swim_stats(b.core, &st);
        uint64_t before = st.streams_out;
        zc_swim_slept(b.core, b.now);
        pass(&b, 0);
        zc_swim_stats(b.core, &st);
        assert_int_equal(st.streams_out, before + 1);
        pass(&b, 20 * S);
    }
    bench_free(&b);
}

static void test_leave(void **state)
{
    (void)state;
    struct bench b;
    zc_autobuf struct zc_buf p = {.max = 4096};
    bench_new(&b);
    meet(&b, 3);
    uint32_t inc = self_incarnation(&b);
    zc_swim_leave(b.core, b.now);
    pass(&b, S);
    assert_true(b.said[ZC_WIRE_DEAD] >= 8);
    say(&b, true, self_name(&b), inc, self_name(&b));
    say(&b, false, self_name(&b), inc, name_of(1));
    assert_int_equal(self_incarnation(&b), inc); /* it contradicts nothing any more */
    unsigned acks = b.said[ZC_WIRE_ACK];
    zc_wire_write(
        &p, &(struct zc_wire_msg){.type = ZC_WIRE_PING, .node = text(self_name(&b)), .seq = 5});
    give(&b, 1, p.p, p.len);
    assert_int_equal(b.said[ZC_WIRE_ACK], acks + 1);
    pass(&b, 2 * S);
    assert_int_equal(b.events[ZC_SWIM_RETIRED], 1);
    bench_free(&b);
}

/* What was said in a former life of a node is about a name that is nobody's. */
static void test_replay(void **state)
{
    (void)state;
    struct bench b;
    bench_new(&b);
    meet(&b, 3);
    for (int i = 0; i < 3; i++) {
        say(&b, true, "n1-0123456789ab", 1, "n1-0123456789ab");
        say(&b, false, "n1-0123456789ab", 1, name_of(2));
        say_alive_as(&b, "n1-0123456789ab", 6, 1, "zc\x01"); /* where nobody answers */
        say_alive_as(&b, name_of(2), 2, 1, "zc\x01");
        pass(&b, S);
    }
    struct zc_swim_stats st;
    zc_swim_stats(b.core, &st);
    assert_int_equal(st.known, 4);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(b.events); i++) /* SILENT changes nobody */
        assert_int_equal(b.events[i], i == ZC_SWIM_SILENT ? 3 : 0);
    bench_free(&b);
}

static void test_a_full_table_refuses_newcomers(void **state)
{
    struct bench b;
    bench_new(&b);
    meet(&b, 1);
    for (unsigned i = 2; i < 20000; i++) {
        char name[32];
        snprintf(name, sizeof(name), "x-%012u", i);
        say_alive_as(&b, name, 3, 1, "zc\x01");
    }
    assert_int_equal(b.events[ZC_SWIM_FULL], 0);
    b.answers[2] = true;
    say_alive(&b, 2, 1);
    assert_int_equal(b.events[ZC_SWIM_FULL], 1);
    assert_int_equal(state_of(&b, 1), ZC_SWIM_ALIVE);
    assert_int_equal(state_of(&b, 2), -1);
    bench_free(&b);
}

static void test_relayed_pings_are_limited(void **state)
{
    struct bench b;
    zc_autobuf struct zc_buf p = {.max = 4096};
    const struct zc_swim_addr target = addr_of(2);
    bench_new(&b);
    meet(&b, 2);
    zc_wire_write(&p, &(struct zc_wire_msg){.type = ZC_WIRE_INDIRECT,
                                            .node = text(name_of(2)),
                                            .addr = {target.ip, 4},
                                            .port = target.port});
    for (int round = 0; round < 2; round++) {
        unsigned before = b.pings[2];
        for (int i = 0; i < 300; i++)
            give(&b, 1, p.p, p.len);
        assert_int_equal(b.pings[2] - before, 240);
        pass(&b, S);
    }
    bench_free(&b);
}

static void test_round_trip_estimates(void **state)
{
    static const struct {
        const char *name;
        uint32_t members[4]; /* of the recent probes, the newest first */
        int64_t ms[4];       /* their round trips; 0: no ack */
        int64_t of_first, of_other;
    } cases[] = {
        {"no acks", {1, 2, 3, 1}, {0, 0, 0, 0}, 0, 0},
        {"congestion", {1, 2, 3, 1}, {0, 2900, 2000, 3000}, 3000, 2900},
        {"one member has paused", {2, 1, 1, 3}, {1, 4000, 4500, 2}, 4000, 2},
        {"that member has answered since", {1, 2, 1, 3}, {3, 1, 4500, 2}, 3, 2},
    };
    struct bench b;
    bench_new(&b);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        for (size_t k = 0; k < 4; k++)
            b.core->timings[k] = (struct probe_timing){.member = cases[i].members[k],
                                                       .round_trip = cases[i].ms[k] * MS};
        if (probe_round_trip(b.core, 1) != cases[i].of_first * MS ||
            probe_round_trip(b.core, 5) != cases[i].of_other * MS)
            fail_msg("%s", cases[i].name);
    }
    bench_free(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_newcomers),
        cmocka_unit_test(test_acks_fit),
        cmocka_unit_test(test_incarnations),
        cmocka_unit_test(test_name_conflict),
        cmocka_unit_test(test_refutation),
        cmocka_unit_test(test_suspicion_times),
        cmocka_unit_test(test_round_trip_estimates),
        cmocka_unit_test(test_last_word),
        cmocka_unit_test(test_claims),
        cmocka_unit_test(test_dead),
        cmocka_unit_test(test_health),
        cmocka_unit_test(test_push_pull),
        cmocka_unit_test(test_leave),
        cmocka_unit_test(test_replay),
        cmocka_unit_test(test_names_of_a_join),
        cmocka_unit_test(test_last_incarnation),
        cmocka_unit_test(test_odd_versions),
        cmocka_unit_test(test_seeds_that_change),
        cmocka_unit_test(test_sleep),
        cmocka_unit_test(test_a_full_table_refuses_newcomers),
        cmocka_unit_test(test_relayed_pings_are_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
