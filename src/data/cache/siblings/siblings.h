/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sharing between siblings: the caches of one user in one cache directory, in use or kept.
 *
 * Their common file `offers` is a hash table. An offer says under which object ID a chunk was
 * cached, with which checksum, and with whose credentials. Offers are only hints and are never
 * withdrawn: a copied chunk must match its checksum, and a linked file must be frozen (store.h).
 *
 * Threads: any. The functions may wait for the disk, and take the cache's lock briefly.
 */
#ifndef ZC_CACHE_SIBLINGS_H
#define ZC_CACHE_SIBLINGS_H

#include "data/cache/cache.h"

/* One version of a file, as one source of this mount reads it. */
struct zc_shared_file {
    struct zc_digest name; /* equal for all sources that may share the file */
    struct zc_objid id;    /* in this cache */
    uint64_t size;
    uint64_t principal; /* identifies the credentials on this machine; 63 bits, and not 0 */
    bool transient;     /* the same identity may have had another principal before */
    bool confirmed;     /* the store has let these credentials read this version */
    bool alone;         /* no sibling was running at the start of its latest request */
    bool links;         /* its backing file may have links in several caches */
};

/* ------------------------------------------------------------------ giving */

/* Offers a chunk that zc_cobj_commit has just recorded. If that `completes` the object, the caller
 * must not have given its file to a reader yet. Returns true if a sibling has completed it too, so that
 * zc_siblings_merge is due. */
bool zc_siblings_offer_chunk(struct zc_cache *c, const struct zc_shared_file *f, struct zc_cobj *o,
                             uint32_t chunk, struct zc_digest sum, bool completes);
/* Offers all that this cache has of the file. */
void zc_siblings_offer(struct zc_cache *c, const struct zc_shared_file *f);

/* Repeats the siblings' offers of a file under the name that a rename has given it. */
void zc_siblings_rename(struct zc_cache *c, const struct zc_shared_file *from,
                        const struct zc_shared_file *to);
/* Offers the block at `off` of an incomplete chunk (blocks.h). Later blocks soon replace the offer. */
void zc_siblings_offer_block(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                             struct zc_digest sum);

/* Returns true if the cache directory has another cache. */
bool zc_siblings_exist(struct zc_cache *c);
/* Returns true if another daemon uses the cache directory. Claims and blocks serve only such daemons. */
bool zc_siblings_are_running(struct zc_cache *c);
/* Announces the download of a range of blocks, unless a sibling with comparable credentials has claimed
 * one of them. A claim is a byte-range lock, so it ends with its daemon. */
bool zc_siblings_claim(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                       uint64_t len);
void zc_siblings_unclaim(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                         uint64_t len);
/* Returns true if such a sibling has claimed the block at `off`. */
bool zc_siblings_have_claimed(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off);

/* ------------------------------------------------------------------ taking */

enum zc_offered {
    ZC_OFFERED_NO,
    /* For credentials that cannot be compared with the file's. The chunk is available once the file
     * is `confirmed`. */
    ZC_OFFERED_UNCONFIRMED,
    ZC_OFFERED_YES,
};
/* Tells whether a sibling probably has the chunk. */
enum zc_offered zc_siblings_find(struct zc_cache *c, const struct zc_shared_file *f,
                                 uint32_t chunk);
/* Repeats the offers of a `confirmed` file for its principal, so that the next open need not ask the
 * store again. */
void zc_siblings_confirm(struct zc_cache *c, const struct zc_shared_file *f);
/* Reads a whole chunk from a sibling. Returns true if it matches its checksum, and then counts
 * `wanted` bytes as received. */
bool zc_siblings_read(struct zc_cache *c, const struct zc_shared_file *f, uint32_t chunk,
                      uint64_t wanted, uint8_t *out);
/* Returns true if the block at `off` has been offered. */
bool zc_siblings_find_block(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off);
/* Reads consecutive blocks of one chunk, at most `len` bytes. Returns how many bytes match their
 * checksums. */
size_t zc_siblings_read_blocks(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                               size_t len, uint8_t *out);

enum zc_linked { ZC_LINKED_NO, ZC_LINKED_UNVERIFIED, ZC_LINKED_YES };
/* Makes a sibling's complete file the backing file of an object that is not open. `source` and `path`
 * are as for zc_cache_pin. */
enum zc_linked zc_siblings_link(struct zc_cache *c, const struct zc_shared_file *f,
                                const char *source, const char *path);
/* In the background, verifies a complete object if necessary, and replaces its backing file with a link
 * if a sibling has an older copy. Without `links`, a kept cache replaces the copies of idle ones when it closes. */
void zc_siblings_merge(struct zc_cache *c, const struct zc_shared_file *f);

#endif
