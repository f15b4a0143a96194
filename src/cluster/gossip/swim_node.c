/* SPDX-License-Identifier: Apache-2.0 */
/* Descriptions of nodes, and the table of members (see swim_priv.h). */
#include "cluster/gossip/swim_priv.h"
#include "base/digest.h"

#include <string.h>

#define HASH_SEED 0x7a63
#define MEMBERS_MAX 20000 /* all that are remembered, the dead included */

/* ---- descriptions ---- */

struct zc_bytes node_name(const struct node *n)
{
    return (struct zc_bytes){(const uint8_t *)n->pub.name, n->pub.name_len};
}

struct zc_wire_msg node_message(const struct zc_swim *s, enum zc_wire_type type,
                                const struct node *n)
{
    return (struct zc_wire_msg){
        .type = type,
        .node = node_name(n),
        .addr = {n->pub.addr.ip, n->pub.addr.len},
        .port = n->pub.addr.port,
        .meta = {n->pub.meta, n->pub.meta_len},
        .vsn = {n->pub.vsn, ZC_WIRE_VSN},
        .from = node_name(swim_self(s)),
        .from_addr = {s->addr.ip, s->addr.len},
        .from_port = s->addr.port,
    };
}

struct zc_wire_msg node_state(const struct zc_swim *s, const struct node *n,
                              enum zc_swim_state state, uint32_t incarnation)
{
    struct zc_wire_msg m = node_message(s,
                                        state == ZC_SWIM_ALIVE     ? ZC_WIRE_ALIVE
                                        : state == ZC_SWIM_SUSPECT ? ZC_WIRE_SUSPECT
                                                                   : ZC_WIRE_DEAD,
                                        n);
    m.state = state;
    m.incarnation = incarnation;
    if (state == ZC_SWIM_LEFT)
        m.from = m.node;
    return m;
}

struct zc_wire_msg node_ping(const struct zc_swim *s, const struct node *n, uint32_t seq)
{
    struct zc_wire_msg m = node_message(s, ZC_WIRE_PING, n);
    m.seq = seq;
    return m;
}

bool name_is(const struct node *n, struct zc_bytes name)
{
    return n->pub.name_len == name.len && memcmp(n->pub.name, name.p, name.len) == 0;
}

