/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache of listing pages that a directory's owner keeps for the cluster. Pages are never
 * invalidated, because each query states how old a page may be.
 *
 * It is not thread-safe.
 */
#ifndef ZC_PEER_LISTING_CACHE_H
#define ZC_PEER_LISTING_CACHE_H

#include "base/list.h"
#include "cluster/peer/listing/listing_wire.h"

#define LISTING_BUCKETS 4096

struct listing_page {
    struct zc_list bucket, fifo;
    struct zc_list waiters; /* for the cache's user, until the page is complete */
    struct listing_query query;
    int64_t listed_ns;           /* when the page was requested from the store */
    bool complete;               /* the members below are valid */
    struct zc_result head;       /* without entries; it owns next_token */
    struct zc_buf entries;       /* encoded, in key order */
    struct zc_entry first, last; /* unset if there are no entries */
    size_t bytes;
    char text[]; /* the strings of `query` */
};

struct listing_cache {
    struct zc_list buckets[LISTING_BUCKETS]; /* by directory, newest page first */
    struct zc_list fifo;                     /* complete pages, oldest first */
    uint64_t bytes, limit;
};

void peer_listing_cache_init(struct listing_cache *cache, uint64_t limit);
/* Evicts complete pages until at most `bytes` remain. */
void peer_listing_cache_trim(struct listing_cache *cache, uint64_t bytes);

/* Returns a page that answers the query at the time now_ns, or NULL. The page may be incomplete.
 * The answer starts at byte *offset of its entries. */
struct listing_page *peer_listing_cache_find(struct listing_cache *cache,
                                             const struct listing_query *query, int64_t now_ns,
                                             size_t *offset);
/* Adds an incomplete page, which the caller must complete or remove. NULL without memory. */
struct listing_page *peer_listing_cache_add(struct listing_cache *cache,
                                            const struct listing_query *query, int64_t now_ns);
/* Stores the store's response in the page, and drops older copies. Returns false without memory. */
bool peer_listing_cache_complete(struct listing_cache *cache, struct listing_page *page,
                                 const struct zc_result *result);
void peer_listing_cache_remove(struct listing_cache *cache, struct listing_page *page);

#endif
