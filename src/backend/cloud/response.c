/* SPDX-License-Identifier: Apache-2.0 */
/* The interpretation of responses that is the same for all services. */
#include "backend/cloud/bucket.h"

#include <errno.h>

int cloud_check_status(struct http_call *c)
{
    const struct cloud_api *api = cloud_bucket_of(c->op)->api;
    if (!api->has_evidence(c))
        return http_response_foreign(c);
    return c->http.status == 200 || http_is_redirect(c->http.status) ? 0 : api->error(c);
}

int cloud_check_parsed(struct http_call *c, int result)
{
    if (result != -EBADMSG || c->message.code)
        return result;
    if (!cloud_bucket_of(c->op)->api->has_evidence(c))
        return http_response_foreign(c);
    return zc_error_set(&c->message, result, "the response is malformed: check %s",
                        c->op->store->protocol->endpoint_setting);
}

int cloud_error(struct http_call *c, const char *description)
{
    int status = c->http.status;
    bool transient = status == 408 || status == 429 || (status >= 500 && status != 501);
    return zc_error_set(&c->message, transient ? -EAGAIN : -EIO, "%s answers HTTP %d: %.400s",
                        c->op->store->endpoint, status, description);
}

int cloud_error_no_bucket(struct http_call *c, const char *noun)
{
    const struct cloud_bucket *b = cloud_bucket_of(c->op);
    /* A bucket that disappears is an outage. -ENOENT would be cached as the absence of its files. */
    return zc_error_set(&c->message, atomic_load(&b->exists) ? -EREMOTE : -ENOENT,
                        "the %s %s does not exist at %s: check its name", noun, b->name,
                        b->store.endpoint);
}