/* Whether the name ends as zcache's do, and the data begins as zcache's does (cluster/membership/desc.h). */
static bool node_is_ours(const struct zc_swim_node *n)
{
    if (n->meta_len < 3 || memcmp(n->meta, "zc", 2) != 0 || n->name_len < NONCE_DIGITS + 2 ||
        n->name[n->name_len - NONCE_DIGITS - 1] != '-')
        return false;
    for (int i = 0; i < NONCE_DIGITS; i++) {
        char c = n->name[n->name_len - 1 - i];
        if (!((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f')))
            return false;
    }
    return true;
}

struct node *node_new(const struct zc_swim_node *n)
{
    struct node *new = calloc(1, sizeof(*new) + n->name_len + 1 + n->meta_len);
    if (!new)
        return NULL;
    char *text = (char *)(new + 1);
    memcpy(text, n->name, n->name_len);
    if (n->meta_len)
        memcpy(text + n->name_len + 1, n->meta, n->meta_len);
    new->pub = *n;
    new->pub.name = text;
    new->pub.meta = (uint8_t *)text + n->name_len + 1;
    new->hash = zc_hash64(HASH_SEED, n->name, n->name_len);
    new->refs = 1;
    return new;
}

struct node *node_ref(struct node *n)
{
    if (n)
        n->refs++;
    return n;
}

void node_unref(struct node *n)
{
    if (n && --n->refs == 0)
        free(n);
}

static bool name_ok(struct zc_bytes name)
{
    if (name.len == 0 || name.len > ZC_WIRE_NAME_MAX)
        return false;
    for (size_t i = 0; i < name.len; i++)
        if (name.p[i] < ' ' || name.p[i] == 0x7f)
            return false;
    return true;
}

/* Does a node of these versions understand this one, and this one it? */
static bool node_vsn_fits(const struct zc_swim *s, const uint8_t vsn[ZC_WIRE_VSN])
{
    const uint8_t *own = swim_self(s)->pub.vsn;
    for (int i = 0; i < ZC_WIRE_VSN; i += 3) /* least, most, current; of gossip, then of its user */
        if (own[i + 2] < vsn[i] || own[i + 2] > vsn[i + 1] || vsn[i + 2] < own[i] ||
            vsn[i + 2] > own[i + 1])
            return false;
    return true;
}

struct node *node_from_wire(struct zc_swim *s, const struct zc_wire_msg *a)
{
    struct zc_swim_node n = {0};
    if (!name_ok(a->node) || !addr_from_wire(a->addr, a->port, &n.addr) ||
        a->meta.len > ZC_WIRE_META_MAX || a->vsn.len < ZC_WIRE_VSN)
        return NULL;
    n.name = (const char *)a->node.p;
    n.name_len = (uint8_t)a->node.len;
    n.meta = a->meta.p;
    n.meta_len = (uint16_t)a->meta.len;
    memcpy(n.vsn, a->vsn.p, ZC_WIRE_VSN);
    if (!node_is_ours(&n) || !node_vsn_fits(s, n.vsn))
        return NULL;
    return node_new(&n);
}

/* ---- members ---- */

static uint32_t *bucket_of(const struct zc_swim *s, uint64_t hash)
{
    return &s->names[hash & (s->slots_cap - 1)];
}

uint32_t member_find(const struct zc_swim *s, struct zc_bytes name)
{
    uint64_t hash = zc_hash64(HASH_SEED, name.p, name.len);
    for (uint32_t m = *bucket_of(s, hash); m != NONE; m = s->members[m].next) {
        if (s->members[m].node->hash == hash && name_is(s->members[m].node, name))
            return m;
    }
    return NONE;
}

static void names_put(struct zc_swim *s, uint32_t m)
{
    uint32_t *bucket = bucket_of(s, s->members[m].node->hash);
    s->members[m].next = *bucket;
    *bucket = m;
}

static void names_remove(struct zc_swim *s, uint32_t m)
{
    uint32_t *at = bucket_of(s, s->members[m].node->hash);
    while (*at != m)
        at = &s->members[*at].next;
    *at = s->members[m].next;
}

/* Doubles the slots, all of which are taken, and the buckets. False without memory. */
static bool slots_grow(struct zc_swim *s)
{
    uint32_t cap = s->slots_cap ? s->slots_cap * 2 : 8;
    if (!zc_resize(s->members, cap) || !zc_resize(s->names, cap))
        return false;
    memset(s->names, 0xff, cap * sizeof(*s->names));
    s->slots_cap = cap;
    for (uint32_t m = 0; m < s->slots; m++)
        names_put(s, m);
    return true;
}

uint32_t member_add(struct zc_swim *s, struct node *n, uint32_t incarnation)
{
    uint32_t m = s->free_slot;
    if (m != NONE) {
        s->free_slot = s->members[m].next;
    } else if (s->slots < MEMBERS_MAX && (s->slots < s->slots_cap || slots_grow(s))) {
        m = s->slots++;
    } else {
        node_unref(n);
        return NONE;
    }
    s->members[m] = (struct member){
        .node = n, .since = s->now, .incarnation = incarnation, .state = ZC_SWIM_PENDING};
    names_put(s, m);
    s->n_pending++;
    return m;
}

static uint32_t *state_counter(struct zc_swim *s, enum zc_swim_state state)
{
    switch (state) {
    case ZC_SWIM_ALIVE:
        return &s->n_alive;
    case ZC_SWIM_SUSPECT:
        return &s->n_suspect;
    case ZC_SWIM_PENDING:
        return &s->n_pending;
    default:
        return &s->n_dead;
    }
}

void member_set_state(struct zc_swim *s, uint32_t m, enum zc_swim_state state)
{
    struct member *x = &s->members[m];
    if (x->state == state)
        return;
    --*state_counter(s, x->state);
    ++*state_counter(s, state);
    if (x->state == ZC_SWIM_PENDING) {
        s->n_known++;
        member_into_order(s, m);
    }
    x->state = state;
    x->since = s->now;
    x->last_asked = false;
    if ((state == ZC_SWIM_DEAD || state == ZC_SWIM_LEFT) && s->next_reap == NEVER)
        s->next_reap = s->now + DEAD_TIME;
}

void member_drop(struct zc_swim *s, uint32_t m)
{
    struct member *x = &s->members[m];
    rumour_drop(s, m);
    claim_drop(s, m);
    state_end_suspicion(s, m);
    --*state_counter(s, x->state);
    if (x->state != ZC_SWIM_PENDING)
        s->n_known--;
    names_remove(s, m);
    node_unref(x->node);
    x->node = NULL;
    x->next = s->free_slot;
    s->free_slot = m;
}

void member_reap(struct zc_swim *s)
{
    s->next_reap = NEVER;
    if (s->n_dead == 0)
        return;
    for (uint32_t m = 0; m < s->slots; m++) {
        struct member *x = &s->members[m];
        if (!x->node || (x->state != ZC_SWIM_DEAD && x->state != ZC_SWIM_LEFT) || m == s->self)
            continue;
        if (x->since + DEAD_TIME > s->now || x->claim)
            continue;
        /* One that is dead to this node alone would hear of it by chance only, once it is
           forgotten here: it is asked before that. */
        if (x->state == ZC_SWIM_DEAD && !x->last_asked) {
            x->last_asked = true;
            claim_make(s, m, ZC_SWIM_DEAD, x->incarnation, NULL);
        } else {
            member_drop(s, m);
        }
    }
    if (s->n_dead > 0)
        s->next_reap = s->now + DEAD_TIME / 4 + 1;
}

void member_view(const struct zc_swim *s, uint32_t m, struct zc_swim_view *out)
{
    const struct member *x = &s->members[m];
    out->node = &x->node->pub;
    out->state = x->state;
    out->incarnation = x->incarnation;
    out->since = x->since;
    out->self = m == s->self;
}

size_t member_pick(struct zc_swim *s, unsigned want, uint32_t except, uint32_t *out, size_t n)
{
    size_t got = 0;
    for (uint64_t tries = 3 * (uint64_t)s->slots; tries > 0 && got < n; tries--) {
        uint32_t m = swim_random_below(s, s->slots);
        const struct member *x = &s->members[m];
        if (!x->node || m == s->self || m == except || !(want & 1u << x->state))
            continue;
        size_t i = 0;
        while (i < got && out[i] != m)
            i++;
        if (i == got)
            out[got++] = m;
    }
    return got;
}

void member_into_order(struct zc_swim *s, uint32_t m)
{
    if (!zc_grow(s->order, s->order_cap, s->order_n + 1))
        return; /* it gets its place when the order is made anew */
    s->order[s->order_n++] = m;
    uint32_t at = swim_random_below(s, s->order_n);
    s->order[s->order_n - 1] = s->order[at];
    s->order[at] = m;
}
