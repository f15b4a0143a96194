/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See wire.h. The tables below are the format: names in the order of their bytes.
 * tests/unit/test_member_wire.c pins what is written.
 */
#include "member/wire.h"

#include <errno.h>
#include <string.h>

#define F(type, name, field)                                                                       \
    {                                                                                              \
        name, offsetof(struct MSG, field), ZC_MP_##type, sizeof(name) - 1, false                   \
    }
#define OPT(type, name, field)                                                                     \
    {                                                                                              \
        name, offsetof(struct MSG, field), ZC_MP_##type, sizeof(name) - 1, true                    \
    }

#define MSG zc_wire_ping
static const struct zc_mp_field ping_fields[] = {
    F(STRING, "Node", node),
    F(U32, "SeqNo", seq),
    OPT(BYTES, "SourceAddr", source_addr),
    OPT(STRING, "SourceNode", source_node),
    OPT(U16, "SourcePort", source_port),
};
#undef MSG
#define MSG zc_wire_indirect
static const struct zc_mp_field indirect_fields[] = {
    F(BOOL, "Nack", nack),
    F(STRING, "Node", node),
    F(U16, "Port", port),
    F(U32, "SeqNo", seq),
    OPT(BYTES, "SourceAddr", source_addr),
    OPT(STRING, "SourceNode", source_node),
    OPT(U16, "SourcePort", source_port),
    F(BYTES, "Target", target),
};
#undef MSG
#define MSG zc_wire_ack
static const struct zc_mp_field ack_fields[] = {
    F(BYTES, "Payload", payload),
    F(U32, "SeqNo", seq),
};
#undef MSG
#define MSG zc_wire_nack
static const struct zc_mp_field nack_fields[] = {
    F(U32, "SeqNo", seq),
};
#undef MSG
#define MSG zc_wire_accuse
static const struct zc_mp_field accuse_fields[] = {
    F(STRING, "From", from),
    F(U32, "Incarnation", incarnation),
    F(STRING, "Node", node),
};
#undef MSG
#define MSG zc_wire_alive
static const struct zc_mp_field alive_fields[] = {
    F(BYTES, "Addr", addr), F(U32, "Incarnation", incarnation),
    F(BYTES, "Meta", meta), F(STRING, "Node", node),
    F(U16, "Port", port),   F(BYTES, "Vsn", vsn),
};
static const struct zc_mp_field entry_fields[] = {
    F(BYTES, "Addr", addr), F(U32, "Incarnation", incarnation),
    F(BYTES, "Meta", meta), F(STRING, "Name", node),
    F(U16, "Port", port),   F(U8, "State", state),
    F(BYTES, "Vsn", vsn),
};
#undef MSG
#define MSG zc_wire_push_pull
static const struct zc_mp_field push_pull_fields[] = {
    F(BOOL, "Join", join),
    F(INT, "Nodes", nodes),
    F(INT, "UserStateLen", user_len),
};
#undef MSG
static int read_body(const uint8_t *p, size_t n, const struct zc_mp_field *fields, size_t count,
                     void *out)
{
    struct zc_mp_reader r = {p, p + n, false, false};
    return zc_mp_read(&r, fields, count, out) < 0 ? -EBADMSG : 0;
}

static int write_message(struct zc_buf *b, uint8_t type, const struct zc_mp_field *fields,
                         size_t count, const void *in)
{
    zc_buf_addc(b, (char)type);
    return zc_mp_write(b, fields, count, in);
}

#define READ(fields) read_body(p, n, fields, ZC_ARRAY_SIZE(fields), out)
#define WRITE(type, fields) write_message(b, type, fields, ZC_ARRAY_SIZE(fields), m)

int zc_wire_read_ping(const uint8_t *p, size_t n, struct zc_wire_ping *out)
{
    return READ(ping_fields);
}

int zc_wire_read_indirect(const uint8_t *p, size_t n, struct zc_wire_indirect *out)
{
    return READ(indirect_fields);
}

int zc_wire_read_ack(const uint8_t *p, size_t n, struct zc_wire_ack *out)
{
    return READ(ack_fields);
}

int zc_wire_read_nack(const uint8_t *p, size_t n, struct zc_wire_nack *out)
{
    return READ(nack_fields);
}

int zc_wire_read_accuse(const uint8_t *p, size_t n, struct zc_wire_accuse *out)
{
    return READ(accuse_fields);
}

int zc_wire_read_alive(const uint8_t *p, size_t n, struct zc_wire_alive *out)
{
    out->state = 0;
    return READ(alive_fields);
}

int zc_wire_write_ping(struct zc_buf *b, const struct zc_wire_ping *m)
{
    return WRITE(ZC_WIRE_PING, ping_fields);
}

int zc_wire_write_indirect(struct zc_buf *b, const struct zc_wire_indirect *m)
{
    return WRITE(ZC_WIRE_INDIRECT, indirect_fields);
}

int zc_wire_write_ack(struct zc_buf *b, const struct zc_wire_ack *m)
{
    return WRITE(ZC_WIRE_ACK, ack_fields);
}

int zc_wire_write_nack(struct zc_buf *b, const struct zc_wire_nack *m)
{
    return WRITE(ZC_WIRE_NACK, nack_fields);
}

int zc_wire_write_suspect(struct zc_buf *b, const struct zc_wire_accuse *m)
{
    return WRITE(ZC_WIRE_SUSPECT, accuse_fields);
}

int zc_wire_write_dead(struct zc_buf *b, const struct zc_wire_accuse *m)
{
    return WRITE(ZC_WIRE_DEAD, accuse_fields);
}

