/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file `summary` of a cache, which other processes read in place of its index:
 *
 *     {"sources": [IDENTITY, ...], "used": BYTES, "lacked_space": BOOLEAN}
 *
 * The sources are those that its mounts have had, the most recent last. The file only guides choices, so
 * it is not synced, and a damaged file counts as empty.
 */
#ifndef ZC_CACHE_SUMMARY_H
#define ZC_CACHE_SUMMARY_H

#include "base/json.h"

/* Returns the array of sources of the cache `dir`, or NULL if memory is short. */
json_t *summary_read(int dir, uint64_t *used);
/* Returns true if the disk had no space for some download of the cache's last mount. */
bool summary_lacked_space(int dir);
void summary_write(int dir, json_t *sources, uint64_t used, bool lacked_space);
bool summary_has_source(const json_t *sources, const char *source, size_t len);
/* Returns true if the source is new. */
bool summary_add_source(json_t *sources, const char *source, size_t len);

struct zc_cache;
/* Records the size of an open cache if it has changed much, or if the cache is `closing`. */
void summary_update(struct zc_cache *c, bool closing);

#endif
