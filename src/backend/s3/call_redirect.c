/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Redirected reads of objects (AIStore, Hugging Face buckets). The URL in Location carries its own
 * authorization, so the request to it has neither credentials nor an encryption key. It keeps the
 * range and the conditions, and its response passes the same version check as the store's.
 */
#include "backend/s3/internal.h"

#include <errno.h>

void s3_redirect_header(struct s3_call *c, const char *line, size_t n)
{
    const char *value;
    size_t len;
    if (zc_http_header_is(line, n, "Location", &value, &len)) {
        free(c->redirect.location);
        c->redirect.location = strndup(value, len);
    }
}

void s3_redirect_reset(struct s3_call *c)
{
    free(c->redirect.location);
    free(c->redirect.url);
    c->redirect = (struct s3_redirect){0};
}

/* A request to another region needs a new signature instead (call.c). */
static bool names_another_region(const struct s3_call *c)
{
    const char *region = c->xml.region[0] ? c->xml.region : c->response.region;
    return c->s3->capabilities.amazon || strcmp(c->xml.code, "PermanentRedirect") == 0 ||
           (region[0] && strcmp(region, c->address->region) != 0);
}

static void remove_credentials(struct s3_call *c)
{
    static const char *const kept[] = {"Accept-Encoding", "If-Match",   "If-Unmodified-Since",
                                       "Range",           "User-Agent", NULL};
    size_t n = 0;
    for (const char **line = c->headers; *line; line++) {
        if (s3_one_of(*line, strcspn(*line, ":;"), kept))
            c->headers[n++] = *line;
    }
    c->headers[n] = NULL;
}

int s3_redirect_prepare(struct s3_call *c)
{
    struct s3_redirect *r = &c->redirect;
    zc_autofree char *location = zc_steal_ptr(&r->location);
    if (!location || !http_is_redirect(c->http.status) || !c->key || s3_call_writes(c))
        return 0;
    if (!r->url) {
        r->from_store = c->response.has_request_id || c->xml.code[0];
        if (names_another_region(c) || (!r->from_store && atomic_load(&c->s3->sends_request_ids)))
            return 0;
        r->policy = (struct http_redirects){.store = c->address->base,
                                            .endpoints = c->s3->redirect_endpoints};
    }
    char *url;
    struct zc_error why;
    int err = http_redirect_follow(&r->policy, c->http.url, location, &url, &why);
    /* A proxy's redirect to its login page is an outage, not a final error. */
    if (err == -EIO && !r->from_store)
        return 0;
    if (err < 0)
        return zc_error_set(&c->message, r->from_store ? err : -EREMOTE, "s3://%s/%.300s: %.500s",
                            c->s3->bucket, c->key, why.text);
    free(r->url);
    r->url = url;
    remove_credentials(c);
    return 1;
}
