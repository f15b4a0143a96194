/* SPDX-License-Identifier: Apache-2.0 */
/* Base64, on top of OpenSSL, and the decoding of percent escapes. */
#include "base/codec.h"

#include "base/hex.h"

#include <ctype.h>
#include <errno.h>
#include <openssl/evp.h>
#include <string.h>

void zc_base64_add(struct zc_buf *b, const void *p, size_t n, bool for_urls)
{
    if (zc_buf_reserve(b, (n + 2) / 3 * 4) < 0)
        return;
    char *text = b->p + b->len;
    EVP_EncodeBlock((unsigned char *)text, p, (int)n);
    if (for_urls) {
        text[strcspn(text, "=")] = '\0';
        for (char *c = text; (c = strpbrk(c, "+/"));)
            *c = *c == '+' ? '-' : '_';
    }
    b->len += strlen(text);
}

/* Decodes a group of two to four digits. OpenSSL alone would also take whitespace and '='. */
static bool base64_decode_group(const char *s, size_t n, enum zc_base64_form form, uint8_t out[3])
{
    uint8_t group[] = "AAAA";
    for (size_t i = 0; i < n; i++) {
        group[i] = (uint8_t)s[i];
        if (form == ZC_BASE64_ANY && (s[i] == '-' || s[i] == '_'))
            group[i] = s[i] == '-' ? '+' : '/';
        if (!isalnum(group[i]) && group[i] != '+' && group[i] != '/')
            return false;
    }
    EVP_DecodeBlock(out, group, 4);
    return n == 4 || form == ZC_BASE64_STANDARD || out[n - 1] == 0;
}

ssize_t zc_base64_decode(const char *s, size_t n, enum zc_base64_form form, size_t max, void *out)
{
    size_t digits = n;
    while (digits && s[digits - 1] == '=')
        digits--;
    size_t bytes = digits * 3 / 4;
    if (digits % 4 == 1 || bytes > max || (form == ZC_BASE64_STANDARD && n != (digits + 3) / 4 * 4))
        return -EINVAL;
    for (size_t at = 0; at < digits; at += 4) {
        uint8_t decoded[3];
        size_t length = ZC_MIN(digits - at, (size_t)4);
        if (!base64_decode_group(s + at, length, form, decoded))
            return -EINVAL;
        memcpy((uint8_t *)out + at / 4 * 3, decoded, length - 1);
    }
    return (ssize_t)bytes;
}

size_t zc_percent_decode(char *s, size_t n)
{
    size_t length = 0;
    for (size_t i = 0; i < n; i++) {
        char c = s[i];
        if (c == '%' && n - i > 2 && zc_hex_decode(s + i + 1, 1, ZC_HEX_ANY_CASE, &c))
            i += 2;
        s[length++] = c;
    }
    return length;
}

bool zc_percent_decode_strict(char *s)
{
    size_t n = strlen(s), escapes = 0;
    for (const char *c = s; (c = strchr(c, '%')); c++)
        escapes++;
    size_t length = zc_percent_decode(s, n);
    s[length] = '\0';
    return length + 2 * escapes == n && strlen(s) == length; /* a valid escape saves two bytes */
}
