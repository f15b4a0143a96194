/* SPDX-License-Identifier: Apache-2.0 */
/* Format hints from a file's magic numbers. File names would not do: the Hugging Face cache and
 * Hive store files without a suffix. */
#include "data/fetch/read_ahead/format_hint.h"

#include "data/fetch/internal.h"

#include <string.h>
#include <unistd.h>

#define HEADER_BYTES 9

/* Bits of zc_object.format. */
enum { SEEN_HEADER = 1, SEEN_TRAILER = 2, IS_MODEL = 4, IS_COLUMNAR = 8 };

/* A safetensors file starts with the 64-bit little-endian length of a JSON object. */
static bool is_safetensors(const uint8_t *header)
{
    return memcmp(header + 4, "\0\0\0\0{", 5) == 0;
}

/* Parquet, Parquet with an encrypted footer, or ORC, whose last byte is a length. */
static bool is_columnar(const uint8_t *trailer)
{
    return memcmp(trailer, "PAR1", 4) == 0 || memcmp(trailer, "PARE", 4) == 0 ||
           memcmp(trailer, "ORC", 3) == 0;
}

/* Copies a range if it is present. A disk error is left for the application's reads to handle. */
static bool peek(struct zc_object *o, uint8_t *buf, uint64_t off, size_t len)
{
    if (zc_object_in_file(o, off, len))
        return pread(zc_object_fd(o), buf, len, (off_t)off) == (ssize_t)len;
    return zc_object_read(o, buf, off, len) == (ssize_t)len;
}

enum format_hint fetch_format_hint(struct zc_object *o)
{
    uint8_t bytes[HEADER_BYTES];
    unsigned known = atomic_load(&o->shared->format), found = 0;
    if (o->shared->size < HEADER_BYTES)
        return FORMAT_UNKNOWN;
    if (!(known & SEEN_HEADER) && peek(o, bytes, 0, HEADER_BYTES))
        found |= SEEN_HEADER | (is_safetensors(bytes) ? IS_MODEL : 0);
    if (!(known & SEEN_TRAILER) &&
        peek(o, bytes, o->shared->size - FORMAT_TRAILER_BYTES, FORMAT_TRAILER_BYTES))
        found |= SEEN_TRAILER | (is_columnar(bytes) ? IS_COLUMNAR : 0);
    if (found)
        known = atomic_fetch_or(&o->shared->format, found) | found;
    if (known & IS_COLUMNAR)
        return FORMAT_COLUMNAR;
    if (!(known & SEEN_HEADER))
        return FORMAT_PENDING;
    return known & IS_MODEL ? FORMAT_MODEL : FORMAT_UNKNOWN;
}

bool fetch_format_has_trailer(const struct zc_object *o)
{
    return atomic_load(&o->shared->format) & SEEN_TRAILER;
}
