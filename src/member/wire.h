/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages between members: a type byte, then a map of msgpack; or a compound of several.
 * frame.h has what wraps them. The forms are those of github.com/hashicorp/memberlist v0.7.0.
 *
 * Maps are written by the old specification, in which text and bytes are both "raw". They are read
 * with keys in any order. A key that a later release may add is skipped if it holds bytes, a truth
 * value or a number below 2^32.
 *
 * Decoders bound every length; decoded text and bytes point into the input. No state, any thread.
 */
#ifndef ZC_MEMBER_WIRE_H
#define ZC_MEMBER_WIRE_H

#include "base/buf.h"

enum zc_wire_type {
    ZC_WIRE_PING = 0,
    ZC_WIRE_INDIRECT = 1,
    ZC_WIRE_ACK = 2,
    ZC_WIRE_SUSPECT = 3,
    ZC_WIRE_ALIVE = 4,
    ZC_WIRE_DEAD = 5,
    ZC_WIRE_PUSH_PULL = 6,
    ZC_WIRE_COMPOUND = 7,
    ZC_WIRE_ENCRYPT = 10, /* TCP */
    ZC_WIRE_NACK = 11,
    ZC_WIRE_CRC = 12,
    ZC_WIRE_ENTRY = 13, /* of a push/pull; this type byte is not written */
};

#define ZC_WIRE_META_MAX 512       /* of a node's own data */
#define ZC_WIRE_NAME_MAX 255       /* of a node's name; memberlist has no bound of its own */
#define ZC_WIRE_PACKET_MAX 1358    /* that is sent; 1,400 with label, encryption and CRC */
#define ZC_WIRE_DATAGRAM_MAX 65536 /* that is read */
#define ZC_WIRE_PARTS_MAX 255      /* messages in a compound */
#define ZC_WIRE_STREAM_MAX ((size_t)20 << 20)

/* Versions: least and greatest protocol understood, the one spoken; the same of the delegate, which
   for us is the version of what zcache nodes say to each other. */
#define ZC_WIRE_VSN 6

/* Bytes that belong to somebody else. */
struct zc_bytes {
    const uint8_t *p;
    size_t len;
};

/* Any message; the tables in wire.c say which type has which fields. The others are zero. */
struct zc_wire_msg {
    enum zc_wire_type type;
    struct zc_bytes node; /* name of the node that is meant; in a ping, empty: whoever gets it */
    struct zc_bytes addr, meta, vsn; /* of that node; addr has 4 or 16 bytes */
    struct zc_bytes
        from; /* name of the sender, or accuser. A node that calls itself dead has left */
    struct zc_bytes from_addr, payload;
    uint32_t port, from_port, seq, incarnation;
    uint32_t state; /* of an entry: one of the first four of enum zc_swim_state */
    uint32_t nack;  /* 1: the sender of an indirect ping is told when no answer came */
    uint32_t join, entries, user_len; /* of a push/pull, which so many entries follow */
};

/* Reads the message that *in begins with, and takes it off *in. 0; -EAGAIN when the input ends
   early; -EBADMSG. */
int zc_wire_read(struct zc_bytes *in, struct zc_wire_msg *out);
/* The same for an entry of a push/pull. */
int zc_wire_read_entry(struct zc_bytes *in, struct zc_wire_msg *out);
/* Appends a message. 0 or the buffer's error. */
int zc_wire_write(struct zc_buf *b, const struct zc_wire_msg *m);

/* Compound: appends its head for `parts` messages of these lengths; the messages follow. */
int zc_wire_write_compound(struct zc_buf *b, const uint16_t *lens, size_t parts);
/* Walks the messages of a compound's body (after the type byte): *at is 0 for the first call and is
   moved on. False at the end, or where the next message is cut off. */
bool zc_wire_next_part(const uint8_t *p, size_t n, size_t *at, struct zc_bytes *part);

/*
 * Tells where an unencrypted stream message ends, of which more and more arrives. One at a time;
 * set to zero before the first call. What was understood is not read again, so that the cost is
 * linear in the length.
 */
struct zc_wire_scan {
    size_t at;        /* bytes that were understood */
    uint32_t entries; /* still to come */
};
/* The message's length once all of it is in p[0..n); 0 when more is needed; -EBADMSG when it is no
   stream message, -EMSGSIZE past ZC_WIRE_STREAM_MAX. */
int64_t zc_wire_scan(struct zc_wire_scan *s, const uint8_t *p, size_t n);

#endif
