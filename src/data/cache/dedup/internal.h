/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations that only the files of deduplication share. The locking rules of content.h apply. */
#ifndef ZC_CACHE_DEDUP_INTERNAL_H
#define ZC_CACHE_DEDUP_INTERNAL_H

#include "data/cache/cache_priv.h"

/* A complete object, as seen at one moment, for work on it without the lock. */
struct content_ref {
    struct zc_objid id;
    uint64_t size;
    uint32_t slot, serial;
};

/* identity.c */
/* Returns the hash of a file whose chunks have these checksums. Needs no lock. */
uint64_t content_hash(uint64_t size, const struct zc_digest *sums, uint32_t n);
/* Returns a cryptographic hash of the cache scope in a source's identity, or 0 if it has none. Needs
 * no lock. */
uint64_t content_scope(const char *source, size_t len);
struct content_ref content_ref_of(const struct zc_cache *c, uint32_t slot);
/* Returns true if the object still has the same ID and backing file, and the cache is running. */
bool content_is_current(const struct zc_cache *c, const struct content_ref *ref);

/* content.c */
/* Returns the slot of a head with this key and size, or SLOT_NONE. */
uint32_t content_find(const struct zc_cache *c, uint64_t key, uint64_t size);
/* Makes a candidate the head that content_find returns for its key. */
void content_make_head(struct zc_cache *c, uint32_t slot);
/* Moves a candidate, whose backing file is a link to that of `head`, into that group. */
void content_join(struct zc_cache *c, uint32_t slot, uint32_t head);
/* Queues a slot for the worker's next round. If memory is short, its object is not deduplicated. */
void content_enqueue(struct zc_cache *c, uint32_t slot);

/* extents.c; called without the lock. */
/* Records the chunks of a complete object whose key is `key`. */
void extents_add(struct zc_cache *c, const struct content_ref *file, uint64_t key,
                 const struct zc_digest *sums);
/* Makes the object's chunks share the extents of equal chunks that were recorded earlier. */
void extents_share(struct zc_cache *c, const struct content_ref *file, uint64_t scope,
                   const struct zc_digest *sums);

#endif
