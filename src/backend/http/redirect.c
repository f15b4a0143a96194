/* SPDX-License-Identifier: Apache-2.0 */
/* The resolution and validation of redirect targets. */
#include "backend/http/redirect.h"

#include "net/client/url.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

bool http_is_redirect(int status)
{
    return status == 301 || status == 302 || status == 303 || status == 307 || status == 308;
}

bool http_same_origin(const char *a, const char *b)
{
    struct zc_url x, y;
    return zc_url_parse(a, &x) == 0 && zc_url_parse(b, &y) == 0 && x.tls == y.tls &&
           x.port == y.port && strcasecmp(x.host, y.host) == 0;
}

static bool redirect_is_below(const char *host, const char *domain)
{
    size_t suffix = strlen(domain), n = strlen(host);
    /* After '%' comes the zone of an IPv6 address, which can be any text. */
    return n > suffix + 1 && !strchr(host, '%') && host[n - suffix - 1] == '.' &&
           strcasecmp(host + n - suffix, domain) == 0;
}

static bool redirect_is_listed(const char *endpoints, const struct zc_url *target)
{
    while (*endpoints) {
        char text[512];
        struct zc_url allowed;
        size_t n = strcspn(endpoints, ",");
        snprintf(text, sizeof(text), "%.*s", (int)n, endpoints);
        char *wildcard = strstr(text, "://*.");
        if (wildcard) /* libcurl takes no '*' in a host name */
            memmove(wildcard + 3, wildcard + 5, strlen(wildcard + 5) + 1);
        if (zc_url_parse(text, &allowed) == 0 && allowed.tls == target->tls &&
            allowed.port == target->port &&
            (wildcard ? redirect_is_below(target->host, allowed.host)
                      : strcasecmp(target->host, allowed.host) == 0))
            return true;
        endpoints += n + (endpoints[n] == ',');
    }
    return false;
}

int http_redirect_follow(struct http_redirects *redirects, const char *from, const char *location,
                         char **target, struct zc_error *err)
{
    struct zc_url base, next;
    if (zc_url_parse(from, &base) < 0 || !location[0])
        return zc_error_set(err, -EIO, "the store sends a redirect without a target");
    if (redirects->count >= HTTP_REDIRECTS_MAX)
        return zc_error_set(err, -EIO,
                            "%s redirects the request more than %d times: check the store and its "
                            "proxies for a loop",
                            base.authority, HTTP_REDIRECTS_MAX);
    zc_autofree char *url = zc_url_resolve(from, location);
    if (!url || zc_url_parse(url, &next) < 0)
        return zc_error_set(err, -EIO, "%s redirects to something that is not an HTTP URL",
                            base.authority);
    if (base.tls && !next.tls)
        return zc_error_set(err, -EACCES,
                            "%s redirects to http://%s, which does not use TLS: configure the "
                            "store to redirect to https://",
                            base.authority, next.authority);
    if (redirects->endpoints && !http_same_origin(redirects->store, url) &&
        !redirect_is_listed(redirects->endpoints, &next))
        return zc_error_set(
            err, -EACCES,
            "%s redirects to %s://%s, which is not allowed: add it to "
            "--redirect-endpoints, or for a volume to the chart's value 'endpoints'",
            base.authority, next.tls ? "https" : "http", next.authority);
    redirects->count++;
    *target = zc_steal_ptr(&url);
    return 0;
}
