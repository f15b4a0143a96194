/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parser for the expiry times that credential providers return.
 *
 * AWS's Python tools accept whatever python-dateutil can parse, so credential processes print many
 * formats: all forms of ISO 8601, the output of `date -u` and `date -R`, HTTP dates, and seconds
 * since the epoch. A time without a zone is rejected, because it could be off by hours.
 */
#include "backend/aws/provider.h"

#include "base/timestamp.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <strings.h>

enum { YEAR = 1, MONTH = 2, DAY = 4, CLOCK = 8, ZONE = 16, DATE = YEAR | MONTH | DAY };

struct parsed_time {
    struct tm tm;
    int64_t frac_ns;
    unsigned has;
};

/* The components of a time, which may come in any order. The first entry is used that matches and
 * does not repeat a field. */
static const struct part {
    const char *format; /* The format for strptime. */
    /* The number of leading digits: exactly this many, or 1 to this many with `or_less`. */
    size_t digits;
    bool or_less;
    unsigned provides, needs;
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
    {"%y", 2, false, YEAR}, /* The two-digit year of RFC 850. */
    {"%z", 0, false, ZONE, CLOCK},
    {"%b", 0, false, MONTH},
    {"%a", 0, false, 0},
};

static size_t count_digits(const char *s)
{
    return strspn(s, "0123456789");
}

/* Parses the fraction after the seconds (".987654"), if there is one, and returns the rest. */
static const char *parse_fraction(struct parsed_time *w, const char *s)
{
    if ((*s != '.' && *s != ',') || !count_digits(s + 1))
        return s;
    for (int64_t unit = ZC_NS_PER_S / 10; count_digits(++s); unit /= 10)
        w->frac_ns += (*s - '0') * unit;
    return s;
}

/* Parses one component at the start of `s`. Returns the rest, or NULL if no entry matches. */
static const char *parse_component(struct parsed_time *w, const char *s)
{
    size_t n = count_digits(s);
    for (const struct part *p = parts; p < parts + ZC_ARRAY_SIZE(parts); p++) {
        struct tm tm = w->tm;
        bool fits = p->or_less ? n >= 1 && n <= p->digits : n == p->digits;
        if (!fits || w->has & p->provides || ~w->has & p->needs)
            continue;
        const char *end = strptime(s, p->format, &tm);
        if (!end || count_digits(end))
            continue;
        w->tm = tm;
        w->has |= p->provides;
        /* Skip the rest of a longer abbreviation, such as "Sept". */
        while (isalpha((unsigned char)*s) && isalpha((unsigned char)*end))
            end++;
        return p->provides == CLOCK ? parse_fraction(w, end) : end;
    }
    return NULL;
}

/* Parses a token that strptime does not handle: a name of UTC, AM or PM, or a separator. Returns
 * the rest, or NULL. */
static const char *parse_word(struct parsed_time *w, const char *s)
{
    static const char *const zones[] = {"utc", "gmt", "ut", "z"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(zones); i++) {
        if (strncasecmp(s, zones[i], strlen(zones[i])) != 0)
            continue;
        w->has |= ZONE; /* A zone may have been seen already: Go writes "+0000 UTC". */
        return w->tm.tm_gmtoff ? NULL : s + strlen(zones[i]);
    }
    bool pm = strncasecmp(s, "pm", 2) == 0;
    if ((pm || strncasecmp(s, "am", 2) == 0) && w->tm.tm_hour >= 1 && w->tm.tm_hour <= 12) {
        w->tm.tm_hour = w->tm.tm_hour % 12 + (pm ? 12 : 0);
        return s + 2;
    }
    const char *separators = " ,-";
    if (w->has & CLOCK)
        separators = " ,";
    else if (w->has & DAY)
        separators = " ,-Tt";
    return strchr(separators, *s) ? s + 1 : NULL;
}

int s3_decode_time(const char *s, int64_t *ns)
{
    static const char json[] = "/Date("; /* PowerShell's JSON format, in milliseconds. */
    struct parsed_time w = {0};
    size_t n = count_digits(s);
    if (!s[n] && (n == 10 || n == 13)) {
        *ns = zc_timestamp_from_ms(strtoll(s, NULL, 10) * (n == 10 ? 1000 : 1));
        return 0;
    }
    if (strncmp(s, json, strlen(json)) == 0 && count_digits(s + strlen(json)) == 13) {
        *ns = zc_timestamp_from_ms(strtoll(s + strlen(json), NULL, 10));
        return strcmp(s + strlen(json) + 13, ")/") == 0 ? 0 : -EINVAL;
    }
    while (s && *s) {
        const char *end = *s == ' ' ? NULL : parse_component(&w, s);
        s = end ? end : parse_word(&w, s);
    }
    int64_t zone_s = w.tm.tm_gmtoff;
    if (!s || w.has != (DATE | CLOCK | ZONE) || w.tm.tm_year < 70 || llabs(zone_s) >= 24 * 3600)
        return -EINVAL;
    *ns = zc_timestamp(timegm(&w.tm) - zone_s, w.frac_ns);
    return 0;
}
