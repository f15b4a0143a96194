/* SPDX-License-Identifier: Apache-2.0 */
/* The table of blocks that the cache has lost for lack of space, from which it counts the bytes that
 * are downloaded again. blocks.h declares the functions for other modules. */
#ifndef ZC_CACHE_REDOWNLOADS_H
#define ZC_CACHE_REDOWNLOADS_H

#include "base/base.h"

struct zc_cache;

/* Starts zeroed. Protected by the cache's lock. */
struct redownloads {
    struct lost_bucket *buckets; /* allocated at the first loss */
    size_t n_buckets;
    unsigned turn; /* selects the entry that a full bucket drops */
};

void redownloads_free(struct redownloads *r);
/* Records that an object which is not pinned loses its data to make space, except for the chunks in
 * the bitmap `keep`, which may be NULL. Called with the lock held. */
void redownloads_note_eviction(struct zc_cache *c, uint32_t slot, const uint64_t *keep);

#endif
