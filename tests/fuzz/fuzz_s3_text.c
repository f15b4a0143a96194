/* SPDX-License-Identifier: Apache-2.0 */
/* Header values: dates, ranges, ETags, checksums; escaped keys; names; ARNs; version tokens from the
 * index. */
#include "backend/s3/bucket.h"
#include "backend/s3/s3.h"
#include "backend/aws/checksum.h"
#include "backend/aws/text.h"
#include "base/date.h"
#include "base/utf8.h"

#include <stdlib.h>
#include <string.h>

static void versions(const char *s, size_t n)
{
    char v[ZC_VERSION_MAX + 1];
    const char *etag;
    int64_t t;
    uint64_t size;
    s3_text_version(s, n, 5 * ZC_NS_PER_S, n, v);
    if (s3_text_version_parse(v, &etag, &t, &size) < 0)
        abort(); /* what is made can be taken back */
    if (etag && strpbrk(etag, "\r\n "))
        abort(); /* and sent as a header */
    if (!etag && (t != 5 || size != n))
        abort();
    if (n <= ZC_VERSION_MAX && !memchr(s, '\0', n)) {
        memcpy(v, s, n);
        v[n] = '\0';
        s3_text_version_parse(v, &etag, &t, &size);
    }
}

static void checksums(const char *s, size_t n)
{
    struct s3_sum_headers t = {0};
    struct s3_sum sum = {0};
    s3_sum_header(&t, s, n);
    s3_sum_begin(&sum, &t);
    s3_sum_add(&sum, s, n);
    if (!sum.kind && !s3_sum_matches(&sum))
        abort();
    s3_sum_free(&sum);
}

/* What stands in a source, and what is left of it for the store. */
static void buckets(const char *s, size_t n)
{
    struct s3_bucket b;
    zc_autofree char *text = strndup(s, n);
    if (!text)
        return;
    ssize_t arn = strncmp(text, "arn:", 4) == 0 ? zc_s3_arn_length(text, NULL) : 0;
    if (arn > (ssize_t)strlen(text))
        abort();
    if (arn > 0)
        text[arn] = '\0';
    if (s3_bucket_read(text, NULL, &b, NULL) < 0 && arn > 0)
        abort();
    free(b.label);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    int64_t ns;
    uint64_t a, b, total;
    zc_autofree char *s = malloc(size + 1); /* exact: a byte too far is seen */
    if (!s)
        return 0;
    memcpy(s, data, size);
    if (zc_date_parse(s, size, &ns) == 0) {
        char out[30];
        zc_date_format_http(ns / ZC_NS_PER_S, out);
        if (ns < 0 || strlen(out) != 29)
            abort();
    }
    if (s3_text_content_range(s, size, &a, &b, &total) == 0 && (a > b || b >= total))
        abort();
    versions(s, size);
    checksums(s, size);
    buckets(s, size);
    bool ok = s3_text_name_ok(s, size);
    if (ok && (size == 0 || size > 255 || memchr(s, '/', size) || !zc_utf8_is_valid(s, size)))
        abort();
    if (s3_text_urldecode(s, size) > size)
        abort();
    return 0;
}
