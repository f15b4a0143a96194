/* SPDX-License-Identifier: Apache-2.0 */
/* An asynchronous POST to another node, with a buffered response. */
#ifndef ZC_PEER_POST_H
#define ZC_PEER_POST_H

#include "base/buf.h"
#include "cluster/peer/peer.h"

struct peer_post {
    const char *target;
    const struct zc_buf *body; /* must stay unchanged until done() */
    int64_t timeout_ns;
    unsigned loop;
    /* Runs on the event loop. `response` is valid during the call; it is NULL unless a complete
     * response with the status 200 has arrived. */
    void (*done)(void *user, const struct zc_buf *response);
    void *user;
};

/* Starts the request from any thread. Returns 0, or a negative errno without calling done(). */
int peer_post_start(struct zc_peer *p, const struct zc_cluster_node *to,
                    const struct peer_post *post);

#endif
