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

struct when {
    struct tm tm;
    int64_t frac_ns, zone_s;
    bool year, month, day, time, zone, pm, am;
};

/* The number that n digits are. */
static int when_number(const char *s, size_t n)
{
    int v = 0;
    for (size_t i = 0; i < n; i++)
        v = v * 10 + (s[i] - '0');
    return v;
}

static size_t when_digits(const char *s)
{
    return strspn(s, "0123456789");
}

static int when_set_date(struct when *w, int year, int month, int day)
{
    if (w->year || w->month || w->day)
        return -EINVAL;
    w->tm.tm_year = year - 1900;
    w->tm.tm_mon = month - 1;
    w->tm.tm_mday = day;
    w->year = w->month = w->day = true;
    return 0;
}

static int when_set_time(struct when *w, int h, int m, int s)
{
    if (w->time)
        return -EINVAL;
    w->tm.tm_hour = h;
    w->tm.tm_min = m;
    w->tm.tm_sec = s;
    w->time = true;
    return 0;
}

/* ".987654" behind the seconds. Returns its length. */
static size_t when_fraction(struct when *w, const char *s)
{
    int64_t unit = ZC_NS_PER_S / 10;
    size_t n = (*s == '.' || *s == ',') ? when_digits(s + 1) : 0;
    for (size_t i = 1; i <= n; i++, unit /= 10)
        w->frac_ns += (s[i] - '0') * unit;
    return n ? n + 1 : 0;
}

/* "16:00", "16:00:00.5" */
static ssize_t when_clock(struct when *w, const char *s)
{
    int part[3] = {0};
    const char *at = s;
    for (int i = 0; i < 3; i++) {
        size_t n = when_digits(at);
        if (n == 0 || n > 2)
            return -EINVAL;
        part[i] = when_number(at, n);
        at += n;
        if (*at != ':')
            break;
        at += i < 2;
    }
    at += when_fraction(w, at);
    return when_set_time(w, part[0], part[1], part[2]) < 0 ? -EINVAL : at - s;
}

/* "+01:00", "-0530", "+01" */
static ssize_t when_offset(struct when *w, const char *s)
{
    size_t n = when_digits(s + 1), more = 0;
    if (n == 2 && s[3] == ':') {
        more = when_digits(s + 4);
        if (more != 2)
            return -EINVAL;
    }
    if (w->zone || (n != 2 && n != 4))
        return -EINVAL;
    int h = when_number(s + 1, 2), m = more     ? when_number(s + 4, 2)
                                       : n == 4 ? when_number(s + 3, 2)
                                                : 0;
    if (h > 23 || m > 59)
        return -EINVAL;
    w->zone = true;
    w->zone_s = (h * 60 + m) * 60 * (*s == '-' ? -1 : 1);
    return (ssize_t)(1 + n + (more ? 1 + more : 0));
}

/* "2026-11-23", "2026/11/23", "20261123" with "160000" behind its T, "23", "2026" */
static ssize_t when_numbers(struct when *w, const char *s, bool after_t)
{
    size_t n = when_digits(s);
    const char mark = s[n];
    if (mark == ':')
        return when_clock(w, s);
    if (after_t && (n == 4 || n == 6)) {
        size_t frac = n == 6 ? when_fraction(w, s + n) : 0;
        int r = when_set_time(w, when_number(s, 2), when_number(s + 2, 2),
                              n == 6 ? when_number(s + 4, 2) : 0);
        return r < 0 ? r : (ssize_t)(n + frac);
    }
    if (n == 4 && (mark == '-' || mark == '/')) {
        size_t month = when_digits(s + 5),
               day = s[5 + month] == mark ? when_digits(s + 6 + month) : 0;
        if (month == 0 || month > 2 || day == 0 || day > 2)
            return -EINVAL;
        int r = when_set_date(w, when_number(s, 4), when_number(s + 5, month),
                              when_number(s + 6 + month, day));
        return r < 0 ? r : (ssize_t)(6 + month + day);
    }
    if (n == 8)
        return when_set_date(w, when_number(s, 4), when_number(s + 4, 2), when_number(s + 6, 2)) < 0
                   ? -EINVAL
                   : 8;
    if (n <= 2 && !w->day) {
        w->tm.tm_mday = when_number(s, n);
        w->day = true;
        return (ssize_t)n;
    }
    if ((n == 4 || n == 2) && !w->year) { /* RFC 850 has two digits */
        w->tm.tm_year = when_number(s, n) + (n == 2 ? 100 : -1900);
        w->year = true;
        return (ssize_t)n;
    }
    return -EINVAL;
}

