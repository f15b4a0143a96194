/* SPDX-License-Identifier: Apache-2.0 */
/* The sharing of manifests (backend/manifest.h), so that one node lists a commit for its cluster. */
#ifndef ZC_PEER_MANIFEST_SHARE_H
#define ZC_PEER_MANIFEST_SHARE_H

#include "cluster/peer/peer.h"

/* One attempt to complete the manifest of a source. Other nodes can read that manifest while the
 * source has the wrapper of zc_peer_share_listings, whose arguments the first members repeat. */
struct zc_manifest_share {
    struct zc_peer *peer;
    struct zc_backend *store;
    char *identity;
    bool any_credentials;

    /* Private, and initially zero. */
    struct zc_cluster_node supplier;
    bool has_supplier;
    int64_t give_up_ns; /* the end of the wait for the next page, or 0 */
    int64_t led_ns;     /* when this node last decided to request a page from the store */
    uint32_t led_pages; /* pages that it has requested since it became the leader */
    unsigned nodes;     /* the size of the cluster at the last search */
};

enum zc_manifest_step {
    ZC_MANIFEST_RECEIVED, /* another node has sent the page */
    ZC_MANIFEST_WAIT,     /* another node is obtaining it; call again after a delay */
    ZC_MANIFEST_LIST,     /* request it from the store */
};

/* Looks for the manifest's next page in the cluster, and sets the manifest's role. `page` receives
 * bytes that are not validated. Blocks for some seconds at most. */
enum zc_manifest_step zc_peer_next_manifest_page(struct zc_manifest_share *share,
                                                 struct zc_buf *page);

#endif
