/* SPDX-License-Identifier: Apache-2.0 */
/* Hexadecimal encoding and decoding of bytes. */
#ifndef ZC_HEX_H
#define ZC_HEX_H

#include "base/base.h"

/* Writes p[0..n) as 2 * n lower-case digits, and a NUL. */
static inline void zc_hex(char *out, const void *p, size_t n)
{
    static const char digits[] = "0123456789abcdef";
    for (const uint8_t *b = p, *end = b + n; b < end; b++) {
        *out++ = digits[*b >> 4];
        *out++ = digits[*b & 15];
    }
    *out = '\0';
}

/* Names and records that zcache wrote have one spelling, which is lower case. */
enum zc_hex_case { ZC_HEX_LOWER_CASE, ZC_HEX_ANY_CASE };

/* Returns the value of a digit, or -1. */
static inline int zc_hex_value(char c, enum zc_hex_case letters)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    if (c >= 'A' && c <= 'F' && letters == ZC_HEX_ANY_CASE)
        return c - 'A' + 10;
    return -1;
}

/* Decodes 2 * n digits into n bytes. Returns false at the first invalid digit, such as a NUL, and
 * has then written the bytes before it. */
static inline bool zc_hex_decode(const char *s, size_t n, enum zc_hex_case letters, void *out)
{
    for (size_t i = 0; i < n; i++) {
        int high = zc_hex_value(s[2 * i], letters);
        int low = high < 0 ? -1 : zc_hex_value(s[2 * i + 1], letters);
        if (low < 0)
            return false;
        ((uint8_t *)out)[i] = (uint8_t)(high << 4 | low);
    }
    return true;
}

#endif
