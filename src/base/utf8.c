/* SPDX-License-Identifier: Apache-2.0 */
/* UTF-8, on top of libunistring. */
#include "base/utf8.h"

#include <string.h>
#include <unistr.h>
#include <uniwidth.h>

bool zc_utf8_is_valid(const char *s, size_t n)
{
    return !u8_check((const uint8_t *)s, n);
}

size_t zc_utf8_length(const char *s)
{
    return (size_t)ZC_MAX(u8_strmblen((const uint8_t *)s), 0);
}

size_t zc_utf8_width(const char *s)
{
    ucs4_t c;
    int width = u8_strmbtouc(&c, (const uint8_t *)s) > 0 ? uc_width(c, "UTF-8") : -1;
    return width < 0 ? 1 : (size_t)width;
}

void zc_utf8_add(struct zc_buf *out, const char *s)
{
    const uint8_t *at = (const uint8_t *)s, *end = at + strlen(s), *invalid;
    for (; (invalid = u8_check(at, (size_t)(end - at))); at = invalid + 1) {
        zc_buf_add(out, at, (size_t)(invalid - at));
        zc_buf_adds(out, ZC_UTF8_REPLACEMENT);
    }
    zc_buf_add(out, at, (size_t)(end - at));
}
