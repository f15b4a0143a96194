/* SPDX-License-Identifier: Apache-2.0 */
/* Parsing and formatting of decimal numbers and of human-readable sizes, durations and ratios. */
#ifndef ZC_UNITS_H
#define ZC_UNITS_H

#include "base/base.h"

/* Parses a size. "100GiB", "100Gi" and "100G" use powers of 1024; "100GB" uses powers of 1000. The
 * unit is B, K, M, G, T, P or E, in either case and optionally after a space. The number may be a
 * fraction ("1.5T"); without a unit it counts bytes. Returns -ERANGE above 2^63 - 1. */
int zc_parse_size(const char *s, uint64_t *bytes);
/* Parses a duration such as "250ms", "60s", "5min", "2 hours", "7d" or "1h30m" into nanoseconds. A
 * number without a unit counts seconds. */
int zc_parse_duration(const char *s, int64_t *ns);
/* Parses a ratio: "0.1", "0,1" and "10%" all give 0.1. Returns -ERANGE outside [0, 1]. */
int zc_parse_ratio(const char *s, double *ratio);
/* Parses a decimal integer in [min, max]. */
int zc_parse_uint(const char *s, uint64_t min, uint64_t max, uint64_t *out);
/* The same for n bytes that need not end with a NUL. */
int zc_parse_uintn(const char *s, size_t n, uint64_t min, uint64_t max, uint64_t *out);
/* Parses the decimal digits at *s, up to `end`, and advances *s past all of them. Returns 0,
 * -EINVAL if there are none, or -ERANGE above `max`. */
int zc_parse_digits(const char **s, const char *end, uint64_t max, uint64_t *out);
/* Formats a size like "1.5 GiB" into buf, which must hold at least 24 bytes. Returns buf. */
const char *zc_format_size(uint64_t bytes, char *buf, size_t n);

#endif
