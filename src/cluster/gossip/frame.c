/* SPDX-License-Identifier: Apache-2.0 */
/* See frame.h. A stream's encrypted frame binds its own head, then the label. */
#include "cluster/gossip/frame.h"

#include "base/crc.h"

#include <errno.h>
#include <string.h>

#define HEAD 5 /* of a CRC, and of an encrypted frame: a type byte and a number, big endian */
#define LABEL "zcache"
#define LABEL_LEN (sizeof(LABEL) - 1)

static const char label_head[] = "\xf4\x06" LABEL; /* its type and length come first */
#define LABEL_HEAD (sizeof(label_head) - 1)

static void head_store(uint8_t out[HEAD], uint8_t type, uint32_t number)
{
    out[0] = type;
    for (int i = 0; i < 4; i++)
        out[1 + i] = (uint8_t)(number >> (24 - 8 * i));
}

static uint32_t head_number(const uint8_t p[HEAD])
{
    return (uint32_t)p[1] << 24 | (uint32_t)p[2] << 16 | (uint32_t)p[3] << 8 | p[4];
}

/* Takes the label off. 1; 0 when more bytes are needed to tell; -EBADMSG when it is another one. */
static int take_label(const uint8_t **p, size_t *n)
{
    if (*n > 0 && memcmp(*p, label_head, ZC_MIN(*n, LABEL_HEAD)) != 0)
        return -EBADMSG;
    if (*n < LABEL_HEAD)
        return 0;
    *p += LABEL_HEAD;
    *n -= LABEL_HEAD;
    return 1;
}

/* ---- packets ---- */

int zc_frame_seal_packet(struct zc_keyring *keys, const uint8_t *p, size_t n, struct zc_buf *b)
{
    uint8_t plain[HEAD + ZC_WIRE_PACKET_MAX];
    if (n > ZC_WIRE_PACKET_MAX)
        return -EMSGSIZE;
    head_store(plain, ZC_WIRE_CRC, (uint32_t)zc_crc(ZC_CRC32, 0, p, n));
    memcpy(plain + HEAD, p, n);
    zc_buf_add(b, label_head, LABEL_HEAD);
    return keys ? zc_crypt_seal(keys, (const uint8_t *)LABEL, LABEL_LEN, plain, HEAD + n, b)
                : zc_buf_add(b, plain, HEAD + n);
}

int zc_frame_open_packet(struct zc_keyring *keys, const uint8_t *p, size_t n, struct zc_buf *b)
{
    if (take_label(&p, &n) != 1)
        return -EBADMSG;
    int r = keys ? zc_crypt_open(keys, (const uint8_t *)LABEL, LABEL_LEN, p, n, b)
                 : zc_buf_add(b, p, n);
    uint8_t *plain = (uint8_t *)b->p;
    if (r < 0 || b->len == 0 || plain[0] != ZC_WIRE_CRC) /* earlier releases put none on answers */
        return r;
    bool good =
        b->len >= HEAD && head_number(plain) == zc_crc(ZC_CRC32, 0, plain + HEAD, b->len - HEAD);
    b->len = good ? b->len - HEAD : 0;
    if (good)
        memmove(plain, plain + HEAD, b->len);
    return good ? 0 : -EBADMSG;
}

/* ---- streams ---- */

static void stream_aad(uint8_t out[HEAD + LABEL_LEN], size_t len)
{
    head_store(out, ZC_WIRE_ENCRYPT, (uint32_t)len);
    memcpy(out + HEAD, label_head + 2, LABEL_LEN);
}

int zc_frame_seal_stream(struct zc_keyring *keys, const uint8_t *p, size_t n, bool first,
                         struct zc_buf *b)
{
    uint8_t aad[HEAD + LABEL_LEN];
    if (first)
        zc_buf_add(b, label_head, LABEL_HEAD);
    if (!keys)
        return zc_buf_add(b, p, n);
    if (n + ZC_CRYPT_OVERHEAD > ZC_WIRE_STREAM_MAX)
        return -EMSGSIZE;
    stream_aad(aad, n + ZC_CRYPT_OVERHEAD);
    zc_buf_add(b, aad, HEAD);
    return zc_crypt_seal(keys, aad, sizeof(aad), p, n, b);
}

static int open_encrypted(struct zc_keyring *keys, struct zc_frame_stream *s, const uint8_t *p,
                          size_t n)
{
    uint8_t aad[HEAD + LABEL_LEN];
    if (n > 0 && p[0] != ZC_WIRE_ENCRYPT)
        return -EBADMSG;
    if (n < HEAD)
        return 0;
    size_t len = head_number(p);
    if (len > ZC_WIRE_STREAM_MAX)
        return -EMSGSIZE;
    if (n - HEAD < len)
        return 0;
    stream_aad(aad, len);
    s->out.max = ZC_WIRE_STREAM_MAX;
    int r = zc_crypt_open(keys, aad, sizeof(aad), p + HEAD, len, &s->out);
    return r < 0 ? r : 1;
}

int zc_frame_open_stream(struct zc_keyring *keys, struct zc_frame_stream *s, bool first)
{
    const uint8_t *p = (const uint8_t *)s->in.p;
    size_t n = s->in.len;
    int r = first ? take_label(&p, &n) : 1;
    if (r != 1)
        return r;
    if (keys)
        return open_encrypted(keys, s, p, n);
    int64_t len = zc_wire_scan(&s->scan, p, n);
    if (len <= 0)
        return (int)len;
    r = zc_buf_add(&s->out, p, (size_t)len);
    return r < 0 ? r : 1;
}

void zc_frame_stream_free(struct zc_frame_stream *s)
{
    zc_buf_free(&s->in);
    zc_buf_free(&s->out);
}
