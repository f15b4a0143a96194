/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the reuse of cached content (reuse.h). */
#ifndef ZC_PEER_REUSE_PRIV_H
#define ZC_PEER_REUSE_PRIV_H

#include "backend/layers/layer.h"
#include "base/worker.h"
#include "cluster/peer/client/loops.h"
#include "cluster/peer/peer_priv.h"
#include "cluster/peer/reuse/reuse.h"
#include "cluster/peer/reuse/reuse_table.h"

/* POST with a key as its body returns that record, or 404. POST with a record stores it. */
#define REUSE_TARGET "/v1/equivalents"
#define REUSE_LARGE ZC_MIB /* smaller files are not worth a request for a checksum or a copy */
#define REUSE_RENAMES 4    /* consecutive renames that are followed */
#define REUSE_NAMES (REUSE_RENAMES + REUSE_TEXTS)
#define REUSE_NODES 6 /* nodes that are asked for one piece of one name */
#define REUSE_LOOKUPS 1024
#define REUSE_WORKERS 8

/* The kinds of records. Their values are part of the keys, which are stored and sent. */
enum reuse_kind {
    /* A name -> the path and version from which it was renamed or copied. On the key's owner. */
    REUSE_ORIGIN = 1,
    /* A name -> the path and version under which the renaming node caches it. On that node. */
    REUSE_SUCCESSOR = 2,
    /* The new path of a renamed file or directory -> the old one, and the reverse. On all nodes. */
    REUSE_OLD_PATH = 3,
    REUSE_NEW_PATH = 4,
    /* A version and size -> a checksum or "", and the latest paths that had all three. On the key's
     * owner. */
    REUSE_CHECKSUM = 5,
    /* A source with strong checksums -> the digest of the ring that was notified. On all nodes. */
    REUSE_HAS_CHECKSUMS = 6,
};

struct zc_reuse {
    struct zc_fetch *fetch;
    uint64_t seed;
    struct reuse_table table;
    struct zc_worker workers[REUSE_WORKERS]; /* for work that may block */
    atomic_uint next_worker;
};

/* The search for the equivalent names of one object, which all its GETs share. */
struct reuse_lookup {
    atomic_uint refs;
    struct zc_objid id;
    const struct zc_backend *be; /* classifies the versions */
    /* The object's own name, then the equivalent ones. Constant once `ready` is set. */
    struct zc_fetch_file names[REUSE_NAMES];
    unsigned n;
    bool ready;             /* under the layer's lock */
    struct zc_list waiting; /* struct reuse_req; under the layer's lock */
};

struct reuse_layer {
    struct zc_layer layer;
    struct zc_reuse_source source;
    struct reuse_lookup *lookups[REUSE_LOOKUPS]; /* recent ones, by ID; under the layer's lock */
    _Atomic uint64_t announced_ring;
};

struct reuse_req {
    struct zc_layer_req base;
    const struct zc_reuse_source *source;
    struct zc_copied copied; /* of a directory rename */

    /* A GET ends when its transfer has ended, and also the lookup if this GET has started it. */
    atomic_uint unfinished;
    int err;
    struct reuse_lookup *lookup;
    struct search *search; /* waits for the store's response to this GET; or NULL */
    struct zc_list link;
    void (*ready)(struct reuse_req *r);

    /* The transfer. base.in.off and base.in.len are the range that remains. */
    struct zc_job job;
    unsigned name; /* index of the name for which nodes are asked */
    uint8_t nodes[REUSE_NODES][ZC_NODE_ID];
    unsigned n_nodes, next_node;
};

/* ---- reuse.c ---- */

struct zc_digest reuse_key(enum reuse_kind kind, const char *identity,
                           const struct zc_fetch_file *file);
struct zc_digest reuse_path_key(enum reuse_kind kind, const char *identity, const char *path);
/* Runs the job on a worker. Returns false after zc_reuse_stop. */
bool reuse_post(struct zc_reuse *reuse, struct zc_job *job);
/* Returns true if a file of this size in this source may have a checksum worth requesting. */
bool reuse_expects_checksum(struct zc_reuse *reuse, const char *identity, uint64_t size);
/* Records that a file or directory was renamed. `reuse` may be NULL. */
void reuse_note_rename(struct zc_reuse *reuse, const char *identity, const char *from,
                       const char *to);
/* Applies the record of the kind REUSE_OLD_PATH or REUSE_NEW_PATH of the path or its nearest
 * ancestor. Returns a path that the caller frees, or NULL. */
char *reuse_translate(struct zc_reuse *reuse, enum reuse_kind kind, const char *identity,
                      const char *path);
/* If this node has renamed the requested object in its cache, changes the request's path and
 * version accordingly. `reuse` may be NULL. */
void reuse_follow_renames(struct zc_reuse *reuse, struct peer_request *r);

/* ---- reuse_remote.c ---- */

/* Returns true for another node that is expected to respond. */
bool reuse_may_ask(struct zc_peer *p, const struct zc_cluster_node *node);
/* Stores a record on the owner of its key, or on all nodes. Neither waits. */
void reuse_publish(const struct zc_reuse_source *s, const struct reuse_record *record);
void reuse_broadcast(const struct zc_reuse_source *s, const struct reuse_record *record);
/* Requests a record from the owner of its key. `fn` is called once, possibly before this returns;
 * `record` is NULL if there is none or the request fails. */
typedef void reuse_record_fn(void *user, const struct reuse_record *record);
void reuse_query(const struct zc_reuse_source *s, struct zc_digest key, reuse_record_fn *fn,
                 void *user);
/* The handler of REUSE_TARGET. `user` is the struct peer_server. */
void reuse_serve(void *user, struct zc_server_req *q);

/* ---- reuse_lookup.c ---- */

/* Returns true if the object of a GET may have equivalent names. It sends no request. */
bool reuse_lookup_pays(const struct zc_reuse_source *s, const struct zc_req *get);
/* Sets r->lookup, unless memory is short, and calls `ready` once its names are known. */
void reuse_lookup(struct reuse_req *r, void (*ready)(struct reuse_req *r));
/* Continues r->search with the checksum in the GET's response, which may be NULL. */
void reuse_lookup_resume(struct reuse_req *r, const char *checksum);
void reuse_lookup_unref(struct reuse_lookup *l);
/* Finishes the transfer or the lookup of a GET. After both, the GET ends with r->err. */
void reuse_finish(struct reuse_req *r);

/* ---- reuse_read.c ---- */

/* Transfers the range of a GET from its equivalent names, and the remainder from the store. */
void reuse_read(struct reuse_req *r);

#endif
