/* SPDX-License-Identifier: Apache-2.0 */
/* The effect of `zcache pin` on eviction, for the rest of the cache. All functions are called with
 * the cache's lock held. */
#ifndef ZC_CACHE_PINS_EVICTION_H
#define ZC_CACHE_PINS_EVICTION_H

#include "data/cache/cache.h"
#include "data/cache/table.h"

struct zc_retained;

/* Returns the cache space of sorted pieces, in which a piece with several tags counts once. This
 * function alone needs no lock. */
uint64_t retain_total_charge(const struct zc_retained *pieces, size_t n);
/* Returns true if the piece that contains `off` is retained. */
bool retain_has(const struct zc_cache *c, struct zc_objid id, uint64_t off);
/* Returns true if any piece of the object is retained. */
bool retain_has_some(const struct zc_cache *c, struct zc_objid id);
/* Returns the resident bytes of one piece of an object. */
uint64_t retain_piece_bytes(const struct zc_cache *c, struct slot *s, uint32_t piece);
/* Updates the slot's retention, and its exemption from the policy. */
void retain_mark(struct zc_cache *c, uint32_t slot);
/* Lets the object displace any other data if the chunk that it is about to reserve is retained. */
void retain_grow(struct zc_cache *c, const struct zc_cobj *o, uint32_t chunk);
/* If a victim holds retained data, exempts it from the policy and returns true. */
bool retain_protect(struct zc_cache *c, uint32_t slot);
/* Returns true if an open object may be evicted. An object with retained pieces may only if a
 * writer needs the space of its other pieces. */
bool retain_allows_reclaim(const struct zc_cache *c, struct slot *s);

#endif
