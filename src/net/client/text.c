/* SPDX-License-Identifier: Apache-2.0 */
/* The parameters of query strings. */
#include "net/client/text.h"

void zc_query_add(struct zc_buf *b, const char *before, const char *value)
{
    zc_buf_adds(b, before);
    zc_buf_add_urlenc(b, value, strlen(value), false);
}
