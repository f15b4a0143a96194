/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Version tokens. An object's ETag proves its bytes: "e" and the ETag, quotes included. Stores
 * exist that have none (gateways over a file system, for files that were put there by hand), or
 * whose ETags prove nothing (etag.c): "t", the seconds of its last modification and its size.
 * Listings tell the time with milliseconds and headers without, so that seconds are all that can be
 * compared; a second overwrite within one second that keeps the size goes unseen there.
 */
#include "backend/aws/text.h"

#include "base/units.h"
#include "base/utf8.h"
#include "net/client/text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* ---- storage classes ---- */

bool s3_text_archived(const char *class, size_t n)
{
    return (n == 7 && memcmp(class, "GLACIER", 7) == 0) ||
           (n == 12 && memcmp(class, "DEEP_ARCHIVE", 12) == 0);
}

void s3_text_class(const char *class, size_t n, char out[S3_CLASS_BYTES])
{
    static const char word[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789";
    bool none = n >= S3_CLASS_BYTES || s3_text_archived(class, n) ||
                (n == 8 && memcmp(class, "STANDARD", 8) == 0);
    snprintf(out, S3_CLASS_BYTES, "%.*s", none ? 0 : (int)n, class);
    if (out[strspn(out, word)])
        out[0] = '\0';
}

/* ---- ranges ---- */

int s3_text_content_range(const char *s, size_t n, uint64_t *first, uint64_t *last, uint64_t *total)
{
    const char *end = s + n;
    uint64_t a, b, t = UINT64_MAX;
    if (n < 6 || strncasecmp(s, "bytes ", 6) != 0)
        return -EINVAL;
    s += 6;
    if (zc_parse_digits(&s, end, INT64_MAX, &a) < 0 || s == end || *s++ != '-')
        return -EINVAL;
    if (zc_parse_digits(&s, end, INT64_MAX, &b) < 0 || s == end || *s++ != '/')
        return -EINVAL;
    if (s < end && *s == '*')
        s++;
    else if (zc_parse_digits(&s, end, INT64_MAX, &t) < 0)
        return -EINVAL;
    if (s != end || a > b || b >= t)
        return -EINVAL;
    *first = a;
    *last = b;
    *total = t;
    return 0;
}

/* ---- versions ---- */

void s3_text_etag(const char **etag, size_t *n)
{
    const char *s = *etag, *end = s + *n;
    if (end - s >= 2 && s[0] == 'W' && s[1] == '/')
        s += 2;
    if (s < end && s[0] == '"')
        s++;
    if (s < end && end[-1] == '"')
        end--;
    *etag = s;
    *n = (size_t)(end - s);
}

static bool text_etag_ok(const char *s, size_t n)
{
    if (n == 0 || n > S3_VERSION_MAX - 3)
        return false;
    for (size_t i = 0; i < n; i++)
        if ((unsigned char)s[i] < 0x21 || s[i] == 0x7f)
            return false;
    return true;
}

void s3_text_version(const char *etag, size_t n, int64_t mtime_ns, uint64_t size,
                     char out[S3_VERSION_MAX + 1])
{
    s3_text_etag(&etag, &n);
    if (text_etag_ok(etag, n)) {
        snprintf(out, S3_VERSION_MAX + 1, "e\"%.*s\"", (int)n, etag);
    } else if (mtime_ns > 0) {
        snprintf(out, S3_VERSION_MAX + 1, "t%" PRId64 ":%" PRIu64, mtime_ns / ZC_NS_PER_S, size);
    } else {
        out[0] = '\0';
    }
}

int s3_text_version_parse(const char *version, const char **etag, int64_t *mtime_s, uint64_t *size)
{
    uint64_t t, n;
    *etag = NULL;
    if (version[0] == 'e' && version[1]) {
        *etag = version + 1;
        return 0;
    }
    const char *s = version + 1, *end = version + strlen(version);
    if (version[0] != 't' || zc_parse_digits(&s, end, INT64_MAX, &t) < 0 || *s++ != ':' ||
        zc_parse_digits(&s, end, INT64_MAX, &n) < 0 || *s)
        return -EINVAL;
    *mtime_s = (int64_t)t;
    *size = n;
    return 0;
}

/* ---- names ---- */

size_t s3_text_urldecode(char *s, size_t n)
{
    for (char *plus = s; (plus = memchr(plus, '+', (size_t)(s + n - plus)));)
        *plus = ' ';
    return zc_percent_decode(s, n);
}

bool s3_text_name_ok(const char *s, size_t n)
{
    if (n == 0 || n > 255 || memchr(s, '/', n) || memchr(s, '\0', n))
        return false;
    if ((n == 1 && s[0] == '.') || (n == 2 && s[0] == '.' && s[1] == '.'))
        return false;
    return zc_utf8_is_valid(s, n);
}
