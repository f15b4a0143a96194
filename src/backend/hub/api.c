/* SPDX-License-Identifier: Apache-2.0 */
/* An operation that consists of one call to the Hub's API. */
#include "backend/hub/internal.h"

#include <string.h>

struct api_op {
    struct http_op op;
    struct http_call call;
};

static void api_done(struct http_call *c, int err)
{
    http_op_end(c->op, err, &c->message);
}

struct http_call *hub_api_call(struct hub *h, struct zc_req *req, enum http_call_kind kind,
                               int (*check)(struct http_call *))
{
    bool is_model = strchr(h->repository, '/') == strrchr(h->repository, '/');
    struct api_op *a = http_op_new(&h->store, req, sizeof(*a), NULL);
    if (!a)
        return NULL;
    http_call_init(&a->call, &a->op, kind);
    a->call.check = check;
    a->call.done = api_done;
    zc_buf_addf(&a->call.url, "%s/api/%s%s", h->store.endpoint, is_model ? "models/" : "",
                h->repository);
    return &a->call;
}
