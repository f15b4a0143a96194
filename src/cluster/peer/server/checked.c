/* SPDX-License-Identifier: Apache-2.0 */
/* See checked.h. */
#include "cluster/peer/server/checked.h"

#include "data/fetch/block_sums.h"

#include <errno.h>
#include <string.h>

/* One chunk that is read, part by part. */
struct checked_read {
    struct zc_object *o;
    uint64_t start, end; /* of the chunk */
    uint64_t part;       /* bytes */
    uint8_t *bytes;      /* of a part */
    uint8_t *out;
    uint64_t off, len; /* what goes to out */
};

/* Reads part i; what was asked for of it is copied out. How long it is, or negative errno. */
static ssize_t checked_part(struct checked_read *r, unsigned i)
{
    uint64_t at = r->start + i * r->part, end = ZC_MIN(at + r->part, r->end);
    if (at >= r->end)
        return 0;
    ssize_t n = zc_object_read(r->o, r->bytes, at, end - at);
    if (n != (ssize_t)(end - at))
        return n < 0 ? n : -EIO;
    uint64_t from = ZC_MAX(at, r->off), to = ZC_MIN(end, r->off + r->len);
    if (from < to)
        memcpy(r->out + (from - r->off), r->bytes + (from - at), to - from);
    return n;
}

/* The parts of a chunk that was found right before. */
static int checked_again(struct checked_read *r, const struct zc_block_sums *of)
{
    for (uint64_t i = (r->off - r->start) / r->part; r->start + i * r->part < r->off + r->len;
         i++) {
        ssize_t n = checked_part(r, (unsigned)i);
        if (n < 0)
            return (int)n;
        if (zc_block_sum(r->bytes, (size_t)n) != of->blocks[i])
            return -EBADMSG;
    }
    return 0;
}

static int checked_whole(struct checked_read *r, uint64_t seed, struct zc_block_sums *of)
{
    struct zc_hasher *h = zc_hasher_new(seed);
    ssize_t n = h ? 0 : -ENOMEM;
    for (unsigned i = 0; i < ZC_BLOCK_SUMS && n >= 0; i++) {
        n = checked_part(r, i);
        if (n <= 0)
            break;
        zc_hasher_add(h, r->bytes, (size_t)n);
        of->blocks[i] = zc_block_sum(r->bytes, (size_t)n);
    }
    int e = n < 0 ? (int)n : zc_digest_eq(zc_hasher_digest(h), of->chunk) ? 0 : -EBADMSG;
    zc_hasher_free(h);
    return e;
}

/* [off, off + len) lies in one chunk. `whole`: verify all of that chunk. */
static int checked_chunk(struct zc_object *o, uint64_t seed, bool whole, uint8_t *buf, uint64_t off,
                         size_t len)
{
    uint64_t cs = zc_object_chunk_size(o);
    uint32_t chunk = (uint32_t)(off / cs);
    struct zc_block_sums of = {0};
    int r = zc_object_checksum(o, chunk, &of.chunk);
    if (r < 0)
        return r;
    if (r == 0) {
        ssize_t n = zc_object_read(o, buf, off, len);
        return n == (ssize_t)len ? 0 : n < 0 ? (int)n : -EIO;
    }
    struct checked_read read = {.o = o,
                                .start = chunk * cs,
                                .part = (cs + ZC_BLOCK_SUMS - 1) / ZC_BLOCK_SUMS,
                                .out = buf,
                                .off = off,
                                .len = len};
    read.end = ZC_MIN(read.start + cs, zc_object_size(o));
    read.bytes = malloc(read.part);
    if (!read.bytes)
        return -ENOMEM;
    r = !whole && zc_block_sums_load(o, &of) ? checked_again(&read, &of) : -EBADMSG;
    if (r == -EBADMSG) { /* the block checksums may be damaged, and not the data */
        r = checked_whole(&read, seed, &of);
        if (r == 0 && len < read.end - read.start)
            zc_block_sums_store(o, &of);
    }
    free(read.bytes);
    if (r == -EBADMSG)
        zc_object_report_corrupt(o, chunk);
    return r;
}

int peer_checked_read(struct zc_object *o, uint64_t seed, void *buf, uint64_t off, size_t len)
{
    uint64_t cs = zc_object_chunk_size(o), end = off + len;
    for (uint64_t at = off; at < end;) {
        uint64_t to = ZC_MIN((at / cs + 1) * cs, end);
        int r = checked_chunk(o, seed, false, (uint8_t *)buf + (at - off), at, to - at);
        if (r < 0)
            return r;
        at = to;
    }
    return 0;
}

int peer_checked_verify(struct zc_object *o, uint64_t seed, uint64_t off)
{
    uint8_t byte;
    return checked_chunk(o, seed, true, &byte, off, 1);
}
