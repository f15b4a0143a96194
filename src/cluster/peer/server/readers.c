/* SPDX-License-Identifier: Apache-2.0 */
/* An owner's table of the nodes that read each directory. */
#include "cluster/peer/server/readers.h"

#include <string.h>

bool peer_readers_note(struct peer_readers *t, const struct peer_request *r, int64_t now_ns)
{
    /* Other requests may come from an owner, on behalf of the only reader. */
    if (!r->has_node || r->reach != ZC_REACH_STORE || r->prio == ZC_PRIO_WARM)
        return false;
    const char *slash = strrchr(r->path, '/');
    uint64_t directory = zc_hash64(zc_hash64(0, r->source, strlen(r->source)), r->path,
                                   slash ? (size_t)(slash - r->path) : 0);
    uint64_t node = peer_node_tag(r->node), bits = 1ULL << node % 64 | 1ULL << (node >> 8) % 64;
    struct peer_readers_slot *slot = &t->slots[directory % ZC_ARRAY_SIZE(t->slots)];
    bool is_recent = slot->directory == directory && now_ns - slot->at_ns < PEER_READERS_NS;
    uint64_t before = is_recent ? slot->nodes : 0;
    slot->directory = directory;
    slot->nodes = before | bits;
    slot->at_ns = now_ns;
    return atomic_exchange(&slot->last, node) != node && (before & bits) == bits;
}
