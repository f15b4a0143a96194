/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retention: the pieces that `zcache pin` protects from eviction. Within the cache, "pinned" means
 * that an object is open, so these pieces are called retained.
 *
 * A piece can be retained before it is resident, and then displaces any other data. It still leaves
 * the cache if it is corrupt, or if its file is replaced, deleted or being written.
 *
 * Threads: any, but calls of zc_cache_retain must not overlap.
 */
#ifndef ZC_CACHE_RETAIN_H
#define ZC_CACHE_RETAIN_H

#include "data/cache/cache.h"

/* The share of the cache that may be retained. The rest is for writes and other reads. */
#define ZC_RETAIN_PERCENT 80

struct zc_retained {
    struct zc_objid id;
    uint32_t piece; /* the offset, in units of zc_cache_piece_size */
    uint32_t bytes;
    uint64_t tag; /* for the caller; a piece may be listed with several tags */
};

/* Returns the part of the cache's capacity that writes and other reads can use. */
static inline uint64_t zc_cache_unretained_bytes(const struct zc_cache_stats *s)
{
    return s->capacity_bytes > s->pinned_bytes ? s->capacity_bytes - s->pinned_bytes : 0;
}

/* Orders pieces for qsort. */
int zc_retained_compare(const void *a, const void *b);
/* Returns the cache space that a piece takes. */
uint64_t zc_retained_charge(const struct zc_retained *piece);

uint64_t zc_cache_piece_size(const struct zc_cache *c);
/* Returns how many bytes the caller may retain, given the cache's size and the disk's free space. */
uint64_t zc_cache_retain_limit(struct zc_cache *c);
/* Replaces the retained pieces. The array is sorted, and must stay unchanged until the next call.
 * Takes time in proportion to the number of resident objects. */
void zc_cache_retain(struct zc_cache *c, const struct zc_retained *pieces, size_t n);

/* Makes a retained object evictable, because its file is about to be staged and may need the space.
 * The pins omit staged files, so a waiver only has to last until they have been planned again.
 * Returns NULL if the object is not retained, or without memory. */
struct zc_waiver *zc_cache_waive(struct zc_cache *c, struct zc_objid id);
/* Reports that the file has been staged, or will not be. The cache frees `w`, which may be NULL. */
void zc_cache_end_waiver(struct zc_cache *c, struct zc_waiver *w);
/* Returns the object's part of zc_cache_stats.pinned_bytes, whether or not it has a waiver. */
uint64_t zc_cache_retained_bytes(struct zc_cache *c, struct zc_objid id);

/* Returns true if the piece that contains `off` is retained. */
bool zc_cache_retains(struct zc_cache *c, struct zc_objid id, uint64_t off);
/* Returns true if any piece of the object is retained. */
bool zc_cache_retains_some(struct zc_cache *c, struct zc_objid id);
/* These return true if all pieces of an open or leased object are retained. */
bool zc_cobj_is_retained(struct zc_cache *c, const struct zc_cobj *o);
bool zc_cache_lease_is_retained(struct zc_cache *c, const struct zc_cache_lease *l);
/* Returns how many bytes of the piece are resident. Waits for disk I/O on its object. */
uint64_t zc_cache_piece_bytes(struct zc_cache *c, const struct zc_retained *piece);
/* Returns a counter that grows when a retained object loses data or is renamed. */
uint64_t zc_cache_retain_losses(const struct zc_cache *c);

#endif
