/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checksums of a small file that is written front to back, made while the processor still has its
 * bytes: the one that the store checks, and the one that the cache keeps. Without them the file is read
 * for each.
 *
 * The file's lock covers a struct, but for sums_add.
 */
#ifndef ZC_STAGE_SUMS_H
#define ZC_STAGE_SUMS_H

#include "backend/backend.h"
#include "aws/sum.h"
#include "cache/cache.h"

struct stage_sums {
    struct zc_hasher *h; /* NULL: no byte has come */
    struct s3_sum crc;
    uint64_t end;     /* they are those of the bytes up to here */
    unsigned writing; /* writes under way */
    bool lost;        /* bytes before `end` may be others by now */
    bool added;       /* the write under way is in them */
};

void sums_free(struct stage_sums *s);
/* The file is empty. */
void sums_reset(struct stage_sums *s);
/* Around each write; n: the bytes that were written, 0: it failed. */
void sums_begin(struct stage_sums *s);
void sums_end(struct stage_sums *s, uint64_t off, uint64_t n);
/* In between: do these bytes go on where the sums end? Then sums_add takes them, without the lock, and
   nobody else calls it before sums_end. */
bool sums_take(struct stage_sums *s, uint64_t off, uint64_t n);
void sums_add(struct stage_sums *s, struct zc_cache *c, bool crc, uint64_t off, const void *p,
              size_t n);
/* Are they those of a file of this size? */
bool sums_whole(const struct stage_sums *s, uint64_t size);
/* The text for zc_req.crc32c; "" if they are not, or without `crc`. */
void sums_crc(const struct stage_sums *s, uint64_t size, char out[ZC_CRC32C_BYTES]);

#endif
