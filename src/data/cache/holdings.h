/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache's contents by piece (pieces.h), from which the nodes of a cluster learn where data is.
 *
 * Threads: any. The functions take the cache's lock briefly and do no I/O.
 */
#ifndef ZC_CACHE_HOLDINGS_H
#define ZC_CACHE_HOLDINGS_H

#include "data/cache/pieces.h"

/* A piece is described in 32 units, which do not depend on a node's chunk size. */
#define ZC_HOLDING_UNITS 32
#define ZC_HOLDING_UNIT (ZC_CACHE_PIECE / ZC_HOLDING_UNITS)

struct zc_holding {
    struct zc_objid object;
    uint32_t piece;
    uint32_t units; /* one bit for each unit that lies entirely in recorded chunks */
};

/* Sets h->units, without counting as a use. A retired object has none. Returns true if the piece
 * is incomplete and a download of the object is in progress. */
bool zc_cache_holding(struct zc_cache *c, struct zc_holding *h);

/* The position of an iteration over all pieces; initialize it to zero. */
struct zc_holding_cursor {
    uint32_t slot, piece;
    size_t earlier; /* the position among the pieces in this node's earlier caches */
};
/* Stores the next piece in *out, or returns false at the end. The pieces in the kept caches of this
 * node's earlier jobs come first. Objects that enter or leave
 * the cache during the iteration may be missed. */
bool zc_cache_next_holding(struct zc_cache *c, struct zc_holding_cursor *at,
                           struct zc_holding *out);

/* Returns the fraction of the cache that data other than spare copies would fill after `bytes`
 * more. */
double zc_cache_fill_ratio(struct zc_cache *c, uint64_t bytes);
/* Like zc_cache_reevaluate_spare, for one object. */
void zc_cache_reevaluate_object(struct zc_cache *c, struct zc_objid id);
/* Records a use of an object that is not resident, and that another node downloads. */
void zc_cache_note_remote_use(struct zc_cache *c, struct zc_objid id);
/* Declares whether other nodes read from this cache; see zc_policy_set_shared. */
void zc_cache_set_shared(struct zc_cache *c, bool shared);

#endif
