/* SPDX-License-Identifier: Apache-2.0 */
/* Measures what a store answers: a wrapper directly around it, so that each attempt counts, and no wait for a
   turn. */
#ifndef ZC_DAEMON_METER_H
#define ZC_DAEMON_METER_H

#include "backend/backend.h"
#include "fetch/fetch.h"

#include <jansson.h>

#define ZC_METER_STATS(S)                                                                          \
    S(throttled, COUNTER, COUNT, "answers that asked to slow down, or to come again later")        \
    S(refused, ERRORS, COUNT, "requests that the store refused: its keys may not do that")
struct zc_meter_stats {
    ZC_STAT_MEMBERS(ZC_METER_STATS)
};
extern const struct zc_stat_table zc_meter_stat_table;

/* Requests and data, by the classes in which stores have prices, and the savings of the cache. The prices
   themselves are the user's business: they differ by store, region and contract. */
#define ZC_COST_STATS(S)                                                                           \
    S(writes, COUNTER, COUNT, "requests that stores charge as writes, which listings are, too")    \
    S(reads, COUNTER, COUNT, "requests that stores charge as reads")                               \
    S(out_bytes, COUNTER, BYTES, "data that left the store")                                       \
    S(saved_reads, COUNTER, COUNT, "opens of cached files, each of which saved a read at least")   \
    S(saved_bytes, COUNTER, BYTES, "the size of these files")
struct zc_cost_stats {
    ZC_STAT_MEMBERS(ZC_COST_STATS)
};
extern const struct zc_stat_table zc_cost_stat_table;

/* Adds what one source has cost. */
void zc_cost_add(const struct zc_backend_stats *store, const struct zc_fetch_src_stats *cache,
                 struct zc_cost_stats *out);

/* Wraps a store. Freeing *out frees inner. -ENOMEM. */
int zc_meter_new(struct zc_backend *inner, struct zc_backend **out);
/* Of what zc_meter_new made. Any thread. */
const struct zc_meter_stats *zc_meter_stats(struct zc_backend *meter);
/* {"get": {"counts": [...], "sum_s": S}, ...}: how long requests took, by their kind. See struct zc_hist. */
json_t *zc_meter_latency(struct zc_backend *meter);

#endif
