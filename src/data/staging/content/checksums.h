/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Running checksums of a small file that is written sequentially: the CRC32C that the store
 * verifies, and the hash that the cache keeps. They are computed while the bytes are still in the
 * CPU cache, which saves reading the file once for each.
 *
 * The file's lock covers the struct, except during checksums_add.
 */
#ifndef ZC_STAGE_CHECKSUMS_H
#define ZC_STAGE_CHECKSUMS_H

#include "backend/aws/checksum.h"
#include "backend/backend.h"
#include "data/cache/cache.h"

struct stage_checksums {
    struct zc_hasher *h; /* the cache's hash; NULL until the first byte is added */
    struct s3_sum crc;
    uint64_t end;     /* the checksums cover the bytes before this offset */
    unsigned writing; /* number of writes in progress */
    bool lost;        /* the checksums are invalid, as bytes before `end` may have changed */
    bool added;       /* the write in progress has been added to the checksums */
};

void checksums_free(struct stage_checksums *s);
/* Restarts the checksums after the file was truncated to zero. */
void checksums_reset(struct stage_checksums *s);
/* Call these before and after each write. n: the number of bytes written, 0 after a failure. */
void checksums_begin(struct stage_checksums *s);
void checksums_end(struct stage_checksums *s, uint64_t off, uint64_t n);
/* Returns true if the write in progress continues where the checksums end. The caller then passes
 * its bytes to checksums_add without the lock; no other write is accepted before checksums_end. */
bool checksums_accept(struct stage_checksums *s, uint64_t off, uint64_t n);
void checksums_add(struct stage_checksums *s, struct zc_cache *c, bool crc, uint64_t off,
                   const void *p, size_t n);
/* Returns true if the checksums are valid for the whole of a file of this size. */
bool checksums_cover(const struct stage_checksums *s, uint64_t size);
/* Formats the CRC for zc_req.crc32c, or "" if there is no valid CRC for a file of this size. */
void checksums_crc(const struct stage_checksums *s, uint64_t size, char out[ZC_CRC32C_BYTES]);

#endif
