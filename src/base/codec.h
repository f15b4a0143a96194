/* SPDX-License-Identifier: Apache-2.0 */
/* Base64 and percent encoding. The decoders accept untrusted input. */
#ifndef ZC_CODEC_H
#define ZC_CODEC_H

#include "base/buf.h"

/* Appends bytes in base64. With `for_urls` it uses the URL-safe alphabet ('-' and '_') and omits
 * the padding. */
void zc_base64_add(struct zc_buf *b, const void *p, size_t n, bool for_urls);

enum zc_base64_form {
    ZC_BASE64_STANDARD, /* '+' and '/', with padding */
    /* Also '-' and '_', with any padding. No padding shows that the text is complete, so the unused
     * bits of the last digit must be zero. */
    ZC_BASE64_ANY,
};

/* Decodes n characters without whitespace into `out`, which may be `s` or lie before it. Returns
 * the number of bytes, or -EINVAL if the text is malformed or holds more than `max` bytes. */
ssize_t zc_base64_decode(const char *s, size_t n, enum zc_base64_form form, size_t max, void *out);

/* Decodes %XX in place and returns the new length. Invalid escapes are left unchanged. */
size_t zc_percent_decode(char *s, size_t n);
/* Decodes a string in place. Returns false if it has an invalid escape or %00. */
bool zc_percent_decode_strict(char *s);

#endif
