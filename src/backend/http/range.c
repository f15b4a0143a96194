/* SPDX-License-Identifier: Apache-2.0 */
/* The comparison of a response's byte range with the requested range. */
#include "backend/http/range.h"

#include "backend/aws/text.h"

#include <string.h>

/* rclone's S3 server sends a range with the status 200. */
static bool range_is_partial(const struct zc_http *response, const char *content_range)
{
    return response->status == 206 || (response->status == 200 && content_range[0]);
}

uint64_t http_range_total(const struct zc_http *response, const char *content_range)
{
    uint64_t first, last, total = UINT64_MAX;
    if (range_is_partial(response, content_range))
        s3_text_content_range(content_range, strlen(content_range), &first, &last, &total);
    else if (response->content_length >= 0)
        total = (uint64_t)response->content_length;
    return total;
}

const char *http_range_mismatch(const struct zc_http *response, const char *content_range,
                                const struct zc_req *req)
{
    uint64_t first, last, total;
    if (!range_is_partial(response, content_range)) {
        /* A server may ignore Range. The whole object then serves for a range at its start. */
        bool usable = response->status == 200 && req->off == 0 &&
                      http_range_total(response, content_range) >= req->len;
        return usable ? NULL : "is not the range that was asked for";
    }
    if (s3_text_content_range(content_range, strlen(content_range), &first, &last, &total) < 0)
        return "has a Content-Range that cannot be understood";
    if (first != req->off || last != req->off + req->len - 1)
        return "is for another range than was asked for";
    /* The body might be the whole object. */
    if (response->status == 200 && first > 0 && response->content_length != (int64_t)req->len)
        return "is not the range that was asked for";
    return NULL;
}
