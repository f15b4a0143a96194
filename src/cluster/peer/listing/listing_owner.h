/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The owner's side of shared listings: it lists directories for other nodes, merges concurrent
 * requests, and caches the pages.
 *
 * Threads: any. Only peer_listings_detach and peer_listings_free block; they must not overlap.
 */
#ifndef ZC_PEER_LISTING_OWNER_H
#define ZC_PEER_LISTING_OWNER_H

#include "cluster/peer/listing/listing_cache.h"
#include "cluster/peer/peer.h"
#include "net/server/server.h"

struct peer_listings;

/* A source that this node lists for others. */
struct listing_source {
    struct zc_backend *store;
    char *identity;
    bool any_credentials; /* see zc_peer_share_listings */
    /* Private. */
    struct peer_listings *all; /* NULL once it is detached */
    struct zc_list link, fills;
    unsigned users; /* fills, and calls that are submitting one */
};

/* Returns a number that is equal for sources that may see each other's listings, or 0 if the source
 * must not share listings. */
uint64_t peer_listing_group(const struct listing_source *source);

struct peer_listings *peer_listings_new(struct zc_peer *p); /* NULL if memory is exhausted */
/* Detaches all sources, and blocks like peer_listings_detach. Call it after the server is freed but
 * before the network is, because a listing that completes may send requests. NULL is allowed. */
void peer_listings_detach_all(struct peer_listings *all);
/* Call it after the network is freed; NULL is allowed. */
void peer_listings_free(struct peer_listings *all);
void peer_listings_attach(struct peer_listings *all, struct listing_source *source);
/* Cancels the source's listings for other nodes, and waits for their end. */
void peer_listings_detach(struct listing_source *source);
uint64_t peer_listings_bytes(struct peer_listings *all);

/* Handles another node's request. */
void peer_listings_serve(struct peer_listings *all, struct zc_server_req *q);
/* Handles another node's request for the location of a file. The backend caches locations. */
void peer_listings_serve_location(struct peer_listings *all, struct zc_server_req *q);
/* Handles another node's request for a page of a manifest. */
void peer_listings_serve_manifest(struct peer_listings *all, struct zc_server_req *q);
/* Answers this node's own query, made at now_ns, in the wire format. With LISTING_MISSING it may
 * return an incomplete page, which the caller must list and pass to peer_listings_publish. */
struct listing_page *peer_listings_query(struct peer_listings *all,
                                         const struct listing_query *query, int64_t now_ns,
                                         struct zc_buf *response);
/* Completes a page and answers its waiters. `result` is NULL if the listing has failed. */
void peer_listings_publish(struct listing_source *source, struct listing_page *page,
                           const struct zc_result *result);

#endif
