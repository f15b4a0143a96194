/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listing that settles an inconclusive response about an object. It shows whether the object
 * exists, and unlike a HEAD, it has an error code if the store rejects the credentials.
 */
#include "backend/s3/internal.h"

#include "backend/layers/layers.h"

#include <errno.h>

struct settlement {
    struct s3_lookup lookup;
    struct s3_call *call;
};

/* Returns the key whose absence would explain a failed call, or NULL. */
static const char *doubtful_key(const struct s3_call *c)
{
    /* Proxies replace the store's errors with their own pages. */
    bool not_found = c->foreign && c->http.status == 404;
    /* A store hides the absence of a key from clients that may list only a prefix. */
    bool denied = c->http.status == 403 && strcmp(s3_call_error_code(c), "AccessDenied") == 0;
    if (s3_call_writes(c))
        return not_found ? c->required_key : NULL;
    return (not_found || denied) && !c->query ? c->key : NULL;
}

/* Replaces the response with the one that S3 specifies for a missing key. */
static void report_absence(struct s3_call *c)
{
    c->foreign = false;
    c->http.status = 404;
    c->xml = (struct s3_xml_error){.code = "NoSuchKey"};
    s3_call_error(c, 0);
}

static void settled(struct s3_lookup *l, int err)
{
    struct settlement *s = zc_container_of(l, struct settlement, lookup);
    struct s3_call *c = s->call;
    bool absent = l->presence == S3_KEY_ABSENT;
    c->listed = l->presence == S3_KEY_PRESENT;
    if (absent)
        report_absence(c);
    else if (c->listed)
        strcpy(c->response.etag, l->etag);
    else if (err == -ECANCELED || (zc_error_is_retryable(err) && err != -EBADMSG))
        c->message = l->page.call.message;
    s3_call_unnest(c);
    s3_page_free(&l->page);
    free(s);
    s3_call_settled(c, err == 0 && !absent);
}

bool s3_settle(struct s3_call *c)
{
    const char *key = s3_expiry_may_be_hidden(c) ? c->key : doubtful_key(c);
    struct settlement *s = key ? calloc(1, sizeof(*s)) : NULL;
    if (!s)
        return false;
    s->call = c;
    s->lookup.done = settled;
    s3_call_nest(c, &s->lookup.page.call);
    s3_lookup_start(&s->lookup, key);
    return true;
}
