/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cooperative read-ahead for large files that several nodes read sequentially at the same time.
 * Each node fetches the pieces that it owns before they are requested. All nodes then download
 * different parts of the file from the store in parallel, instead of all waiting for the same few
 * owners.
 *
 * A node detects such readers when an owner refers it to other receivers of a piece, or when two
 * nodes, possibly including itself, read the same piece within 10 s. The read-ahead grows with the
 * amount already read, so a brief look at a file does not download all of it. The read-ahead stops
 * when the cache has no space for it.
 *
 * Threads: any. Only peer_spread_end blocks.
 */
#ifndef ZC_PEER_READ_AHEAD_H
#define ZC_PEER_READ_AHEAD_H

#include "base/digest.h"
#include "cluster/membership/cluster.h"

#include <pthread.h>

#define PEER_SPREAD_FILES 16   /* files tracked; the least recently read is replaced */
#define PEER_SPREAD_PARALLEL 8 /* pieces in flight for each file */
#define PEER_SPREAD_MIN_SIZE (3 * ZC_CLUSTER_GROUP) /* files up to this size get no read-ahead */

struct zc_peer;
struct spread_file;

struct peer_spread {
    pthread_mutex_t lock;
    pthread_cond_t idle;
    struct spread_file *files[PEER_SPREAD_FILES];
    bool ended;
};

/* Identifies one version of an object. The functions below copy the strings. */
struct peer_spread_object {
    struct zc_digest id;
    const char *source, *path, *version;
    uint64_t size;
    uint64_t principal; /* of the reader; see zc_fetch_src_find_for */
};

void peer_spread_init(struct peer_spread *s);
/* Records that `node` is reading the piece at `off`, and will probably read the following
 * pieces. */
void peer_spread_read(struct zc_peer *p, const struct peer_spread_object *o, uint64_t off,
                      const uint8_t node[ZC_NODE_ID]);
/* Records that so many nodes are reading this object that an owner refers them to each other. */
void peer_spread_crowd(struct zc_peer *p, struct zc_digest object);
/* Returns true if several nodes are reading the object. */
bool peer_spread_is_crowded(struct peer_spread *s, struct zc_digest object);
/* Stops all read-ahead and waits for in-flight pieces. Call it after zc_fetch_shutdown. */
void peer_spread_end(struct peer_spread *s);
void peer_spread_free(struct peer_spread *s);

#endif
