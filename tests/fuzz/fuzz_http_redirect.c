/* SPDX-License-Identifier: Apache-2.0 */
/* The Location of a redirect. No value may lead to an origin that is not allowed. */
#include "backend/http/redirect.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct http_redirects r = {.store = "https://store.test/b/k?q",
                               .endpoints = "https://cdn.test"};
    zc_autofree char *location = strndup(size ? (const char *)data : "", size), *url = NULL;
    if (location && http_redirect_follow(&r, r.store, location, &url, NULL) == 0 &&
        !http_same_origin(url, r.store) && !http_same_origin(url, r.endpoints))
        abort();
    return 0;
}
