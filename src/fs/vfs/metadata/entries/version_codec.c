/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A compact in-memory encoding of versions, of which a directory may have millions. Most versions
 * are an MD5 ETag in hexadecimal (e"..."), or decimal numbers with colons (local directories and
 * HDFS). These take half a byte per character. Any other text is stored unchanged.
 *
 * Except for an MD5, the first byte gives the format. Up to RAW_MAX: that many bytes of text
 * follow. RAW_LONG: the next byte is the length of the text. Otherwise it is PACKED plus the number
 * of characters, which follow two per byte.
 */
#include "fs/vfs/metadata/entries/version_codec.h"

#include <string.h>

#define RAW_MAX 127u
#define PACKED 128u
#define PACKED_MAX 126u
#define RAW_LONG 255u
#define DIGEST_BYTES 16u

static const char version_hex[] = "0123456789abcdef";
static const char version_decimal[] = "0123456789:-";

/* Packs n characters, two per byte. Returns false if one of them is not in the alphabet. */
static bool version_squeeze(const char *s, size_t n, const char *alphabet, uint8_t *out)
{
    memset(out, 0, (n + 1) / 2);
    for (size_t i = 0; i < n; i++) {
        const char *at = strchr(alphabet, s[i]);
        if (!at)
            return false;
        out[i / 2] |= (uint8_t)((at - alphabet) << (i % 2 ? 0 : 4));
    }
    return true;
}

static void version_expand(const uint8_t *p, size_t n, const char *alphabet, char *out)
{
    for (size_t i = 0; i < n; i++)
        out[i] = alphabet[i % 2 ? p[i / 2] & 15 : p[i / 2] >> 4];
}

size_t vfs_version_pack(const char *version, uint8_t out[VFS_VERSION_BYTES], bool *digest)
{
    size_t n = strlen(version);
    *digest = n == 2 * DIGEST_BYTES + 3 && memcmp(version, "e\"", 2) == 0 &&
              version[n - 1] == '"' &&
              version_squeeze(version + 2, 2 * DIGEST_BYTES, version_hex, out);
    if (*digest)
        return DIGEST_BYTES;
    if (n && n <= PACKED_MAX && version_squeeze(version, n, version_decimal, out + 1)) {
        out[0] = (uint8_t)(PACKED + n);
        return 1 + (n + 1) / 2;
    }
    size_t head = n <= RAW_MAX ? 1 : 2;
    out[0] = (uint8_t)(n <= RAW_MAX ? n : RAW_LONG);
    out[head - 1] = (uint8_t)n;
    memcpy(out + head, version, n);
    return head + n;
}

size_t vfs_version_bytes(const uint8_t *p, bool digest)
{
    if (digest)
        return DIGEST_BYTES;
    if (p[0] == RAW_LONG)
        return 2 + (size_t)p[1];
    return p[0] <= RAW_MAX ? 1 + (size_t)p[0] : 1 + (p[0] - PACKED + 1) / 2;
}

void vfs_version_unpack(const uint8_t *p, bool digest, char out[ZC_VERSION_MAX + 1])
{
    size_t n;
    if (digest) {
        memcpy(out, "e\"", 2);
        version_expand(p, 2 * DIGEST_BYTES, version_hex, out + 2);
        n = 2 * DIGEST_BYTES + 3;
        out[n - 1] = '"';
    } else if (p[0] > RAW_MAX && p[0] != RAW_LONG) {
        n = p[0] - PACKED;
        version_expand(p + 1, n, version_decimal, out);
    } else {
        size_t head = p[0] == RAW_LONG ? 2 : 1;
        n = p[head - 1];
        memcpy(out, p + head, n);
    }
    out[n] = '\0';
}
