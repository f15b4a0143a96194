/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The nodes that have recently requested the files of each directory from this owner. A node without
 * a share receives no requests, so only an owner can tell it that it does not read alone.
 *
 * Threads: any; nothing blocks. A lost update only delays the answer.
 */
#ifndef ZC_PEER_READERS_H
#define ZC_PEER_READERS_H

#include "cluster/peer/wire.h"

/* A node counts as a reader for so long after a request, which covers the pause between two epochs. */
#define PEER_READERS_NS (10 * ZC_NS_PER_S)

/* Starts zeroed. A directory replaces another one that has the same slot. */
struct peer_readers {
    struct peer_readers_slot {
        _Atomic uint64_t directory; /* a hash of its source and path */
        _Atomic uint64_t nodes;     /* a Bloom filter of their peer_node_tag */
        _Atomic uint64_t last;      /* the tag of the latest one */
        _Atomic int64_t at_ns;
    } slots[4096];
};

/* Records a request. Returns true if another node has requested a file of the same directory since
 * the requester's previous request. A job that has ended therefore counts for nothing. */
bool peer_readers_note(struct peer_readers *t, const struct peer_request *r, int64_t now_ns);

#endif
