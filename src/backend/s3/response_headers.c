/* SPDX-License-Identifier: Apache-2.0 */
/* The parser for the headers of S3 responses. */
#include "backend/s3/internal.h"

#include "base/date.h"
#include "base/units.h"

#include <string.h>

#define GOFAKES3_HEADERS "x-amz-meta-from, x-amz-meta-private, x-amz-meta-to"

/* Copies a header value. A value that does not fit is treated as absent. */
static void answer_copy(char *out, size_t size, const char *v, size_t n)
{
    if (n >= size)
        n = 0;
    memcpy(out, v, n);
    out[n] = '\0';
}

/* Parses a retry delay in the given unit. Returns 0 for anything but a number, such as a date. */
static int64_t answer_pause(const char *v, size_t n, int64_t unit)
{
    char text[10];
    uint64_t number = 0;
    answer_copy(text, sizeof(text), v, n);
    return zc_parse_uint(text, 0, INT32_MAX, &number) < 0 ? 0 : (int64_t)number * unit;
}

/* X-Request-Id is not among these headers, because proxies add it to their own responses. */
static bool header_is_request_id(const char *line, size_t n)
{
    static const char *const names[] = {
        "x-amz-request-id",     "x-amz-id-2",       "x-amzn-requestid", "x-cos-request-id",
        "x-guploader-uploadid", "x-obs-request-id", "x-oss-request-id", NULL};
    const char *colon = memchr(line, ':', n);
    return colon && s3_one_of(line, (size_t)(colon - line), names);
}

void s3_response_header(struct s3_response *a, const char *line, size_t n)
{
    const char *v;
    size_t len;
    switch (line[0] | 0x20) {
    case 'h': /* a new status line: discard the headers of earlier responses */
        if (n >= 5 && memcmp(line, "HTTP/", 5) == 0)
            *a = (struct s3_response){0};
        break;
    case 'a': /* rclone calls itself AmazonS3, but its library gofakes3 has a fixed CORS header */
        if (zc_http_header_is(line, n, "Access-Control-Allow-Headers", &v, &len))
            a->from_rclone = memmem(v, len, GOFAKES3_HEADERS, strlen(GOFAKES3_HEADERS));
        break;
    case 'e':
        if (zc_http_header_is(line, n, "ETag", &v, &len))
            answer_copy(a->etag, sizeof(a->etag), v, len);
        break;
    case 'l':
        if (zc_http_header_is(line, n, "Last-Modified", &v, &len) &&
            zc_date_parse(v, len, &a->modified_ns) < 0)
            a->modified_ns = 0;
        break;
    case 'c':
        if (zc_http_header_is(line, n, "Content-Range", &v, &len))
            answer_copy(a->content_range, sizeof(a->content_range), v, len);
        if (zc_http_header_is(line, n, "Content-Type", &v, &len)) {
            a->is_html = memmem(v, len, "html", strlen("html"));
            a->is_xml = memmem(v, len, "/xml", strlen("/xml"));
        }
        break;
    case 'd':
        if (zc_http_header_is(line, n, "Date", &v, &len) && zc_date_parse(v, len, &a->date_ns) < 0)
            a->date_ns = 0;
        break;
    case 'r':
        if (zc_http_header_is(line, n, "Retry-After", &v, &len))
            a->pause_ns = ZC_MAX(a->pause_ns, answer_pause(v, len, ZC_NS_PER_S));
        break;
    case 's':
        if (zc_http_header_is(line, n, "Server", &v, &len))
            a->from_minio = memmem(v, len, "MinIO", strlen("MinIO"));
        break;
    case 'x':
        a->from_google |= zc_http_header_is(line, n, "x-guploader-uploadid", &v, &len);
        if (zc_http_header_is(line, n, "x-amz-version-id", &v, &len))
            a->versioned = len > 0 && (len != 4 || memcmp(v, "null", 4) != 0);
        else if (zc_http_header_is(line, n, "x-amz-bucket-region", &v, &len))
            answer_copy(a->region, sizeof(a->region), v, len);
        else if (zc_http_header_is(line, n, "x-amz-retry-after", &v, &len))
            a->pause_ns = answer_pause(v, len, ZC_NS_PER_MS);
        else if (zc_http_header_is(line, n, "x-amz-storage-class", &v, &len)) {
            a->archived = s3_text_archived(v, len);
            s3_text_class(v, len, a->class);
        } else if (zc_http_header_is(line, n, "x-amz-restore", &v, &len))
            a->restored = memmem(v, len, "expiry-date", strlen("expiry-date"));
        else if (header_is_request_id(line, n))
            a->has_request_id = true;
        else
            s3_sum_header(&a->sum, line, n);
        break;
    }
}
