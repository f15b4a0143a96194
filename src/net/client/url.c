/* SPDX-License-Identifier: Apache-2.0 */
/* The parsing and resolution of http and https URLs. libcurl does both, so zcache checks the same
 * host that libcurl then connects to. */
#include "net/client/url.h"

#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Dot segments can be part of an object's key. */
#define URL_FLAGS CURLU_PATH_AS_IS

/* libcurl would accept or repair some of these characters. */
static bool url_is_plain(const char *text)
{
    for (const unsigned char *c = (const unsigned char *)text; *c; c++)
        if (*c <= ' ' || *c == 0x7f || *c == '\\')
            return false;
    return true;
}

static int url_read_host_and_port(CURLU *url, struct zc_url *out)
{
    /* curl_free is free(3), because zcache gives libcurl no allocator of its own. */
    zc_autofree char *host = NULL, *zone = NULL, *port = NULL;
    if (curl_url_get(url, CURLUPART_HOST, &host, 0) ||
        curl_url_get(url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT))
        return -EINVAL;
    curl_url_get(url, CURLUPART_ZONEID, &zone, 0);
    const char *name = host + (*host == '[');
    int n = snprintf(out->host, sizeof(out->host), "%.*s%s%s", (int)strcspn(name, "]"), name,
                     zone ? "%" : "", zone ? zone : "");
    out->port = (unsigned)strtoul(port, NULL, 10);
    return n < (int)sizeof(out->host) && out->port > 0 ? 0 : -EINVAL;
}

int zc_url_parse(const char *text, struct zc_url *out)
{
    out->tls = strncasecmp(text, "https://", 8) == 0;
    if ((!out->tls && strncasecmp(text, "http://", 7) != 0) || !url_is_plain(text))
        return -EINVAL;
    const char *s = text + (out->tls ? 8 : 7);
    size_t n = strcspn(s, "/?#");
    if (n == 0 || n >= sizeof(out->authority) || s[n - 1] == ':' || memchr(s, '@', n))
        return -EINVAL;
    CURLU *url = curl_url();
    int r = curl_url_set(url, CURLUPART_URL, text, URL_FLAGS) ? -EINVAL
                                                              : url_read_host_and_port(url, out);
    curl_url_cleanup(url);
    if (r < 0)
        return r;
    out->rest = s + n;
    const char *colon = memrchr(s, ':', n);
    if (out->port == (out->tls ? 443 : 80) && colon && s[n - 1] != ']')
        n = (size_t)(colon - s);
    snprintf(out->authority, sizeof(out->authority), "%.*s", (int)n, s);
    return 0;
}

char *zc_url_resolve(const char *base, const char *reference)
{
    char *text = NULL;
    CURLU *url = curl_url();
    if (url_is_plain(reference) && !curl_url_set(url, CURLUPART_URL, base, URL_FLAGS) &&
        !curl_url_set(url, CURLUPART_URL, reference, URL_FLAGS) &&
        !curl_url_set(url, CURLUPART_FRAGMENT, NULL, 0))
        curl_url_get(url, CURLUPART_URL, &text, 0);
    curl_url_cleanup(url);
    return text;
}
