/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list holds names, each with all names below it, addresses, networks (10.0.0.0/8) and * for
 * all, separated by commas or blanks. Each may have a port, and then is for that one only. libcurl reads most of that by itself, but not a star before a
 * name, which other programs follow, and some of its releases stop at the first blank. So it is
 * read here, for requests and for `zcache doctor` alike.
 */
#include "net/url.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

/* An address as 4 or 16 bytes; how many, or 0. */
static size_t proxy_address(const char *text, unsigned char out[16])
{
    return inet_pton(AF_INET, text, out) == 1 ? 4 : inet_pton(AF_INET6, text, out) == 1 ? 16 : 0;
}

/* Is the address the entry's, or in the entry's network? */
static bool proxy_in_network(const unsigned char *addr, size_t size, char *entry)
{
    unsigned char net[16];
    char *slash = strchr(entry, '/'), *end = "";
    unsigned long bits = size * 8;
    if (slash) {
        *slash = '\0';
        bits = strtoul(slash + 1, &end, 10);
    }
    if (*end || bits > size * 8 || proxy_address(entry, net) != size)
        return false;
    size_t whole = bits / 8, rest = bits % 8;
    return memcmp(addr, net, whole) == 0 &&
           (rest == 0 || ((addr[whole] ^ net[whole]) >> (8 - rest)) == 0);
}

/* Is the name the entry's, or below it? "*.lan" and ".lan" are "lan"; "s3.*" is all that begins so. */
static bool proxy_below(const char *host, const char *entry)
{
    entry += *entry == '*';
    entry += *entry == '.';
    size_t h = strlen(host), n = strlen(entry);
    if (n > 1 && entry[n - 1] == '*')
        return strncasecmp(host, entry, n - 1) == 0;
    return n && n <= h && strcasecmp(host + h - n, entry) == 0 &&
           (n == h || host[h - n - 1] == '.');
}

/* Cuts off what an entry may have around the host: "http://", brackets, a path, ":9000". False: the entry
   is for another port. */
static bool proxy_cut(char **entry, unsigned port)
{
    char *s = *entry, *scheme = strstr(s, "://"), *end = "";
    if (scheme) {
        s = scheme + 3;
        s[strcspn(s, "/")] = '\0';
    }
    char *close = *s == '[' ? strchr(s, ']') : NULL, *colon = strrchr(close ? close : s, ':');
    if (close) {
        *close = '\0';
        s++;
    } else if (colon && strchr(s, ':') != colon) {
        colon = NULL; /* an address of IPv6 */
    }
    *entry = s;
    if (!colon)
        return true;
    *colon = '\0';
    return strtoul(colon + 1, &end, 10) == port && !*end;
}

static bool proxy_entry_covers(char *entry, const char *host, unsigned port)
{
    unsigned char addr[16];
    size_t size = proxy_address(host, addr);
    if (!proxy_cut(&entry, port))
        return false;
    return strcmp(entry, "*") == 0 || (size && proxy_in_network(addr, size, entry)) ||
           ((!size || strchr(entry, '*')) && proxy_below(host, entry));
}

bool zc_url_is_direct(const struct zc_url *u)
{
    static const char between[] = ", \t";
    char entry[256];
    const char *list = getenv("no_proxy");
    if (!list || !list[0])
        list = getenv("NO_PROXY");
    if (!list)
        return false;
    for (; *(list += strspn(list, between)); list += strcspn(list, between)) {
        size_t n = strcspn(list, between);
        if (n >= sizeof(entry))
            continue;
        memcpy(entry, list, n);
        entry[n] = '\0';
        if (proxy_entry_covers(entry, u->host, u->port))
            return true;
    }
    return false;
}

const char *zc_url_proxy(const char *text)
{
    /* HTTP_PROXY in capitals is not read: a web server's clients could set it. */
    static const char *const names[2][5] = {
        {"http_proxy", "all_proxy", "ALL_PROXY"},
        {"https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"},
    };
    struct zc_url u;
    if (!text || zc_url_parse(text, &u) < 0 || zc_url_is_direct(&u))
        return NULL;
    for (const char *const *name = names[u.tls]; *name; name++) {
        const char *v = getenv(*name);
        if (v && v[0])
            return *name;
    }
    return NULL;
}
