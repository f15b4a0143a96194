/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide status: parsing of the request in which a node asks for another node's cache
 * contents, and aggregation of the responses. Both parse input from other nodes, and need no
 * running node, so they can be tested and fuzzed alone. They accept any JSON and any numbers, and
 * treat missing members as empty.
 *
 * Threads: nothing here blocks or locks; one thread at a time may use a JSON tree.
 */
#ifndef ZC_FLEET_STATUS_H
#define ZC_FLEET_STATUS_H

#include "base/base.h"
#include "base/error.h"
#include "data/cache/cache.h"

#include <jansson.h>

#define ZC_KEPT_MAX 1024 /* entries of "kept" in one request */

/* ------------------------------------------------------------------ the responding node */

/* A source or a path prefix in it, and how much of it is cached. */
struct zc_kept_of {
    const char *source, *prefix; /* point into the request */
    size_t source_len, prefix_len;
    uint64_t bytes, copy_bytes, objects;
    uint64_t held_bytes; /* the part of copy_bytes that this node holds in place of the owners */
    bool absent;         /* this node does not have the source */
};

/* Parses a list [{"source","prefix"}...]; NULL counts as an empty list. Returns 0 and an array
 * in *out, which points into `list` and which the caller frees, or -EINVAL or -ENOMEM with a
 * message. */
int zc_kept_parse(const json_t *list, struct zc_kept_of **out, size_t *n, struct zc_error *err);
bool zc_kept_has(const struct zc_kept_of *of, const struct zc_cache_resident *r);
/* Builds the response for the list, [{"bytes","copy_bytes","objects","held_bytes","absent"}...].
 * Returns a new reference. */
json_t *zc_kept_json(const struct zc_kept_of *of, size_t n);

/* ------------------------------------------------------------------ the requesting node */

/* The aggregated status of all nodes. The caller creates the JSON values, and each response is
 * added to them. */
struct zc_cluster_sums {
    json_t *members; /* the gossip members, by "id"; each gets a "status" or an "error" */
    json_t *total;   /* statistics summed over all nodes */
    json_t *rows;    /* output rows; "first" and "count" select their entries in the request */
};

/* Adds one node's response, keeping a reference to it. If the node did not respond, `status` is
 * NULL and `error` gives the reason. */
void zc_cluster_sums_add(struct zc_cluster_sums *s, const char *id, json_t *status,
                         const struct zc_error *error);
/* After the last response, splits the rows into those for sources and those for paths whose size
 * was measured ("bytes"), each with its cached share. */
void zc_cluster_rows_split(json_t *rows, json_t *sources, json_t *paths);

#endif
