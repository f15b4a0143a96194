/* SPDX-License-Identifier: Apache-2.0 */
/* The admission and the start of delegated prefetches. */
#include "cluster/peer/server/delegated.h"

#include "cluster/peer/peer_priv.h"

/* Returns the bytes from the start of the piece to the end of the request. */
static uint64_t delegated_length(const struct peer_request *r)
{
    return r->off % ZC_CLUSTER_GROUP + r->len;
}

bool peer_delegated_fits(struct zc_peer *p, const struct peer_request *r)
{
    struct zc_cache *cache = p->cfg.cache;
    return r->keep && r->reach == ZC_REACH_STORE && cache &&
           (zc_cache_fits(cache, delegated_length(r), r->fits ? ZC_SPACE_ABANDONED : 0U) ||
            zc_cache_fill_ratio(cache, delegated_length(r)) <= PEER_OWNER_FILL);
}

bool peer_delegated_start(struct zc_peer *p, struct zc_object *o, const struct peer_request *r)
{
    if (!peer_delegated_fits(p, r))
        return false;
    zc_object_set_data_set_bytes(o, r->fits ? 0 : UINT64_MAX);
    if (!zc_object_begin_prefetch(o))
        return false;
    uint64_t len = delegated_length(r);
    zc_object_prefetch_for_peer(o, r->off + r->len - len, len, r->reach, r->prio, false);
    return true;
}
