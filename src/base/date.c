/* SPDX-License-Identifier: Apache-2.0 */
/* The parser and the formatter of dates. The parser reads the fields itself, because strptime makes
 * the parsing of a listing more than a tenth slower, and curl_getdate is no faster. */
#include "base/date.h"

#include "base/units.h"

#include <errno.h>
#include <string.h>

/* Reads a field of n digits. */
static bool date_field(const char *s, size_t n, unsigned min, unsigned max, int *out)
{
    uint64_t v;
    if (zc_parse_uintn(s, n, min, max, &v) < 0)
        return false;
    *out = (int)v;
    return true;
}

static bool date_time_of_day(const char *s, struct tm *tm)
{
    return date_field(s, 2, 0, 23, &tm->tm_hour) && s[2] == ':' &&
           date_field(s + 3, 2, 0, 59, &tm->tm_min) && s[5] == ':' &&
           date_field(s + 6, 2, 0, 60, &tm->tm_sec);
}

/* This function and the next store the year and the month as they are written, counted from 1. */
static bool date_http(const char *s, size_t n, struct tm *tm)
{
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    if (n != 29 || memcmp(s + 3, ", ", 2) != 0 || memcmp(s + 25, " GMT", 4) != 0)
        return false;
    for (int i = 0; i < 12; i++) {
        if (memcmp(&months[(size_t)i * 3], s + 8, 3) == 0)
            tm->tm_mon = i + 1;
    }
    return tm->tm_mon && date_field(s + 5, 2, 1, 31, &tm->tm_mday) &&
           date_field(s + 12, 4, 1970, 2261, &tm->tm_year) && date_time_of_day(s + 17, tm);
}

static bool date_iso(const char *s, size_t n, struct tm *tm, int64_t *fraction_ns)
{
    if (n < 20 || s[4] != '-' || s[7] != '-' || s[10] != 'T')
        return false;
    size_t i = 19;
    if (s[i] == '.') {
        int64_t unit = ZC_NS_PER_S / 10;
        for (i++; i < n && s[i] >= '0' && s[i] <= '9'; i++, unit /= 10)
            *fraction_ns += (s[i] - '0') * unit;
    }
    return i + 1 == n && s[i] == 'Z' && date_field(s, 4, 1970, 2261, &tm->tm_year) &&
           date_field(s + 5, 2, 1, 12, &tm->tm_mon) && date_field(s + 8, 2, 1, 31, &tm->tm_mday) &&
           date_time_of_day(s + 11, tm);
}

/* Returns the days since 1970-01-01. timegm does not serve, because it counts leap seconds in a time
 * zone such as right/UTC, and a time can be part of a file's version. */
static int64_t date_days(int year, int month, int day)
{
    static const int before_month[] = {0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334};
    int last = month > 2 ? year : year - 1; /* the last year whose February is over */
    int leap_days = last / 4 - last / 100 + last / 400 - (1969 / 4 - 1969 / 100 + 1969 / 400);
    return (year - 1970) * 365 + leap_days + before_month[month - 1] + day - 1;
}

int zc_date_parse(const char *s, size_t n, int64_t *ns)
{
    struct tm tm = {0};
    int64_t fraction_ns = 0;
    if (!date_http(s, n, &tm) && !date_iso(s, n, &tm, &fraction_ns))
        return -EINVAL;
    int64_t hours = date_days(tm.tm_year, tm.tm_mon, tm.tm_mday) * 24 + tm.tm_hour;
    *ns = ((hours * 60 + tm.tm_min) * 60 + tm.tm_sec) * ZC_NS_PER_S + fraction_ns;
    return 0;
}

/* The names are English, because zcache never calls setlocale. */
void zc_date_format_http(int64_t unix_s, char out[30])
{
    time_t t = (time_t)unix_s;
    struct tm tm;
    if (!gmtime_r(&t, &tm) || strftime(out, 30, "%a, %d %b %Y %H:%M:%S GMT", &tm) == 0)
        out[0] = '\0';
}
