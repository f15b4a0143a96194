/* SPDX-License-Identifier: Apache-2.0 */
/* The operations on the budget that never evict: returning space, reporting a full disk, and queries.
 * The parts of the cache that eviction itself calls may use them. budget.c describes the design. */
#include "data/cache/cache_priv.h"

#include "base/log.h"

#include <string.h>

#define PRESSURE_NS (60 * ZC_NS_PER_S)    /* how long the cache counts as full after it ran short */
#define FULL_NS (2 * ZC_NS_PER_S)         /* how long nothing is cached after ENOSPC */
#define BOUND_NS (10 * ZC_NS_PER_S)       /* how long the cache does not grow after ENOSPC */
#define WARN_AGAIN_NS (600 * ZC_NS_PER_S) /* ENOSPC is logged again after this time without one */

void budget_give(struct zc_cache *c, uint64_t bytes)
{
    c->used -= bytes;
    c->free_bytes += (int64_t)bytes;
}

void budget_give_external(struct zc_cache *c, uint64_t bytes)
{
    c->external -= bytes;
    budget_give(c, bytes);
}

uint64_t zc_cache_usable_bytes(const struct zc_cache *c)
{
    uint64_t usable = c->usable, retained = c->retained_bytes;
    return usable - ZC_MIN(usable, retained);
}

bool zc_cache_deduplicates(const struct zc_cache *c)
{
    return c->content.enabled;
}

bool zc_cache_under_pressure(const struct zc_cache *c)
{
    int64_t at = c->pressed_ns;
    return at && zc_now_ns() - at < PRESSURE_NS;
}

void budget_full(struct zc_cache *c, int err)
{
    pthread_mutex_lock(&c->lock);
    int64_t now = zc_now_ns();
    bool first = now >= c->full_until_ns; /* concurrent writes report the same shortage */
    bool warn = first && (!c->bound_until_ns || now - c->bound_until_ns > WARN_AGAIN_NS);
    if (first) {
        uint64_t fits = c->used - c->unwritten;
        c->bound = fits - ZC_MIN(fits / AHEAD_SHARE, AHEAD_MAX);
        c->bound_until_ns = now + BOUND_NS;
        c->full_until_ns = now + FULL_NS;
    }
    pthread_mutex_unlock(&c->lock);
    if (warn)
        zc_warn("cache disk %s: full (%s): evicting old data to cache new data", c->store->path,
                strerror(err));
}
