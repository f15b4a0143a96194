/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Warm-ups that cache whole files on this node. In a cluster, most of their data is spare, and spare
 * data is evicted first. While such a warm-up runs, the objects with its mark (cache.h) therefore
 * count as this node's own, so that they do not evict each other.
 *
 * Threads: any. Beginning with an earlier mark, and ending in a cluster, visit all objects.
 */
#ifndef ZC_CACHE_WARMING_H
#define ZC_CACHE_WARMING_H

#include "data/cache/cache.h"

/* Begins a warm-up, and returns its mark. That is `earlier` if this mark is still valid; *bytes then
 * receives the space that its objects take, and otherwise 0. */
unsigned zc_cache_warming_begin(struct zc_cache *c, unsigned earlier, uint64_t *bytes);
void zc_cache_warming_end(struct zc_cache *c, unsigned number);
/* Reports that a warm-up may have joined the download of an object that a reader or another node has
 * opened. If one is running, the object gets its space as after zc_cobj_insist, but bytes that were
 * requested earlier may go to memory. zc_cache_warming_joins counts these joins. */
void zc_cobj_join_warming(struct zc_cache *c, struct zc_cobj *o);
uint64_t zc_cache_warming_joins(struct zc_cache *c);
/* Returns true if the object is resident and has this mark. */
bool zc_cache_is_marked(struct zc_cache *c, struct zc_objid id, unsigned number);

#endif
