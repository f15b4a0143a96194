/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The outer layers of packets and streams: label, encryption, CRC (wire.h has what is within).
 *
 *     UDP: label [AES-GCM] [CRC] message
 *     TCP: label [AES-GCM frame] message
 *
 * `keys` is NULL in a cluster without a key. Only that says whether a packet is encrypted: with
 * keys, a node refuses what none of them has encrypted; without, it refuses what is encrypted.
 *
 * The label is "zcache". It is bound into the encryption in both directions of a stream, although
 * only the side that connects writes it.
 */
#ifndef ZC_MEMBER_FRAME_H
#define ZC_MEMBER_FRAME_H

#include "member/crypt.h"
#include "member/wire.h"

/* Wraps a packet of ZC_WIRE_PACKET_MAX bytes at most; appends to b. */
int zc_frame_seal_packet(struct zc_keyring *keys, const uint8_t *p, size_t n, struct zc_buf *b);
/* Unwraps a packet into b, which is empty. -EBADMSG: not for us, forged or broken. */
int zc_frame_open_packet(struct zc_keyring *keys, const uint8_t *p, size_t n, struct zc_buf *b);

/* Wraps a stream message. `first`: this side has connected (it writes the label). */
int zc_frame_seal_stream(struct zc_keyring *keys, const uint8_t *p, size_t n, bool first,
                         struct zc_buf *b);

/* What arrived of a stream. Zeroed at first; zc_frame_stream_free when it ends. */
struct zc_frame_stream {
    struct zc_buf in;  /* the caller appends what it reads here */
    struct zc_buf out; /* the message */
    struct zc_wire_scan scan;
};
/* Looks at what is in s->in; `first`: the other side has connected. 1 when the message is whole and
   in s->out; 0 when more is needed; -EBADMSG, -EMSGSIZE. */
int zc_frame_open_stream(struct zc_keyring *keys, struct zc_frame_stream *s, bool first);
void zc_frame_stream_free(struct zc_frame_stream *s);

#endif
