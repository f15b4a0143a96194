/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connectivity checks of the data port between nodes. Gossip uses another port, can route through
 * third nodes and ignores which sources are mounted. Two nodes can therefore see each other as
 * alive and still both read every file from the store. So each node probes some other nodes on
 * their data port, soon after they appear and then once a minute, and logs each problem once.
 *
 * The probe is the call "hello" {"from": ID}. The response is {"sources": [identity...], "nodes":
 * N, "ring": HEX, "trouble": TEXT}: the responder's sources, its view of the ring, and any problem
 * that it has in reaching the caller's data port. A node that rejects the call is still reachable.
 */
#ifndef ZC_FLEET_CONNECTIVITY_H
#define ZC_FLEET_CONNECTIVITY_H

#include "control/fleet/calls.h"

#define ZC_CONTACTS_MAX 16 /* nodes that each node probes, and is probed by */
#define ZC_CONTACTS_TEXT 300

struct zc_contacts;

struct zc_contacts_config {
    struct zc_calls calls;
    /* Builds this node's response to "hello", without "trouble". Returns a new reference, or
     * NULL. */
    json_t *(*view)(void *user);
    void *user;
};

/* Returns NULL if memory is exhausted. */
struct zc_contacts *zc_contacts_new(const struct zc_contacts_config *cfg);
/* Starts probing on a background thread. Returns 0 or -errno. */
int zc_contacts_start(struct zc_contacts *r);
/* Waits for in-flight probes and frees the checker, so stop the network first. NULL is allowed. */
void zc_contacts_free(struct zc_contacts *r);

/* Runs one round: probes the nodes that are due and logs new problems. The background thread and
 * tests call it. */
void zc_contacts_round(struct zc_contacts *r, int64_t now_ns);
/* Builds the response to a "hello" call. Any thread may call it. */
json_t *zc_contacts_answer(struct zc_contacts *r, const json_t *question);
/* Writes the known problem with a node to buf, or "" if there is none, and returns buf. Any thread
 * may call it. */
const char *zc_contacts_trouble(struct zc_contacts *r, const uint8_t id[ZC_NODE_ID],
                                char buf[ZC_CONTACTS_TEXT]);

/* Returns {ID: reason} for the nodes whose data port this node cannot reach, or NULL if there are
 * none. Any thread may call it. */
json_t *zc_contacts_unreached(struct zc_contacts *r);
#endif
