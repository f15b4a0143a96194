/* SPDX-License-Identifier: Apache-2.0 */
/* A node that leaves has the others fetch what it owned, so that nobody asks the store for it
   again. */
#ifndef ZC_FLEET_LEAVE_H
#define ZC_FLEET_LEAVE_H

#include "fleet/warm.h"

struct zc_leave_config {
    struct zc_calls calls;
    struct zc_cache *cache;
    struct zc_vfs *vfs;
    struct zc_warm_part part;
    bool (*spare)(void *user, struct zc_objid id,
                  uint64_t off); /* as the cache asks; with part.user */
    json_t *places;              /* {identity of a source: where the mount shows it}; taken over */
};

struct zc_leave;
/* After zc_cluster_drain. Works on a thread of its own. NULL without memory. */
struct zc_leave *zc_leave_start(const struct zc_leave_config *cfg);
/* Have the others fetched all? Also true when they cannot. */
bool zc_leave_done(const struct zc_leave *l);
/* Tells the others to end. Does not wait. */
void zc_leave_stop(struct zc_leave *l);
/* Waits for the thread, and frees. NULL is allowed. */
void zc_leave_free(struct zc_leave *l);

#endif
