/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of recent writers. The node that recently wrote a file has the data on its disk, so it
 * is asked before the store. The table has a fixed size, and new entries overwrite old entries. A
 * wrong entry only costs one request to that node.
 *
 * Threads: any.
 */
#ifndef ZC_PEER_WRITERS_H
#define ZC_PEER_WRITERS_H

#include "cluster/membership/cluster.h"
#include "cluster/peer/peer.h"

#include <pthread.h>
#include <stdatomic.h>

struct peer_writers {
    pthread_mutex_t lock;
    _Atomic(struct peer_writer *) of; /* allocated with the first entry */
};

void peer_writers_init(struct peer_writers *w);
void peer_writers_free(struct peer_writers *w);
/* Records that `node` made the change `c`. */
void peer_writers_note(struct peer_writers *w, const struct zc_peer_change *c,
                       const uint8_t node[ZC_NODE_ID]);
/* Finds the node that wrote the file or, failing that, the node that last wrote in its directory.
 * Returns false if neither is known. */
bool peer_writers_find(struct peer_writers *w, const char *source, const char *path,
                       uint8_t node[ZC_NODE_ID]);

#endif
