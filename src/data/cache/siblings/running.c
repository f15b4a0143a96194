/* SPDX-License-Identifier: Apache-2.0 */
/* The exchange between siblings that run at the same time: claims, and the blocks of incomplete chunks. */
#include "data/cache/cache_priv.h"

#include <fcntl.h>

static bool running_has_lock(const struct zc_cache *c, struct flock range)
{
    return fcntl(c->siblings.table, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
}

/* A shared file system would need a round trip for each lock. */
bool zc_siblings_are_running(struct zc_cache *c)
{
    return offers_are_usable(c) && !c->store->machine &&
           running_has_lock(
               c, (struct flock){.l_type = F_WRLCK, .l_start = RUNNING_LOCK_OFFSET, .l_len = 1});
}

/* ------------------------------------------------------------------ claims */

/* Only mounts that could use each other's chunks compete for a claim. */
static struct flock claim_range(const struct zc_cache *c, const struct zc_shared_file *f,
                                uint64_t off, uint64_t len, short type)
{
    uint64_t hash =
        zc_hash64((f->transient ? 0 : f->principal) + c->shift, &f->name, sizeof(f->name));
    uint64_t block = c->chunk_size / ZC_BLOCKS;
    return (struct flock){.l_type = type,
                          .l_start = RUNNING_LOCK_OFFSET + 1 + (off_t)((hash >> 2) + off / block),
                          .l_len = (off_t)((len + block - 1) / block)};
}

bool zc_siblings_claim(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                       uint64_t len)
{
    struct flock range = claim_range(c, f, off, len, F_WRLCK);
    return fcntl(c->siblings.table, F_OFD_SETLK, &range) == 0;
}

void zc_siblings_unclaim(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                         uint64_t len)
{
    struct flock range = claim_range(c, f, off, len, F_UNLCK);
    fcntl(c->siblings.table, F_OFD_SETLK, &range);
}

bool zc_siblings_have_claimed(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off)
{
    return running_has_lock(c, claim_range(c, f, off, 1, F_WRLCK));
}

/* ------------------------------------------------------------------ blocks */

/* Blocks are too small to be worth a confirmation, so they pass only between equal principals. */
static struct zc_digest block_name(const struct zc_shared_file *f)
{
    return zc_digest_of(offer_principal(f), &f->name, sizeof(f->name));
}

static unsigned block_number(const struct zc_cache *c, uint64_t off)
{
    return (unsigned)(off % c->chunk_size / (c->chunk_size / ZC_BLOCKS));
}

void zc_siblings_offer_block(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                             struct zc_digest sum)
{
    offers_put_block(c, block_name(f), (uint32_t)(off >> c->shift), block_number(c, off),
                     (struct offer){.id = f->id, .sum = sum});
}

bool zc_siblings_find_block(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off)
{
    struct offer offers[ZC_BLOCKS];
    offers_find_blocks(c, block_name(f), (uint32_t)(off >> c->shift), offers);
    return offers[block_number(c, off)].check != 0;
}

/* Reads as many blocks from one file as match. */
static size_t block_read(struct zc_cache *c, int fd, const struct offer *offers, uint64_t off,
                         size_t len, uint8_t *out)
{
    size_t done = 0;
    while (done < len) {
        const struct offer *offer = &offers[block_number(c, off + done)];
        size_t n = ZC_MIN(c->chunk_size / ZC_BLOCKS, len - done);
        if (!offer->check || pread(fd, out + done, n, (off_t)(off + done)) != (ssize_t)n ||
            !zc_digest_eq(zc_digest_of(c->seed, out + done, n), offer->sum))
            break;
        done += n;
    }
    return done;
}

size_t zc_siblings_read_blocks(struct zc_cache *c, const struct zc_shared_file *f, uint64_t off,
                               size_t len, uint8_t *out)
{
    struct offer offers[ZC_BLOCKS];
    size_t done = 0;
    offers_find_blocks(c, block_name(f), (uint32_t)(off >> c->shift), offers);
    const struct offer *first = &offers[block_number(c, off)];
    for (struct sibling_file file = {0};
         first->check && !done && siblings_next_file(c, f, first->id, &file);) {
        zc_autoclose int fd = sibling_file_open(c, &file, (off_t)off);
        done = fd < 0 ? 0 : block_read(c, fd, offers, off, len, out);
    }
    zc_stat_count(&c->stats.sibling_bytes, done);
    return done;
}
