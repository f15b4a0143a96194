/* SPDX-License-Identifier: Apache-2.0 */
/* The interpretation of responses that is the same for all services. */
#include "backend/cloud/bucket.h"

#include <errno.h>

int cloud_check_status(struct http_call *c)
{
    const struct cloud_api *api = cloud_bucket_of(c->op)->api;
    bool succeeded = http_call_writes(c) ? c->http.status / 100 == 2 : c->http.status == 200;
    if (!api->has_evidence(c))
        return http_response_foreign(c);
    return succeeded || http_is_redirect(c->http.status) ? 0 : api->error(c);
}

int cloud_check_lookup(struct http_call *c, struct cloud_object *out)
{
    if (c->http.status != 200)
        return cloud_check_status(c);
    *out = (struct cloud_object){0};
    return cloud_check_parsed(c, cloud_bucket_of(c->op)->api->parse_lookup(c, out));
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
    if (status == 507 && http_call_writes(c))
        return zc_error_set(&c->message, -ENOSPC,
                            "the store is full (%.400s): delete files, or raise its capacity",
                            description);
    return zc_error_set(&c->message, transient ? -EAGAIN : -EIO, "%s answers HTTP %d: %.400s",
                        c->op->store->endpoint, status, description);
}

int cloud_error_refused(struct http_call *c, const char *cause, const char *description,
                        const char *remedy)
{
    return zc_error_set(&c->message, -EACCES, "%s (%.400s): %s", cause, description, remedy);
}

int cloud_error_protected(struct http_call *c, const char *cause, const char *description,
                          const char *remedy)
{
    if (c->kind == HTTP_CALL_DELETE)
        return cloud_error_refused(c, cause, description, remedy);
    /* The protected object may be the empty one that open(O_EXCL) has just created. */
    return zc_error_set(&c->message, -EACCES,
                        "%s (%.400s): mount with --write-back, so that cp and tar store a new file "
                        "in one write; to replace this one, %s",
                        cause, description, remedy);
}

int cloud_error_no_bucket(struct http_call *c, const char *noun)
{
    const struct cloud_bucket *b = cloud_bucket_of(c->op);
    /* A bucket that disappears is an outage. -ENOENT would be cached as the absence of its files. */
    return zc_error_set(&c->message, atomic_load(&b->exists) ? -EREMOTE : -ENOENT,
                        "the %s %s does not exist at %s: check its name", noun, b->name,
                        b->store.endpoint);
}
