/* SPDX-License-Identifier: Apache-2.0 */
/* The dates of HTTP headers and of listings. They depend on neither the locale nor the time
 * zone. */
#ifndef ZC_DATE_H
#define ZC_DATE_H

#include "base/base.h"

/* Parses "Sun, 06 Nov 1994 08:49:37 GMT" (RFC 9110's preferred form) or "1994-11-06T08:49:37.123Z"
 * into nanoseconds since the epoch. Returns 0 or -EINVAL. */
int zc_date_parse(const char *s, size_t n, int64_t *ns);
/* Formats a time in the first of these forms. */
void zc_date_format_http(int64_t unix_s, char out[30]);

#endif
