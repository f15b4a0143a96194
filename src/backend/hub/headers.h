/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers for the Hub's response headers. They accept untrusted input. */
#ifndef ZC_HUB_HEADERS_H
#define ZC_HUB_HEADERS_H

#include "base/base.h"

#define HUB_PAUSE_MAX_S 3600 /* the Hub itself asks for at most 300 */

/* Returns the seconds until the exhausted limits of a RateLimit header, such as
 * `"resolvers";r=0;t=172`, are reset. Returns -1 if it names no such limit. */
int hub_rate_limit_s(const char *header);

/* Finds the next page in a Link header. Returns 1 with its URL, which has a query and which the caller
 * frees, 0 if there is no next page, -EBADMSG or -ENOMEM. */
int hub_next_page(const char *header, char **target);

#endif
