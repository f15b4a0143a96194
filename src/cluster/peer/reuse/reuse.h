/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reuse of content that is cached under another name, in place of a download.
 *
 * A name is a path and a version in one source. Two names are equivalent if zcache itself has
 * renamed or copied one to the other, or if the store reports the same version, size and strong
 * checksum for both. A backend layer sees each GET that is about to reach the store. If it knows
 * equivalent names, it first reads these from the local cache and from the nodes that own them.
 *
 * Data is always requested by name, never by hash, and no equivalence spans two source identities.
 * It also works without a cluster. Threads: any.
 */
#ifndef ZC_PEER_REUSE_H
#define ZC_PEER_REUSE_H

#include "cluster/peer/peer.h"

struct zc_reuse;

/* Loads the equivalences that the cache has kept, and makes the fetcher keep the data of old names.
 * `seed` is that of the cache's checksums. Returns NULL if memory is exhausted. */
struct zc_reuse *zc_reuse_new(struct zc_cache *cache, struct zc_fetch *fetch, uint64_t seed);
/* Waits for background work. Call it before the fetcher, the peer module or the cache is freed, and
 * zc_reuse_free after all of them. Both accept NULL. */
void zc_reuse_stop(struct zc_reuse *reuse);
void zc_reuse_free(struct zc_reuse *reuse);

struct zc_reuse_source {
    struct zc_reuse *reuse;
    struct zc_peer *peer; /* NULL outside a cluster */
    const char *identity; /* must stay valid while the backend has requests */
};
/* Replaces *be with a wrapper that owns it. Returns 0 or -ENOMEM. */
int zc_reuse_wrap(const struct zc_reuse_source *source, struct zc_backend **be);

#endif
