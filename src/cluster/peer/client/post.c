/* SPDX-License-Identifier: Apache-2.0 */
/* An asynchronous POST to another node, with a buffered response. */
#include "cluster/peer/client/post.h"
#include "cluster/peer/peer_priv.h"

#include <errno.h>

struct post_call {
    struct peer_post post;
    struct zc_http http;
    struct zc_net_tls tls;
    char pinned[64];
    struct zc_buf url, response;
};

static void post_free(struct post_call *call)
{
    zc_buf_free(&call->url);
    zc_buf_free(&call->response);
    free(call);
}

static int post_data(struct zc_http *http, const void *p, size_t n)
{
    struct post_call *call = http->user;
    return zc_buf_add(&call->response, p, n);
}

static void post_done(struct zc_http *http, int err)
{
    struct post_call *call = http->user;
    call->post.done(call->post.user, err == 0 && http->status == 200 ? &call->response : NULL);
    post_free(call);
}

int peer_post_start(struct zc_peer *p, const struct zc_cluster_node *to,
                    const struct peer_post *post)
{
    struct post_call *call = post->body->failed ? NULL : calloc(1, sizeof(*call));
    if (!call)
        return -ENOMEM;
    call->post = *post;
    call->response.max = ZC_SERVER_BODY_MAX;
    int r = peer_url(p, to, &call->url, &call->tls, call->pinned);
    if (r == 0)
        r = zc_buf_adds(&call->url, post->target);
    call->http = (struct zc_http){.method = "POST",
                                  .url = call->url.p,
                                  .tls = call->tls.cert_pem ? &call->tls : NULL,
                                  .body = post->body->p,
                                  .body_len = post->body->len,
                                  .stall_ns = post->timeout_ns,
                                  .deadline_ns = zc_now_ns() + post->timeout_ns,
                                  .direct = true,
                                  .loop = post->loop,
                                  .data = post_data,
                                  .done = post_done,
                                  .user = call};
    if (r == 0)
        r = zc_net_start(p->net, &call->http);
    if (r < 0)
        post_free(call);
    return r;
}
