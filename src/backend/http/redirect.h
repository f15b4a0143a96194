/* SPDX-License-Identifier: Apache-2.0 */
/* The rules for following a store's redirects. The functions are pure, and accept untrusted input. */
#ifndef ZC_BACKEND_HTTP_REDIRECT_H
#define ZC_BACKEND_HTTP_REDIRECT_H

#include "base/error.h"

#define HTTP_REDIRECTS_MAX 5

/* Does the status ask the client to repeat its request at the URL in Location? */
bool http_is_redirect(int status);

/* Do two URLs have the same scheme, host and port? Credentials go only to the store's origin. */
bool http_same_origin(const char *a, const char *b);

/* The redirects of one request. */
struct http_redirects {
    const char *store; /* any URL of the store's origin, which is always allowed */
    /* The other allowed origins, as comma-separated URLs. A host "*.example.com" matches all
     * subdomains. NULL allows every origin. */
    const char *endpoints;
    unsigned count; /* redirects followed so far */
};

/* Resolves the Location of the response to a request for `from`, and counts the redirect. The caller
 * frees *target. Returns 0, -ENOMEM, -EACCES if the target leaves TLS or is not allowed, or -EIO if
 * it is invalid or one too many. The message never shows a path or a query, which may be signed. */
int http_redirect_follow(struct http_redirects *redirects, const char *from, const char *location,
                         char **target, struct zc_error *err);

#endif
