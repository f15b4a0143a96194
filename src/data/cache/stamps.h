/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stamps: the wall-clock times of events that outdate listings in the index.
 *
 * Threads: any. Setting a stamp never blocks; reading one may wait for a commit of the index.
 */
#ifndef ZC_CACHE_STAMPS_H
#define ZC_CACHE_STAMPS_H

#include "data/cache/cache.h"

/* Returns true if the cache outlives this mount, at the request of this or an earlier mount. */
bool zc_cache_is_kept(const struct zc_cache *c);
/* Sets the stamp `key` to the current time. The key must differ from that of every listing. */
void zc_cache_set_stamp(struct zc_cache *c, struct zc_digest key);
/* Returns the time of a stamp: 0 if it was never set, and INT64_MAX if the index cannot tell. */
int64_t zc_cache_get_stamp(struct zc_cache *c, struct zc_digest key);
/* Returns the key of the stamp that is set when the cache is opened after an unclean shutdown.
 * Stamps from before that time may be lost. */
struct zc_digest zc_cache_crash_key(void);

#endif
