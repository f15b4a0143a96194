/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conversion of gossip members to a cluster view: decodes their descriptors, assigns indices and
 * resolves duplicate IDs.
 *
 * An ID is duplicated for a few seconds when a node restarts, until gossip declares the old process
 * dead. It is duplicated permanently when a disk was cloned with its ID file. In both cases the
 * member that started last keeps the ID. The other node of a cloned pair detects the conflict and
 * generates a new ID.
 *
 * It is not thread-safe.
 */
#ifndef ZC_CLUSTER_MEMBERS_H
#define ZC_CLUSTER_MEMBERS_H

#include "cluster/membership/desc.h"
#include "cluster/membership/view.h"

/* One member as reported by gossip. */
struct cluster_seen {
    const char *name; /* gossip name; changes with every restart */
    uint8_t ip[16];   /* network byte order; 4 or 16 bytes are used */
    uint8_t ip_len;
    uint16_t port; /* gossip port */
    enum zc_cluster_state state;
    bool self;
    int64_t since_ns; /* when it entered `state` (zc_now_ns) */
    const uint8_t *meta;
    size_t meta_len;
};

/* A map from node IDs to indices; initialize it to zero. An ID keeps its index until the indices
 * run out, and then loses it only if its node is absent. */
struct cluster_indices {
    struct cluster_index {
        uint8_t id[ZC_NODE_ID];
        uint32_t index;
    } *all;       /* n entries sorted by ID, followed by entries with free indices */
    unsigned n;   /* number of IDs that have an index */
    unsigned end; /* one past the largest index assigned */
};
void cluster_indices_free(struct cluster_indices *x);
/* Looks up or assigns the index of an ID. Returns 0, -ENOMEM, or -ENOSPC if ZC_CLUSTER_NODES_MAX
 * indices are in use. */
int cluster_indices_of(struct cluster_indices *x, const uint8_t id[ZC_NODE_ID], uint32_t *index);

struct cluster_reading {
    struct zc_cluster_member *members; /* all gossip members, sorted by name */
    unsigned n;
    struct cluster_view *view; /* the alive or suspect members with compatible versions */
    bool copied;               /* another member with this node's id started later */
};

/* Builds a reading from the gossip members. `peer_protocol` is this node's version. Returns 0,
 * -ENOMEM, or -EINVAL if this node is not in `seen`. */
int cluster_read(struct cluster_indices *x, const struct cluster_seen *seen, unsigned n,
                 uint8_t peer_protocol, struct cluster_reading *out);
void cluster_reading_free(struct cluster_reading *r);

#endif
