/* SPDX-License-Identifier: Apache-2.0 */
/* The metering layer, which measures a store's responses. It wraps the store directly, so it counts
 * every attempt and excludes the time that requests spend queued. */
#ifndef ZC_DAEMON_METER_H
#define ZC_DAEMON_METER_H

#include "backend/backend.h"
#include "data/fetch/fetch.h"

#include <jansson.h>

#define ZC_METER_STATS(S)                                                                          \
    S(throttled, COUNTER, COUNT, "responses that asked the client to slow down or retry later")    \
    S(refused, ERRORS, COUNT,                                                                      \
      "requests that the store refused because the credentials lack permission")
struct zc_meter_stats {
    ZC_STAT_MEMBERS(ZC_METER_STATS)
};
extern const struct zc_stat_table zc_meter_stat_table;

/* Requests and data by the pricing classes of stores, and the savings due to the cache. The prices
 * are left to the user, because they depend on the store, region and contract. */
#define ZC_COST_STATS(S)                                                                           \
    S(writes, COUNTER, COUNT, "requests that stores charge as writes, including listings")         \
    S(reads, COUNTER, COUNT, "requests that stores charge as reads")                               \
    S(out_bytes, COUNTER, BYTES, "data downloaded from the store")                                 \
    S(saved_reads, COUNTER, COUNT, "repeated opens of cached files, each of which saved a read")   \
    S(saved_bytes, COUNTER, BYTES, "the size of these files, which is the most data that was saved")
struct zc_cost_stats {
    ZC_STAT_MEMBERS(ZC_COST_STATS)
};
extern const struct zc_stat_table zc_cost_stat_table;

/* Adds one source's billable requests and savings to *out. */
void zc_cost_add(const struct zc_backend_stats *store, const struct zc_fetch_src_stats *cache,
                 struct zc_cost_stats *out);

/* Wraps a store's backend. Freeing *out also frees `inner`. Returns 0 or -ENOMEM. */
int zc_meter_new(struct zc_backend *inner, struct zc_backend **out);
/* Returns the statistics of a backend that zc_meter_new created. Any thread may call it. */
const struct zc_meter_stats *zc_meter_stats(struct zc_backend *meter);
/* Returns true if the store has denied some operation, and has not carried it out since. */
bool zc_meter_is_refusing(struct zc_backend *meter);
/* Returns the latency histograms by request type, as {"get": {"counts": [...], "sum_s": S}, ...}.
 * See struct zc_hist. */
json_t *zc_meter_latency(struct zc_backend *meter);

#endif
