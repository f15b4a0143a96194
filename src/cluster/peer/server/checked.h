/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verified reads of partial chunks for peers. The recorded checksum covers only a whole chunk, so a
 * partial chunk is verified by reading the whole chunk. Otherwise data corrupted on disk would be
 * sent with a fresh, valid checksum.
 *
 * If the checksums of the chunk's blocks are known (data/fetch/block_sums.h), only the requested
 * blocks are read. Verifying a whole chunk stores these checksums.
 *
 * Threads: any. Blocks on disk I/O.
 */
#ifndef ZC_PEER_CHECKED_H
#define ZC_PEER_CHECKED_H

#include "data/fetch/fetch.h"

/* Reads and verifies the cached range [off, off + len). `seed` is the seed of the recorded
 * checksums. A chunk without a recorded checksum is read unverified. Returns 0, -EBADMSG if a chunk
 * is corrupt (the cache then drops it), -EAGAIN as zc_object_read does, -EIO or -ENOMEM. */
int peer_checked_read(struct zc_object *o, uint64_t seed, void *buf, uint64_t off, size_t len);
/* Verifies the whole chunk that contains `off`. Returns like peer_checked_read. */
int peer_checked_verify(struct zc_object *o, uint64_t seed, uint64_t off);

#endif
