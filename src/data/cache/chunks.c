/* SPDX-License-Identifier: Apache-2.0 */
/* The division of an object into chunks and pieces: their sizes, their charge to the budget, and the
 * holes for absent chunks. */
#include "data/cache/cache_priv.h"

#include "data/cache/pieces.h"
#include "data/cache/pins/retain.h"

#include <errno.h>
#include <fcntl.h>

uint64_t cache_chunk_len(uint64_t size, unsigned shift, uint32_t chunk)
{
    uint64_t off = (uint64_t)chunk << shift;
    return off >= size ? 0 : ZC_MIN(size - off, (uint64_t)1 << shift);
}

uint64_t zc_cache_piece_size(const struct zc_cache *c)
{
    return ZC_MAX(ZC_CACHE_PIECE, c->chunk_size);
}

uint64_t cache_charge(uint64_t size, unsigned shift, const uint64_t *bits)
{
    uint32_t n = cache_nchunks(size, shift);
    uint64_t bytes = 0;
    if (n == 0)
        return CACHE_BLOCK; /* the inode */
    if (!bits)
        return cache_blocks(size);
    for (uint32_t i = 0; i < n; i++) {
        if (chunk_in(bits, i))
            bytes += cache_blocks(cache_chunk_len(size, shift, i));
    }
    return bytes;
}

int cache_punch(int fd, uint64_t size, unsigned shift, const uint64_t *bits)
{
    uint32_t n = cache_nchunks(size, shift);
    for (uint32_t i = 0; i < n;) {
        uint32_t from = i;
        while (i < n && !chunk_in(bits, i))
            i++;
        if (i > from) {
            uint64_t off = (uint64_t)from << shift;
            uint64_t end = i == n ? cache_blocks(size) : (uint64_t)i << shift;
            if (fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)off,
                          (off_t)(end - off)) < 0)
                return -errno;
        }
        i++;
    }
    return 0;
}
