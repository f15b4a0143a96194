/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retention of incomplete chunks while their object is closed.
 *
 * A block is 1/64 of a chunk. An application that opens a file, reads one record and closes the
 * file leaves only a few blocks of a chunk in the backing file. The cache remembers these blocks in
 * memory, so the next open need not download them again. They count against the budget and are
 * evicted like other data. The index does not record them, so they are lost in a crash, and a clean
 * shutdown removes them. An upgrade hands them over to the next daemon.
 *
 * Threads: any.
 */
#ifndef ZC_CACHE_BLOCKS_H
#define ZC_CACHE_BLOCKS_H

#include "data/cache/cache.h"

#define ZC_BLOCKS 64 /* blocks per chunk */

struct zc_blocks {
    uint32_t chunk;
    uint64_t mask; /* one bit per block; bit 0 is the first block */
};

/* Returns the disk space used by the blocks in `mask` of a chunk that is `len` bytes long. */
uint64_t zc_blocks_charge(uint64_t chunk_size, uint64_t len, uint64_t mask);

/* Returns in *out the blocks of incomplete chunks that the object's previous user saved, sorted by
 * chunk. The result is the number of entries (if 0, *out is not set), or -ENOMEM. The caller frees
 * *out. From then on, the space of these blocks counts as reserved by the caller. */
int64_t zc_cobj_blocks(struct zc_cache *c, struct zc_cobj *o, struct zc_blocks **out);
/* Saves the blocks of incomplete chunks, just before the caller releases the object. `b` lists the
 * blocks that are in the backing file, sorted by chunk. The caller must have punched holes over all
 * other data that it wrote to such chunks. If n is 0, the cache punches the holes itself. */
void zc_cobj_keep_blocks(struct zc_cache *c, struct zc_cobj *o, const struct zc_blocks *b,
                         uint32_t n);

/* Removes the blocks of all incomplete chunks if the cache outlives the daemon. Call it before
 * zc_cache_close, when no object is open. Blocks on disk I/O. */
void zc_cache_drop_blocks(struct zc_cache *c);

/* These count the bytes that are downloaded again (redownloads.c). The first reports blocks that were
 * evicted from an open object, or downloaded without space in the cache. The second reports the
 * arrival of blocks of an object of `size` bytes; those from a peer or an equal file do not count. */
void zc_cache_note_lost(struct zc_cache *c, struct zc_objid id, struct zc_blocks b);
void zc_cache_note_arrival(struct zc_cache *c, struct zc_objid id, uint64_t size,
                           struct zc_blocks b, bool from_store);

struct zc_state;
/* Saves or loads the blocks of incomplete chunks for a handover (see zc_cache_hand_over).
 *
 * When saving, it writes the blocks of closed objects. The caller then adds those of open objects
 * with zc_cobj_blocks_save. A cache that has already
 * been handed over saves no blocks. When loading, it restores the whole list, unless the cache has
 * changed since the save. */
void zc_cache_blocks_state(struct zc_cache *c, struct zc_state *s);
/* Saves the blocks of an open object for a handover; `b` is as for zc_cobj_keep_blocks. The caller
 * keeps the object open and may still add blocks. */
void zc_cobj_blocks_save(struct zc_cache *c, struct zc_cobj *o, struct zc_blocks *b, uint32_t n,
                         struct zc_state *s);

#endif
