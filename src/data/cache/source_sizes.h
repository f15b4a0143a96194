/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file `source.sizes` of a kept cache, which estimates how much data it has of each source. A
 * new mount chooses by it which cache to reuse (store_reuse.c); a cache without the file is never
 * reused. The file only guides that choice, so it may be out of date, and is not synced. It holds
 * the filled part of a struct sizes_file (source_sizes.c), in this machine's byte order.
 */
#ifndef ZC_CACHE_SOURCE_SIZES_H
#define ZC_CACHE_SOURCE_SIZES_H

#include "data/cache/cache.h"

#define SOURCE_SIZES_MAGIC 0x7a6373697a653032 /* "zcsize02" */
#define SOURCE_SIZES_MAX 1024                 /* further sources are not recorded */

struct source_size {
    uint64_t hash; /* of the source's identity */
    uint64_t bytes;
};

/* The sizes in a running daemon, under the cache's lock. They are exact when the cache is opened
 * and closed. In between, new objects count with their full size, and evictions are not subtracted. */
struct source_sizes {
    struct source_size *at; /* NULL if this cache has no such file */
    size_t n;
    size_t configured; /* the first so many are the sources with which the mount has started */
    bool outdated;     /* a size has changed by enough to write the file again */
};

/* Starts counting, if the configuration lets other mounts reuse the cache. Returns 0 or -ENOMEM. */
int source_sizes_init(struct source_sizes *s, const struct zc_cache_config *cfg);
/* Returns the number of the source, from 1, or 0 if it is not recorded. */
uint16_t source_sizes_add(struct source_sizes *s, const char *source, size_t len, uint64_t bytes);
/* Writes the file if it is outdated, or if the cache is `closing`. Called without the lock. */
void source_sizes_save(struct zc_cache *c, bool closing);

/* How a kept cache suits a new mount, in bytes. */
struct source_match {
    uint64_t used;
    uint64_t wanted; /* the data of the new mount's sources */
    uint64_t others; /* the data of the last mount's sources that the new mount lacks */
};
/* Reads the file in the directory `dir`. Returns zeros without a valid file. */
struct source_match source_sizes_match(int dir, const struct zc_cache_config *cfg);

#endif