int zc_wire_write_alive(struct zc_buf *b, const struct zc_wire_alive *m)
{
    return WRITE(ZC_WIRE_ALIVE, alive_fields);
}

int zc_wire_write_push_pull(struct zc_buf *b, const struct zc_wire_push_pull *m)
{
    return WRITE(ZC_WIRE_PUSH_PULL, push_pull_fields);
}

int zc_wire_write_entry(struct zc_buf *b, const struct zc_wire_alive *m)
{
    return zc_mp_write(b, entry_fields, ZC_ARRAY_SIZE(entry_fields), m);
}

int zc_wire_next_push_pull(struct zc_mp_reader *r, struct zc_wire_push_pull *out)
{
    return zc_mp_read(r, push_pull_fields, ZC_ARRAY_SIZE(push_pull_fields), out);
}

int zc_wire_next_entry(struct zc_mp_reader *r, struct zc_wire_alive *out)
{
    return zc_mp_read(r, entry_fields, ZC_ARRAY_SIZE(entry_fields), out);
}

/* ---- compound ---- */

int zc_wire_write_compound(struct zc_buf *b, const uint16_t *lens, size_t parts)
{
    if (parts > ZC_WIRE_PARTS_MAX)
        return -EINVAL;
    zc_buf_addc(b, ZC_WIRE_COMPOUND);
    zc_buf_addc(b, (char)parts);
    for (size_t i = 0; i < parts; i++) {
        zc_buf_addc(b, (char)(lens[i] >> 8));
        zc_buf_addc(b, (char)lens[i]);
    }
    return b->failed ? -EMSGSIZE : 0;
}

bool zc_wire_next_part(const uint8_t *p, size_t n, size_t *at, struct zc_bytes *part)
{
    if (n < 1 || n < 1 + 2 * (size_t)p[0])
        return false;
    size_t parts = p[0], body = 1 + 2 * parts;
    /* *at: low byte the number of the next part, above it the offset of its body. */
    size_t i = *at & 0xff, off = *at ? *at >> 8 : body;
    if (i >= parts)
        return false;
    size_t len = (size_t)p[1 + 2 * i] << 8 | p[2 + 2 * i];
    if (len > n - off)
        return false;
    part->p = p + off;
    part->len = len;
    *at = (off + len) << 8 | (i + 1);
    return true;
}

/* ---- where a stream message ends ---- */

enum { SCAN_HEAD, SCAN_ENTRIES, SCAN_USER };

/* The message whose body is one struct. */
static int64_t scan_one(const struct zc_mp_reader *start, const uint8_t *base,
                        const struct zc_mp_field *fields, size_t n)
{
    struct zc_mp_reader r = *start;
    union {
        struct zc_wire_ping ping;
        struct zc_wire_ack ack;
    } any;
    int e = zc_mp_read(&r, fields, n, &any);
    return e == 0 ? r.p - base : e == -EAGAIN ? 0 : e;
}

/* The head: says how much follows. 1 when it is there. */
static int64_t scan_head(struct zc_wire_scan *s, const uint8_t *p, size_t n)
{
    struct zc_mp_reader r = {p + 1, p + n, false, false};
    struct zc_wire_push_pull head = {0};
    int64_t e;
    switch (p[0]) {
    case ZC_WIRE_PING:
        return scan_one(&r, p, ping_fields, ZC_ARRAY_SIZE(ping_fields));
    case ZC_WIRE_ACK:
        return scan_one(&r, p, ack_fields, ZC_ARRAY_SIZE(ack_fields));
    case ZC_WIRE_PUSH_PULL:
        e = zc_wire_next_push_pull(&r, &head);
        break;
    default:
        return -EBADMSG;
    }
    if (e < 0)
        return e == -EAGAIN ? 0 : e;
    if (head.nodes < 0 || head.user_len < 0)
        return -EBADMSG;
    /* An entry has a byte at the least. */
    if (head.nodes > (int64_t)ZC_WIRE_STREAM_MAX || head.user_len > (int64_t)ZC_WIRE_STREAM_MAX)
        return -EMSGSIZE;
    s->nodes = (uint64_t)head.nodes;
    s->user = (size_t)head.user_len;
    s->at = (size_t)(r.p - p);
    s->stage = SCAN_ENTRIES;
    return 0;
}

int64_t zc_wire_scan(struct zc_wire_scan *s, const uint8_t *p, size_t n)
{
    if (n == 0)
        return 0;
    int64_t done = 0;
    if (s->stage == SCAN_HEAD)
        done = scan_head(s, p, n);
    while (s->stage == SCAN_ENTRIES && s->nodes > 0) {
        struct zc_mp_reader r = {p + s->at, p + n, false, false};
        struct zc_wire_alive entry;
        int e = zc_wire_next_entry(&r, &entry);
        if (e == -EAGAIN)
            break;
        if (e < 0)
            return e;
        s->at = (size_t)(r.p - p);
        s->nodes--;
    }
    if (s->stage == SCAN_ENTRIES && s->nodes == 0)
        s->stage = SCAN_USER;
    if (s->stage == SCAN_USER) {
        if (s->at + s->user > ZC_WIRE_STREAM_MAX)
            return -EMSGSIZE;
        done = n - s->at >= s->user ? (int64_t)(s->at + s->user) : 0;
    }
    if (done == 0 && n > ZC_WIRE_STREAM_MAX)
        return -EMSGSIZE;
    return done;
}
