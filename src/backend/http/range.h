/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of a response to a ranged GET. `content_range` is the value of that header, or "". */
#ifndef ZC_BACKEND_HTTP_RANGE_H
#define ZC_BACKEND_HTTP_RANGE_H

#include "backend/backend.h"
#include "net/client/net.h"

/* Returns the size of the whole object, or UINT64_MAX if the response does not state it. */
uint64_t http_range_total(const struct zc_http *response, const char *content_range);

/* Returns NULL if the body starts with the bytes that `req` asks for. Otherwise it returns a text
 * that completes "the response ...". Check the version first: a replaced object may be shorter. */
const char *http_range_mismatch(const struct zc_http *response, const char *content_range,
                                const struct zc_req *req);

#endif
