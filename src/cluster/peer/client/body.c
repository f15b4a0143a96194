/* SPDX-License-Identifier: Apache-2.0 */
/* See body.h. */
#include "cluster/peer/client/body.h"

#include "base/shared_buf.h"

#include <errno.h>
#include <string.h>

static int body_bad(struct peer_body *b)
{
    b->bad = true;
    return -EBADMSG;
}

static int body_deliver(struct peer_body *b, const uint8_t *p, size_t n)
{
    b->pos += n;
    b->data_ns = zc_now_ns();
    zc_shared_buf_offer(b->piece);
    int r = b->deliver(b->user, p, n);
    zc_shared_buf_offer(NULL);
    return r;
}

/* Where the piece ends that begins at b->pos. */
static size_t hit_piece(const struct peer_body *b)
{
    uint64_t at = b->answer->off + b->pos, grid = b->answer->grid;
    return (size_t)ZC_MIN((at / grid + 1) * grid - at, b->answer->len - b->pos);
}

/* Returns the seed of the checksum of the unit that begins at b->pos. */
static uint64_t body_seed(const struct peer_body *b)
{
    if (b->answer->state == PEER_STATE_HIT)
        return b->seed;
    return peer_frame_seed(b->answer->object, b->answer->off + b->pos);
}

/* Returns the checksum of a complete unit, which body_keep has hashed if it lies in the buffer. */
static struct zc_digest body_checksum(const struct peer_body *b, const uint8_t *p, size_t n)
{
    if (b->piece && p == b->piece->data)
        return zc_hasher_digest(b->hasher);
    return zc_digest_of(body_seed(b), p, n);
}

static int hit_check(struct peer_body *b, const uint8_t *p, size_t n)
{
    uint64_t i = (b->answer->off + b->pos) / b->answer->grid - b->answer->off / b->answer->grid;
    struct zc_digest sum =
        peer_hit_checksum(body_checksum(b, p, n), b->answer->object, b->answer->off + b->pos);
    if (!zc_digest_eq(sum, b->answer->sums[i]))
        return body_bad(b);
    return body_deliver(b, p, n);
}

/* A frame is whole, its bytes at p. */
static int frame_take(struct peer_body *b, const uint8_t *p)
{
    switch (b->frame.kind) {
    case PEER_FRAME_TICK:
        b->tick_ns = zc_now_ns();
        b->intake = b->frame.sum.lo;
        return 0;
    case PEER_FRAME_END:
        b->ended = true;
        return 0;
    case PEER_FRAME_FAILED:
        return -EIO;
    default:
        break;
    }
    if (b->frame.len > b->answer->len - b->pos)
        return body_bad(b);
    if (!zc_digest_eq(body_checksum(b, p, b->frame.len), b->frame.sum))
        return body_bad(b);
    return body_deliver(b, p, b->frame.len);
}

/* The head of a frame is whole, or else its bytes. */
static int frame_step(struct peer_body *b, const uint8_t *p)
{
    if (!b->in_frame && peer_frame_load(p, &b->frame) < 0)
        return body_bad(b);
    b->in_frame = !b->in_frame && b->frame.len > 0;
    return b->in_frame ? 0 : frame_take(b, p);
}

/* Bytes of the next thing that is looked at as a whole; 0: nothing more may come. */
static size_t body_wants(const struct peer_body *b)
{
    if (b->answer->state == PEER_STATE_HIT)
        return b->pos < b->answer->len ? hit_piece(b) : 0;
    return b->ended ? 0 : b->in_frame ? b->frame.len : PEER_FRAME_HEAD;
}

/* Buffers n more bytes of a unit of `want` bytes. They are hashed at once, because a whole chunk
 * would have left the processor's cache by its end. */
static int body_keep(struct peer_body *b, const uint8_t *p, size_t n, size_t want)
{
    if (b->have == 0 && !zc_shared_buf_renew(&b->piece, want))
        return -ENOMEM;
    if (!b->hasher && !(b->hasher = zc_hasher_new(0)))
        return -ENOMEM;
    if (b->have == 0)
        zc_hasher_reset(b->hasher, body_seed(b));
    zc_hasher_add(b->hasher, p, n);
    memcpy(b->piece->data + b->have, p, n);
    b->have += n;
    return 0;
}

void peer_body_init(struct peer_body *b, const struct peer_answer *answer, uint64_t seed,
                    int (*deliver)(void *user, const void *p, size_t n), void *user)
{
    *b = (struct peer_body){.intake = answer->intake,
                            .answer = answer,
                            .seed = seed,
                            .deliver = deliver,
                            .user = user,
                            .data_ns = zc_now_ns()};
}

int peer_body_data(struct peer_body *b, const void *p, size_t n)
{
    for (const uint8_t *at = p, *end = at + n; at < end;) {
        size_t want = body_wants(b), take = ZC_MIN((size_t)(end - at), want - b->have);
        const uint8_t *whole = at;
        if (want == 0)
            return body_bad(b);
        if (take < want) { /* else it is looked at where it lies */
            int r = body_keep(b, at, take, want);
            if (r < 0 || b->have < want)
                return r;
            whole = b->piece->data;
        }
        at += take;
        b->have = 0;
        int r =
            b->answer->state == PEER_STATE_HIT ? hit_check(b, whole, want) : frame_step(b, whole);
        if (r < 0)
            return r;
    }
    return 0;
}

bool peer_body_whole(const struct peer_body *b)
{
    return b->answer && (b->pos == b->answer->len || b->ended) && b->have == 0;
}

void peer_body_free(struct peer_body *b)
{
    zc_shared_buf_unref(zc_steal_ptr(&b->piece));
    zc_hasher_free(zc_steal_ptr(&b->hasher));
}
