/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Can this node and its neighbours exchange data? Gossip finds nodes over another port, through
 * other nodes, and whatever sources they show; so two nodes may be "alive" for each other and read
 * all files from the store twice. Each node therefore asks some others for a word over the port for
 * data, soon after they appeared and then once a minute, and logs what does not fit, once.
 *
 * A question "hello" {"from": ID} is answered by {"sources": [identity...], "nodes": N, "ring":
 * HEX, "trouble": TEXT}: the sources that the node shows, the ring that it sees, and what it knows
 * of the asker's port. A node of an earlier version refuses the question, which shows that it is
 * reached.
 */
#ifndef ZC_FLEET_CONTACTS_H
#define ZC_FLEET_CONTACTS_H

#include "fleet/calls.h"

#define ZC_CONTACTS_MAX 16 /* so many others are asked by each node, and each is asked by as many */
#define ZC_CONTACTS_TEXT 300

struct zc_contacts;

struct zc_contacts_config {
    struct zc_calls calls;
    /* What this node answers, but for "trouble". A new reference, or NULL. */
    json_t *(*view)(void *user);
    void *user;
};

/* NULL without memory. */
struct zc_contacts *zc_contacts_new(const struct zc_contacts_config *cfg);
/* Asks from now on, on a thread of its own. 0 or -errno. */
int zc_contacts_start(struct zc_contacts *r);
/* Waits for questions that are on their way: end the network first. NULL is allowed. */
void zc_contacts_free(struct zc_contacts *r);

/* One round: asks those whose time has come, and logs what is new. For the thread, and for
   tests. */
void zc_contacts_round(struct zc_contacts *r, int64_t now_ns);
/* The answer to "hello". Any thread. */
json_t *zc_contacts_answer(struct zc_contacts *r, const json_t *question);
/* What is wrong with a node; "" when nothing is known to be. Any thread. Returns buf. */
const char *zc_contacts_trouble(struct zc_contacts *r, const uint8_t id[ZC_NODE_ID],
                                char buf[ZC_CONTACTS_TEXT]);

/* {ID: why} of the nodes that this one cannot reach for data; NULL when there are none. Any thread. */
json_t *zc_contacts_unreached(struct zc_contacts *r);
#endif
