/* SPDX-License-Identifier: Apache-2.0 */
/* Hexadecimal encoding of bytes. */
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

/* Returns the value of a digit that zc_hex writes, or -1. */
static inline int zc_hex_value(char c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    return -1;
}

#endif
