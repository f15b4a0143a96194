/* SPDX-License-Identifier: Apache-2.0 */
/* Deferred responses, as streams that stay suspended until their body is known. */
#include "cluster/peer/server/reply.h"

#include <string.h>

#define REPLY_BLOCK (32 * ZC_KIB)

struct peer_reply {
    struct zc_list link;
    struct peer_replies *all;
    struct zc_server_req *request; /* NULL once the server has released the stream */
    bool sent;                     /* `body` is final */
    struct zc_buf body;
};

static void reply_free(struct peer_reply *reply)
{
    zc_buf_free(&reply->body);
    free(reply);
}

static ssize_t reply_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    struct peer_reply *reply = arg;
    pthread_mutex_lock(&reply->all->lock);
    bool sent = reply->sent, waits = !sent && !reply->all->stopped;
    if (waits && zc_list_empty(&reply->link)) {
        zc_list_push_back(&reply->all->suspended, &reply->link);
        zc_server_suspend(reply->request);
    }
    pthread_mutex_unlock(&reply->all->lock);
    if (waits)
        return 0;
    if (!sent || reply->body.failed)
        return ZC_SERVER_BREAK;
    if (pos >= reply->body.len)
        return ZC_SERVER_END;
    size_t n = ZC_MIN(max, reply->body.len - (size_t)pos);
    memcpy(buf, reply->body.p + pos, n);
    return (ssize_t)n;
}

static void reply_released(void *arg)
{
    struct peer_reply *reply = arg;
    struct peer_replies *all = reply->all;
    pthread_mutex_lock(&all->lock);
    zc_list_del(&reply->link);
    reply->request = NULL;
    if (reply->sent)
        reply_free(reply);
    pthread_mutex_unlock(&all->lock);
}

struct peer_reply *peer_reply_defer(struct peer_replies *all, struct zc_server_req *q)
{
    struct peer_reply *reply = malloc(sizeof(*reply));
    if (!reply)
        return NULL;
    *reply = (struct peer_reply){.all = all, .request = q};
    zc_list_init(&reply->link);
    if (zc_server_stream(q, 200, ZC_SERVER_UNKNOWN_LENGTH, REPLY_BLOCK, reply_read, reply_released,
                         reply) == 0)
        return reply;
    reply_free(reply);
    return NULL;
}

void peer_reply_send(struct peer_reply *reply, const struct zc_buf *body)
{
    struct peer_replies *all = reply->all;
    reply->body.failed = !body || body->failed;
    if (body && body->len)
        zc_buf_add(&reply->body, body->p, body->len);
    pthread_mutex_lock(&all->lock);
    reply->sent = true;
    if (!reply->request) {
        reply_free(reply);
    } else if (!zc_list_empty(&reply->link)) {
        zc_list_del(&reply->link);
        zc_server_resume(reply->request);
    }
    pthread_mutex_unlock(&all->lock);
}

void peer_replies_init(struct peer_replies *all)
{
    pthread_mutex_init(&all->lock, NULL);
    zc_list_init(&all->suspended);
}

void peer_replies_stop(struct peer_replies *all)
{
    pthread_mutex_lock(&all->lock);
    all->stopped = true;
    zc_list_drain (struct peer_reply, reply, &all->suspended, link)
        zc_server_resume(reply->request);
    pthread_mutex_unlock(&all->lock);
}

void peer_replies_free(struct peer_replies *all)
{
    pthread_mutex_destroy(&all->lock);
}
