/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pins (`zcache pin`): paths whose files are downloaded and protected from eviction, on one node or
 * with several replicas in a cluster.
 *
 * Every node stores all rules, and works out by itself which pieces it has to retain. Nodes exchange
 * rules with the remote call "pins":
 *
 *     request     {"node": ID, "sources": [...], "rules": {...}, "refresh": BOOL}
 *     response    {"sources": [...], "rules": {...}, "limit_bytes": N, "disk_limited": BOOL,
 *                  "pins": [...]}
 *
 * "sources" are the sender's source identities, rules.h describes "rules", and "pins" is the result
 * of zc_pins_status. A daemon without pins starts no thread and sends no request.
 *
 * Threads: any. Functions that return JSON return a new reference, or NULL on failure.
 */
#ifndef ZC_FLEET_PINS_H
#define ZC_FLEET_PINS_H

#include "control/fleet/calls.h"
#include "fs/vfs/vfs.h"

#define ZC_PIN_REPLICAS_MAX 16

struct zc_pins;

/* Loads the pins from the cache's directory, and protects their data. Call it before anything is
 * downloaded. Returns NULL if memory is exhausted. */
struct zc_pins *zc_pins_open(struct zc_cache *cache);
/* Returns true if the cache directory with this descriptor has pins, or if that cannot be told. */
bool zc_pins_stored_in(int dir);
/* Starts maintaining the pins. calls->cluster is NULL outside a cluster. */
void zc_pins_start(struct zc_pins *p, struct zc_vfs *vfs, const struct zc_calls *calls);
/* Stops for good, and writes nothing more to the cache's directory. The data stays protected. It
 * does not wait for the network. NULL is allowed. */
void zc_pins_stop(struct zc_pins *p);
/* Waits for the threads. Call it after zc_vfs_shutdown. NULL is allowed. */
void zc_pins_end(struct zc_pins *p);
/* Call it after zc_pins_end and zc_cache_close. NULL is allowed. */
void zc_pins_free(struct zc_pins *p);

/* Pins all paths of the mount or none, or unpins them if `replicas` is 0. Blocks for listings and
 * other nodes, but not for downloads. Returns {"ids": [...]} for the affected pins. */
json_t *zc_pins_change(struct zc_pins *p, const char *const *paths, size_t n, unsigned replicas,
                       struct zc_error *err);
/* Handles the remote call. Blocks on disk I/O. */
json_t *zc_pins_answer(struct zc_pins *p, const json_t *request, struct zc_error *err);

/* Returns an array with this node's share of each pin; see zcache-status(1). */
json_t *zc_pins_status(struct zc_pins *p);
/* Returns true if there is a pin at or below this path of the mount. */
bool zc_pins_has(struct zc_pins *p, const char *path);
/* Like zc_pins_status for the whole cluster, from the member "pins" of the other nodes' replies. */
json_t *zc_pins_total(struct zc_pins *p, const struct zc_call_to *others, size_t n);
/* Like zc_pins_total, but calls the other nodes itself, which blocks. */
json_t *zc_pins_query(struct zc_pins *p);

#endif
