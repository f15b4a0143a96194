/* SPDX-License-Identifier: Apache-2.0 */
/* Unsigned LEB128, the variable-length integers of Protocol Buffers and of the handover state. */
#ifndef ZC_VARINT_H
#define ZC_VARINT_H

#include "base/base.h"

#define ZC_VARINT_MAX 10 /* bytes */

/* Returns the number of bytes written. */
static inline size_t zc_varint_encode(uint64_t value, uint8_t out[ZC_VARINT_MAX])
{
    size_t n = 0;
    for (; value > 0x7f; value >>= 7U)
        out[n++] = (uint8_t)(value | 0x80U);
    out[n++] = (uint8_t)value;
    return n;
}

/* Returns the number of bytes read, or 0 if the varint is truncated or exceeds 64 bits. */
static inline size_t zc_varint_decode(const void *p, size_t n, uint64_t *out)
{
    const uint8_t *bytes = p;
    uint64_t value = 0;
    for (size_t i = 0; i < n && (i < ZC_VARINT_MAX - 1 || bytes[i] <= 1); i++) {
        value |= (uint64_t)(bytes[i] & 0x7fU) << (7 * i);
        if (bytes[i] < 0x80) {
            *out = value;
            return i + 1;
        }
    }
    return 0;
}

#endif
