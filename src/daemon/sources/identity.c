/* SPDX-License-Identifier: Apache-2.0 */
/* Normalization of a source's URL and endpoint into its identity. */
#include "daemon/sources/identity.h"
#include "base/buf.h"
#include "base/text.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <string.h>

static void add_lower(struct zc_buf *b, const char *p, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        char c = (char)tolower((unsigned char)p[i]);
        zc_buf_add(b, &c, 1);
    }
}

/* Appends a bracketed IPv6 address in canonical form, so that "[0:0::1]" becomes "[::1]". Returns
 * false if `host` is not an IPv6 address. */
static bool add_ipv6(struct zc_buf *b, const char *host, size_t n)
{
    char text[INET6_ADDRSTRLEN];
    struct in6_addr a;
    if (n < 3 || n - 2 >= sizeof(text) || host[0] != '[' || host[n - 1] != ']')
        return false;
    memcpy(text, host + 1, n - 2);
    text[n - 2] = 0;
    if (inet_pton(AF_INET6, text, &a) != 1 || !inet_ntop(AF_INET6, &a, text, sizeof(text)))
        return false;
    zc_buf_addf(b, "[%s]", text);
    return true;
}

/* Appends a store's endpoint, SCHEME://HOST[:PORT][/PATH], in normalized form. */
static void add_service(struct zc_buf *b, const char *service)
{
    const char *sep = strstr(service, "://");
    if (!sep) {
        zc_buf_adds(b, service);
        return;
    }
    const char *host = sep + 3, *end = host + strcspn(host, "/");
    const char *default_port = strncasecmp(service, "https:", 6) == 0 ? ":443" : ":80";
    size_t n = (size_t)(end - host), path = strlen(end);
    const char *port = memrchr(host, ':', n);
    if (port && memchr(port, ']', (size_t)(end - port)))
        port = NULL; /* the colon belongs to an IPv6 address */
    size_t host_n = port ? (size_t)(port - host) : n, port_n = n - host_n;
    if (port_n == 1 || (port_n == strlen(default_port) && memcmp(port, default_port, port_n) == 0))
        port_n = 0;
    while (path && end[path - 1] == '/')
        path--;
    add_lower(b, service, (size_t)(host - service));
    if (!add_ipv6(b, host, host_n))
        add_lower(b, host, host_n);
    if (port_n)
        zc_buf_add(b, port, port_n);
    zc_buf_add(b, end, path);
}

/* Appends a source URL. In hdfs://HOST:PORT/PATH the host is lowercased. A nameservice, which has
 * no port, is case-sensitive and stays unchanged. */
static void add_url(struct zc_buf *b, const char *url)
{
    const char *sep = strstr(url, "://");
    const char *host = sep ? sep + 3 : url;
    size_t n = strcspn(host, "/");
    bool hdfs = sep && sep - url >= 4 && memcmp(sep - 4, "hdfs", 4) == 0;
    if (!hdfs || !memchr(host, ':', n)) {
        zc_buf_adds(b, url);
        return;
    }
    add_lower(b, url, (size_t)(host - url) + n);
    zc_buf_adds(b, host + n);
}

char *zc_source_identity(const char *url, const char *service)
{
    zc_autobuf struct zc_buf b = {0};
    add_url(&b, url);
    if (service) {
        zc_buf_adds(&b, " at ");
        add_service(&b, service);
    }
    return b.failed ? NULL : zc_buf_steal(&b);
}

char *zc_source_identity_as_spelled(const char *url, const char *service)
{
    zc_autobuf struct zc_buf b = {0};
    zc_buf_adds(&b, url);
    if (service)
        zc_buf_addf(&b, " at %s", service);
    return b.failed ? NULL : zc_buf_steal(&b);
}

const char *zc_identity_endpoint(const char *identity, const char *url, const char *scope)
{
    size_t before = (scope ? strlen(scope) + strlen("[] ") : 0) + strlen(url) + strlen(" at ");
    return identity + strnlen(identity, before);
}

char *zc_identity_cache_name(const char *identity, const char *commit, const char *revision)
{
    const char *at = *commit ? strstr(identity, commit) : NULL;
    if (!at)
        return strdup(identity);
    return zc_text_format("%.*s%s%s", (int)(at - identity), identity, revision,
                          at + strlen(commit));
}
