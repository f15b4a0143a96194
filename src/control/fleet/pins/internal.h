/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the pins.
 *
 * The sync thread (sync.c) talks to other nodes and derives the *layout*: an array of the active
 * rules whose source is mounted, oldest first, each with its "path" in the mount and its "nodes" as
 * {ID: weight}. The fill thread (fill.c) makes the cache match the layout.
 *
 * Locks: `storage_lock`, then `lock`. Neither is held during a request to a store or a node. JSON
 * values are copied when they leave `lock`.
 */
#ifndef ZC_FLEET_PINS_INTERNAL_H
#define ZC_FLEET_PINS_INTERNAL_H

#include "base/worker.h"
#include "control/fleet/pins/pins.h"
#include "control/fleet/pins/rules.h"
#include "data/cache/pins/retain.h"

#define PIN_COMMAND_MS 30000 /* timeout of the remote calls of a command */
#define PIN_NODE_SIZE (ZC_DIGEST_HEX + 1)

struct pin_pieces {
    struct zc_retained *at;
    size_t n, capacity;
};

struct zc_pins {
    struct zc_cache *cache;
    const char *dir;
    struct zc_vfs *vfs;
    struct zc_calls calls;
    struct zc_worker syncer, filler;
    struct zc_job sync, fill;

    pthread_mutex_t storage_lock; /* protects the files and the next two members */
    struct pin_pieces retained;   /* lent to the cache */
    bool retained_unsaved;
    _Atomic bool stopped; /* set under storage_lock */

    pthread_mutex_t lock;
    json_t *rules;
    /* {ID: {"weight", "sources", "seen_ns", "informed"}} for the nodes that support pins, including
     * this one and those that went missing recently. "sources" is absent until the node has named
     * them. "informed" identifies the last successful call to the node. */
    json_t *members;
    json_t *layout;              /* NULL while it has to be derived again */
    json_t *reports;             /* {rule ID: the fill thread's part of zc_pins_status} */
    _Atomic uint64_t generation; /* incremented under `lock` when the layout becomes invalid */

    int64_t gossip_ns; /* sync thread: when to call a random node */

    /* Only the fill thread uses the remaining members. They describe its last pass. */
    uint64_t pass_generation, pass_losses;
    int64_t pass_due_ns, pass_earliest_ns; /* time of the next pass, without and with a loss */
    unsigned retries;                      /* incomplete passes since the last progress */
    unsigned mark;                         /* the cache mark of its warm jobs */
};

/* storage.c */
void pin_storage_load(struct zc_pins *p);
/* Saves the rules and members, and releases the pieces of removed rules. Logs a failure. */
int pin_storage_save(struct zc_pins *p);
/* Appends the currently retained pieces with this tag. Returns 0 or -ENOMEM. */
int pin_storage_copy(struct zc_pins *p, uint64_t tag, struct pin_pieces *to);
/* Retains and saves a copy of the pieces, unless `generation` is outdated. */
int pin_storage_retain(struct zc_pins *p, const struct pin_pieces *pieces, uint64_t generation);
int pin_pieces_add(struct pin_pieces *list, const struct zc_retained *piece);

/* layout.c */
const char *pin_node_id(const struct zc_cluster_node *node, char id[PIN_NODE_SIZE]);
/* Describes this node. Outside a cluster its ID is zero. */
struct zc_cluster_node pin_self(const struct zc_pins *p);
/* Returns {source identity: path in the mount}. */
json_t *pin_mounted_sources(struct zc_pins *p);
/* Returns the layout for these rules. Called with `lock` held. */
json_t *pin_layout(const struct zc_pins *p, const json_t *rules, const json_t *mounted);

/* A walk over the replicas of the pieces of one rule. */
struct pin_walk {
    const json_t *layout;
    size_t index; /* of the rule in the layout */
    /* Called for each replica. `charge` is 0 if an earlier rule places it on that node too. A
     * negative result ends the walk. */
    int (*replica)(void *user, const char *node, const struct zc_retained *piece, uint64_t charge);
    void *user;
    uint64_t files, bytes, staged; /* results; staged files are not placed */
    struct zc_link_stats links;    /* a result too */
};
/* Blocks for listings. Returns 0, or a negative errno with a message. */
int pin_walk(struct zc_pins *p, struct pin_walk *w, struct zc_error *err);

/* sync.c */
void pin_sync_run(struct zc_job *job, bool ending);
/* Merges rules into the table, and saves it if a pin has changed. `refresh` also forgets missing
 * nodes, and starts a new pass. Returns the result of saving. */
int pin_sync_apply(struct zc_pins *p, const json_t *rules, bool refresh);
/* Exchanges rules with all other nodes that support pins. Free the result with zc_calls_free. */
struct zc_call_to *pin_sync_all(struct zc_pins *p, bool refresh, size_t *n);

/* fill.c */
void pin_fill_run(struct zc_job *job, bool ending);

static inline void pin_json_set(json_t *object, const char *key, uint64_t value)
{
    json_object_set_new(object, key, json_integer((json_int_t)value));
}

static inline void pin_json_add(json_t *object, const char *key, uint64_t value)
{
    pin_json_set(object, key, zc_json_count(object, key) + value);
}

/* Returns true if the free space of its disk, and not --cache-size, limits this node's cache. */
static inline bool pin_is_disk_limited(const struct zc_pins *p)
{
    struct zc_cache_stats cache;
    zc_cache_get_stats(p->cache, &cache);
    return zc_cache_is_disk_limited(cache.capacity_bytes, cache.disk_limit_bytes);
}

static inline const char *pin_space_remedy(bool disk_limited)
{
    return disk_limited ? ZC_CACHE_DISK_REMEDY : "or raise --cache-size";
}

#endif
