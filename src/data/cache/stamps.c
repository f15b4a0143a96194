/* SPDX-License-Identifier: Apache-2.0 */
/* The cache's interface to the stamps in its index. */
#include "data/cache/stamps.h"

#include "data/cache/cache_priv.h"

bool zc_cache_is_kept(const struct zc_cache *c)
{
    return c->keep;
}

void zc_cache_set_stamp(struct zc_cache *c, struct zc_digest key)
{
    index_put_stamp(c->index, key);
}

int64_t zc_cache_get_stamp(struct zc_cache *c, struct zc_digest key)
{
    return health_is_hung(c) ? INT64_MAX : index_get_stamp(c->index, key);
}

struct zc_digest zc_cache_crash_key(void)
{
    return index_crash_key();
}
