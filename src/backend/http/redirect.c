/* SPDX-License-Identifier: Apache-2.0 */
/* The resolution and validation of redirect targets. */
#include "backend/http/redirect.h"

#include "base/text.h"
#include "net/client/url.h"

#include <errno.h>
#include <stdio.h>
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

static bool redirect_host_matches(const char *pattern, const char *host)
{
    if (strncmp(pattern, "*.", 2) != 0)
        return strcasecmp(pattern, host) == 0;
    size_t suffix = strlen(pattern + 1), n = strlen(host);
    /* libcurl decodes escapes in a host name, and might then see another name. */
    return n > suffix && !strchr(host, '%') && strcasecmp(host + n - suffix, pattern + 1) == 0;
}

static bool redirect_is_listed(const char *endpoints, const struct zc_url *target)
{
    while (*endpoints) {
        char text[512];
        struct zc_url allowed;
        size_t n = strcspn(endpoints, ",");
        snprintf(text, sizeof(text), "%.*s", (int)n, endpoints);
        if (zc_url_parse(text, &allowed) == 0 && allowed.tls == target->tls &&
            allowed.port == target->port && redirect_host_matches(allowed.host, target->host))
            return true;
        endpoints += n + (endpoints[n] == ',');
    }
    return false;
}

/* Makes a reference absolute. Dot segments stay, because they can be part of an object's key. */
static char *redirect_resolve(const struct zc_url *base, const char *location)
{
    const char *scheme = base->tls ? "https" : "http";
    int n = (int)strcspn(location, "#");
    if (location[strcspn(location, ":/?#")] == ':')
        return strndup(location, (size_t)n);
    if (strncmp(location, "//", 2) == 0)
        return zc_text_format("%s:%.*s", scheme, n, location);
    if (location[0] == '/')
        return zc_text_format("%s://%s%.*s", scheme, base->authority, n, location);
    const char *path = base->rest + (base->rest[0] == '/');
    int kept = (int)strcspn(path, "?#");
    while (location[0] != '?' && kept > 0 && path[kept - 1] != '/')
        kept--;
    return zc_text_format("%s://%s/%.*s%.*s", scheme, base->authority, kept, path, n, location);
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
    zc_autofree char *url = redirect_resolve(&base, location);
    if (!url)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (zc_url_parse(url, &next) < 0)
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
