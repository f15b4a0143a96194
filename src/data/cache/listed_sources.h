/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The record of the read-only sources whose listings in the index may serve a later mount.
 *
 * A listing must not undo a change that was made through the same cache. A writable source therefore
 * removes every location that overlaps its own from the record, before its first change. A location
 * is the path-like name of a source's root among all stores.
 *
 * Threads: one call at a time. The calls block on the cache disk.
 */
#ifndef ZC_CACHE_LISTED_SOURCES_H
#define ZC_CACHE_LISTED_SOURCES_H

#include "data/cache/cache.h"

/* Returns true if the cache outlives this mount, because it or an earlier one had --keep-cache. */
bool zc_cache_is_kept(const struct zc_cache *c);
/* Adds a location to the record, unless it is there. Returns the wall-clock time since which it has
 * been there, or INT64_MAX if the record cannot be written. */
int64_t zc_cache_add_listed_source(struct zc_cache *c, const char *location);
/* Durably removes this location from the record, and those above and below it. */
void zc_cache_remove_listed_sources(struct zc_cache *c, const char *location);

#endif
