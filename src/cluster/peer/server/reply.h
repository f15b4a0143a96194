/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deferred responses of the peer server, which wait for an event without occupying a thread. The
 * status is always 200, so the body carries the outcome.
 *
 * Threads: any. Nothing blocks.
 */
#ifndef ZC_PEER_REPLY_H
#define ZC_PEER_REPLY_H

#include "base/list.h"
#include "net/server/server.h"

#include <pthread.h>

struct peer_reply;

struct peer_replies {
    pthread_mutex_t lock;     /* protects these members and every reply */
    struct zc_list suspended; /* replies whose connection waits for the body */
    bool stopped;
};

void peer_replies_init(struct peer_replies *all);
/* Aborts current and future replies that have no body. Call it before the server is freed. */
void peer_replies_stop(struct peer_replies *all);
/* Call it after the server is freed and every reply is sent. */
void peer_replies_free(struct peer_replies *all);

/* Defers the response to q; exactly one peer_reply_send must follow. Returns NULL if memory is
 * exhausted, and the server then closes the connection. */
struct peer_reply *peer_reply_defer(struct peer_replies *all, struct zc_server_req *q);
/* Sends a copy of `body` and releases the reply. NULL or a failed buffer aborts the response. */
void peer_reply_send(struct peer_reply *reply, const struct zc_buf *body);

#endif
