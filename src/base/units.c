/* SPDX-License-Identifier: Apache-2.0 */
#include "base/units.h"

#include <ctype.h>
#include <errno.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* Digits with at most one point, as a number; *end is what follows. strtod would also take hex,
   "inf" and the locale's comma. */
static int units_number(const char *s, long double *out, const char **end)
{
    long double v = 0, scale = 1;
    bool digit = false, point = false;
    for (;; s++) {
        if (isdigit((unsigned char)*s)) {
            digit = true;
            v = v * 10 + (*s - '0');
            if (point)
                scale *= 10;
        } else if (*s == '.' && !point) {
            point = true;
        } else {
            break;
        }
    }
    if (!digit)
        return -EINVAL;
    *out = v / scale;
    *end = s;
    return 0;
}

struct units_unit {
    const char *word;
    long double factor;
};

/* One number with its unit, in capitals or not, with or without blanks between and behind them. *s
   becomes what follows. */
static int units_one(const char **s, const struct units_unit *units, size_t n, long double *out)
{
    const char *unit;
    if (units_number(*s, out, &unit) < 0)
        return -EINVAL;
    unit += strspn(unit, " ");
    size_t len = 0;
    while (isalpha((unsigned char)unit[len]))
        len++;
    for (size_t i = 0; i < n; i++) {
        if (strlen(units[i].word) != len || strncasecmp(unit, units[i].word, len) != 0)
            continue;
        *out *= units[i].factor;
        *s = unit + len + strspn(unit + len, " ");
        return 0;
    }
    return -EINVAL;
}

int zc_parse_size(const char *s, uint64_t *bytes)
{
    /* One letter means what it does in df, ls and truncate. */
    static const struct units_unit units[] = {
        {"B", 1},         {"K", 0x1p10L},   {"Ki", 0x1p10L},  {"KiB", 0x1p10L}, {"KB", 1e3L},
        {"M", 0x1p20L},   {"Mi", 0x1p20L},  {"MiB", 0x1p20L}, {"MB", 1e6L},     {"G", 0x1p30L},
        {"Gi", 0x1p30L},  {"GiB", 0x1p30L}, {"GB", 1e9L},     {"T", 0x1p40L},   {"Ti", 0x1p40L},
        {"TiB", 0x1p40L}, {"TB", 1e12L},    {"P", 0x1p50L},   {"Pi", 0x1p50L},  {"PiB", 0x1p50L},
        {"PB", 1e15L},    {"E", 0x1p60L},   {"Ei", 0x1p60L},  {"EiB", 0x1p60L}, {"EB", 1e18L},
        {"byte", 1},      {"bytes", 1},     {"", 1},
    };
    long double v;
    if (units_one(&s, units, ZC_ARRAY_SIZE(units), &v) < 0 || *s)
        return -EINVAL;
    if (v > (long double)INT64_MAX)
        return -ERANGE;
    *bytes = (uint64_t)(v + 0.5L);
    return 0;
}

/* Seconds, or numbers with units one behind the other, as nanoseconds. */
static int units_duration(const char *s, long double *sum)
{
    static const struct units_unit units[] = {
        {"ns", 1},
        {"us", 1e3L},
        {"usec", 1e3L},
        {"usecs", 1e3L},
        {"ms", 1e6L},
        {"msec", 1e6L},
        {"msecs", 1e6L},
        {"millis", 1e6L},
        {"millisecond", 1e6L},
        {"milliseconds", 1e6L},
        {"s", 1e9L},
        {"sec", 1e9L},
        {"secs", 1e9L},
        {"second", 1e9L},
        {"seconds", 1e9L},
        {"m", 60e9L},
        {"min", 60e9L},
        {"mins", 60e9L},
        {"minute", 60e9L},
        {"minutes", 60e9L},
        {"h", 3600e9L},
        {"hr", 3600e9L},
        {"hrs", 3600e9L},
        {"hour", 3600e9L},
        {"hours", 3600e9L},
        {"d", 86400e9L},
        {"day", 86400e9L},
        {"days", 86400e9L},
        {"w", 604800e9L},
        {"wk", 604800e9L},
        {"wks", 604800e9L},
        {"week", 604800e9L},
        {"weeks", 604800e9L},
    };
    static const struct units_unit seconds[] = {{"", 1e9L}};
    const char *end = s;
    long double v;
    if (units_one(&end, seconds, ZC_ARRAY_SIZE(seconds), sum) == 0 && !*end)
        return 0;
    *sum = 0;
    do {
        if (units_one(&s, units, ZC_ARRAY_SIZE(units), &v) < 0)
            return -EINVAL;
        *sum += v;
    } while (*s);
    return 0;
}

int zc_parse_duration(const char *s, int64_t *ns)
{
    long double sum;
    if (units_duration(s, &sum) < 0)
        return -EINVAL;
    if (sum > (long double)INT64_MAX)
        return -ERANGE;
    *ns = (int64_t)(sum + 0.5L);
    return 0;
}

int zc_parse_ratio(const char *s, double *ratio)
{
    long double v;
    char text[32];
    const char *end;
    size_t n = strlen(s), comma = strcspn(s, ",");
    if (n >= sizeof(text))
        return -EINVAL;
    /* No share has thousands to part, so a comma is a point. */
    memcpy(text, s, n + 1);
    if (comma < n)
        text[comma] = '.';
    if (units_number(text, &v, &end) < 0)
        return -EINVAL;
    end += strspn(end, " ");
    if (strcmp(end, "%") == 0)
        v /= 100;
    else if (*end)
        return -EINVAL;
    if (v > 1)
        return -ERANGE;
    *ratio = (double)v;
    return 0;
}

int zc_parse_digits(const char **s, const char *end, uint64_t max, uint64_t *out)
{
    const char *p = *s;
    uint64_t v = 0;
    bool overflow = false;
    for (; p < end && *p >= '0' && *p <= '9'; p++)
        overflow = overflow || ckd_mul(&v, v, 10) || ckd_add(&v, v, *p - '0');
    if (p == *s)
        return -EINVAL;
    *s = p;
    if (overflow || v > max)
        return -ERANGE;
    *out = v;
    return 0;
}

int zc_parse_uintn(const char *s, size_t n, uint64_t min, uint64_t max, uint64_t *out)
{
    const char *end = s + n;
    uint64_t v;
    int r = zc_parse_digits(&s, end, max, &v);
    if (s != end)
        return -EINVAL;
    if (r < 0)
        return r;
    if (v < min)
        return -ERANGE;
    *out = v;
    return 0;
}

int zc_parse_uint(const char *s, uint64_t min, uint64_t max, uint64_t *out)
{
    return zc_parse_uintn(s, strlen(s), min, max, out);
}

const char *zc_format_size(uint64_t bytes, char *buf, size_t n)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    double v = (double)bytes;
    size_t u = 0;
    while (v >= 1024 && u + 1 < ZC_ARRAY_SIZE(units)) {
        v /= 1024;
        u++;
    }
    if (u == 0)
        snprintf(buf, n, "%u B", (unsigned)bytes);
    else
        snprintf(buf, n, "%.1f %s", v, units[u]);
    return buf;
}