/* The names of months, days, zones and halves of a day. */
static int when_word(struct when *w, const char *s, size_t n)
{
    static const char months[] = "janfebmaraprmayjunjulaugsepoctnovdec",
                      days[] = "montuewedthufrisatsun";
    static const char *const zones[] = {"z", "utc", "gmt", "ut"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(zones); i++) {
        if (strlen(zones[i]) == n && strncasecmp(zones[i], s, n) == 0) {
            w->zone = true; /* Go writes "+0000 UTC" */
            return w->zone_s ? -EINVAL : 0;
        }
    }
    if (n == 2 && (strncasecmp(s, "am", 2) == 0 || strncasecmp(s, "pm", 2) == 0)) {
        w->pm = tolower((unsigned char)*s) == 'p';
        w->am = !w->pm;
        return 0;
    }
    for (int i = 0; n >= 3 && i < 12; i++) {
        if (strncasecmp(months + (ptrdiff_t)3 * i, s, 3) == 0 && !w->month) {
            w->tm.tm_mon = i;
            w->month = true;
            return 0;
        }
    }
    for (int i = 0; n >= 3 && i < 7; i++) {
        if (strncasecmp(days + (ptrdiff_t)3 * i, s, 3) == 0)
            return 0;
    }
    return -EINVAL;
}

static int when_read(struct when *w, const char *s)
{
    while (*s) {
        ssize_t n = 1;
        bool after_t = false;
        if ((*s == 'T' || *s == 't') && w->day && !w->time && isdigit((unsigned char)s[1])) {
            after_t = true;
            s++;
        }
        if (isdigit((unsigned char)*s))
            n = when_numbers(w, s, after_t);
        else if ((*s == '+' || *s == '-') && w->time)
            n = when_offset(w, s);
        else if (isalpha((unsigned char)*s)) {
            for (n = 0; isalpha((unsigned char)s[n]); n++)
                ;
            if (when_word(w, s, (size_t)n) < 0)
                return -EINVAL;
        } else if (!strchr(" ,-", *s))
            return -EINVAL;
        if (n < 0)
            return -EINVAL;
        s += n;
    }
    return w->year && w->month && w->day && w->time && w->zone ? 0 : -EINVAL;
}

/* timegm() would take the 40th of a month for a day of the next. */
static bool when_exists(struct when *w)
{
    struct tm *t = &w->tm;
    if (w->am || w->pm) {
        if (t->tm_hour < 1 || t->tm_hour > 12)
            return false;
        t->tm_hour = t->tm_hour % 12 + (w->pm ? 12 : 0);
    }
    return t->tm_year >= 70 && t->tm_year <= 361 && t->tm_mon >= 0 && t->tm_mon <= 11 &&
           t->tm_mday >= 1 && t->tm_mday <= 31 && t->tm_hour <= 23 && t->tm_min <= 59 &&
           t->tm_sec <= 60;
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
    if (strlen(s) > 60 || when_read(&w, s) < 0 || !when_exists(&w))
        return -EINVAL;
    *ns = (timegm(&w.tm) - w.zone_s) * ZC_NS_PER_S + w.frac_ns;
    return 0;
}
