/* SPDX-License-Identifier: Apache-2.0 */
/* URL parsing and proxy selection. */
#ifndef ZC_NET_URL_H
#define ZC_NET_URL_H

#include "base/base.h"

struct zc_url {
    bool tls;
    char host[256]; /* as libcurl normalizes it, without brackets */
    unsigned port;
    char authority[272]; /* value for the Host header; omits the scheme's default port */
    const char *rest;    /* path and query; points into the parsed string */
};

/* Parses an http or https URL. Returns -EINVAL if it is malformed or contains user information,
 * whitespace or backslashes, because URL parsers disagree on the host of such URLs. */
int zc_url_parse(const char *text, struct zc_url *out);
/* Makes a reference, such as a redirect's Location, absolute and removes its fragment. The caller
 * frees the result. Returns NULL if the reference is malformed or memory is exhausted. */
char *zc_url_resolve(const char *base, const char *reference);

/* Returns true if no_proxy or NO_PROXY matches the URL's host and port. */
bool zc_url_is_direct(const struct zc_url *u);
/* Returns the name of the environment variable from which libcurl takes the proxy for this URL, or
 * NULL if no proxy applies. */
const char *zc_url_proxy(const char *text);

#endif
