/* SPDX-License-Identifier: Apache-2.0 */
/* Where a URL leads, and by which proxy. */
#ifndef ZC_NET_URL_H
#define ZC_NET_URL_H

#include "base/base.h"

struct zc_url {
    bool tls;
    char host[256]; /* without brackets */
    unsigned port;
    char authority[272]; /* as a Host header has it: without the scheme's own port */
    const char *rest;    /* path and query; points into the text */
};

/* Cuts an http or https URL. -EINVAL, also for one with a user, blanks or backslashes: readers of
   URLs do not agree on where that leads. */
int zc_url_parse(const char *text, struct zc_url *out);
/* Sets host and port alone, from "host:port", "[::1]:port" or "host" (port 0). -EINVAL. */
int zc_url_host(const char *s, size_t n, struct zc_url *out);

/* Does no_proxy or NO_PROXY cover the host and port? */
bool zc_url_is_direct(const struct zc_url *u);
/* The variable that names the proxy for a URL, as libcurl reads the environment; NULL: it has
   none. */
const char *zc_url_proxy(const char *text);

#endif
