/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Times as providers of credentials write them. AWS's tools for Python take whatever python-dateutil
 * reads, so commands print what is at hand: ISO 8601 in all its forms, the output of `date -u` and
 * `date -R`, the date of an HTTP header, a number of seconds. A time without its zone is none: it may be
 * hours off.
 */
#include "aws/provider.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <strings.h>

enum { YEAR = 1, MONTH = 2, DAY = 4, CLOCK = 8, ZONE = 16, DATE = YEAR | MONTH | DAY };

struct when {
    struct tm tm;
    int64_t frac_ns;
    unsigned has;
};

/* What a time is made of, in any order. The first part counts that fits, and has nothing twice. */
static const struct part {
    const char *format; /* of strptime */
    size_t digits;      /* at its beginning: from 1 on if `or_less` */
    bool or_less;
    unsigned gives, needs;
} parts[] = {
    {"%Y-%m-%d", 4, false, DATE},
    {"%Y/%m/%d", 4, false, DATE},
    {"%Y%m%d", 8, false, DATE},
    {"%H:%M:%S", 2, true, CLOCK},
    {"%H:%M", 2, true, CLOCK},
    {"%H%M%S", 6, false, CLOCK, DATE},
    {"%H%M", 4, false, CLOCK, DATE},
    {"%d", 2, true, DAY},
    {"%Y", 4, false, YEAR},
    {"%y", 2, false, YEAR}, /* RFC 850 */
    {"%z", 0, false, ZONE, CLOCK},
    {"%b", 0, false, MONTH},
    {"%a", 0, false, 0},
};

static size_t when_digits(const char *s)
{
    return strspn(s, "0123456789");
}

/* Skips ".987654" behind the seconds. */
static const char *when_fraction(struct when *w, const char *s)
{
    if ((*s != '.' && *s != ',') || !when_digits(s + 1))
        return s;
    for (int64_t unit = ZC_NS_PER_S / 10; when_digits(++s); unit /= 10)
        w->frac_ns += (*s - '0') * unit;
    return s;
}

/* These read what s begins with, and return what follows it, or NULL. */
static const char *when_part(struct when *w, const char *s)
{
    size_t n = when_digits(s);
    for (const struct part *p = parts; p < parts + ZC_ARRAY_SIZE(parts); p++) {
        struct tm tm = w->tm;
        bool fits = p->or_less ? n >= 1 && n <= p->digits : n == p->digits;
        if (!fits || w->has & p->gives || ~w->has & p->needs)
            continue;
        const char *end = strptime(s, p->format, &tm);
        if (!end || when_digits(end))
            continue;
        w->tm = tm;
        w->has |= p->gives;
        while (isalpha((unsigned char)*s) && isalpha((unsigned char)*end)) /* "Sept" */
            end++;
        return p->gives == CLOCK ? when_fraction(w, end) : end;
    }
    return NULL;
}

/* What strptime does not know: the names of UTC, the halves of a day, and what stands between
   parts. */
static const char *when_word(struct when *w, const char *s)
{
    static const char *const zones[] = {"utc", "gmt", "ut", "z"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(zones); i++) {
        if (strncasecmp(s, zones[i], strlen(zones[i])) != 0)
            continue;
        w->has |= ZONE; /* Go writes "+0000 UTC" */
        return w->tm.tm_gmtoff ? NULL : s + strlen(zones[i]);
    }
    bool pm = strncasecmp(s, "pm", 2) == 0;
    if ((pm || strncasecmp(s, "am", 2) == 0) && w->tm.tm_hour >= 1 && w->tm.tm_hour <= 12) {
        w->tm.tm_hour = w->tm.tm_hour % 12 + (pm ? 12 : 0);
        return s + 2;
    }
    return strchr(w->has & CLOCK ? " ," : w->has & DAY ? " ,-Tt" : " ,-", *s) ? s + 1 : NULL;
}

int s3_decode_time(const char *s, int64_t *ns)
{
    static const char json[] = "/Date("; /* PowerShell's, in milliseconds */
    struct when w = {0};
    size_t n = when_digits(s);
    if (!s[n] && (n == 10 || n == 13)) {
        *ns = strtoll(s, NULL, 10) * (n == 10 ? ZC_NS_PER_S : ZC_NS_PER_MS);
        return 0;
    }
    if (strncmp(s, json, strlen(json)) == 0 && when_digits(s + strlen(json)) == 13) {
        *ns = strtoll(s + strlen(json), NULL, 10) * ZC_NS_PER_MS;
        return strcmp(s + strlen(json) + 13, ")/") == 0 ? 0 : -EINVAL;
    }
    while (s && *s) {
        const char *end = *s == ' ' ? NULL : when_part(&w, s);
        s = end ? end : when_word(&w, s);
    }
    int64_t zone_s = w.tm.tm_gmtoff;
    if (!s || w.has != (DATE | CLOCK | ZONE) || w.tm.tm_year < 70 || w.tm.tm_year > 361 ||
        llabs(zone_s) >= 24 * 3600)
        return -EINVAL;
    *ns = (timegm(&w.tm) - zone_s) * ZC_NS_PER_S + w.frac_ns;
    return 0;
}
