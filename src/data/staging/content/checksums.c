/* SPDX-License-Identifier: Apache-2.0 */
/* Running checksums of a small staged file that is written sequentially. */
#include "data/staging/content/checksums.h"

#include "base/digest.h"

/* checksums of larger files are computed by reading them */
#define CHECKSUMS_MAX_BYTES (4 * ZC_MIB)

void checksums_free(struct stage_checksums *s)
{
    zc_hasher_free(s->h);
}

void checksums_reset(struct stage_checksums *s)
{
    s->end = 0;
    s->lost = s->writing > 0;
}

void checksums_begin(struct stage_checksums *s)
{
    /* Concurrent writes may overlap, and the file can end up with the bytes of either. */
    s->lost |= s->writing++ > 0;
}

void checksums_end(struct stage_checksums *s, uint64_t off, uint64_t n)
{
    s->lost |= n == 0 || (s->added ? !s->h : off < s->end);
    s->end += s->added ? n : 0;
    s->added = false;
    s->writing--;
}

bool checksums_accept(struct stage_checksums *s, uint64_t off, uint64_t n)
{
    s->added = !s->lost && off == s->end && n <= CHECKSUMS_MAX_BYTES - s->end;
    return s->added;
}

void checksums_add(struct stage_checksums *s, struct zc_cache *c, bool crc, uint64_t off,
                   const void *p, size_t n)
{
    if (off == 0) {
        zc_hasher_free(s->h);
        s->h = zc_cache_hasher(c);
        s->crc = (struct s3_sum){0}; /* s3_sum_add ignores a zeroed checksum */
        if (crc)
            s3_sum_crc32c(&s->crc);
    }
    if (!s->h)
        return;
    s3_sum_add(&s->crc, p, n);
    zc_hasher_add(s->h, p, n);
}

bool checksums_cover(const struct stage_checksums *s, uint64_t size)
{
    return !s->lost && !s->writing && size && s->end == size;
}

void checksums_crc(const struct stage_checksums *s, uint64_t size, char out[ZC_CRC32C_BYTES])
{
    out[0] = '\0';
    if (checksums_cover(s, size) && s->crc.kind)
        s3_sum_text(&s->crc, out);
}
