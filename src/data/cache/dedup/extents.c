/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deduplication of single chunks, on file systems that share extents between files. A table of
 * fixed size remembers where each checksum was last seen. Its entries are hints, and are never
 * removed: FIDEDUPERANGE shares a range only if the kernel finds its bytes equal.
 *
 * A shared chunk stays charged to each of its files, because any of them may become its last user.
 */
#include "data/cache/dedup/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>

#define BUCKET_ENTRIES 8
#define BUCKETS_MIN ((uint64_t)1 << 10)
#define BUCKETS_MAX ((uint64_t)1 << 19) /* 64 MiB */
#define RANGE_MAX (16 * ZC_MIB)         /* Btrfs shares at most this much per call */

struct extent_entry {
    /* The chunk's key XOR its file's, so that the entry expires when the slot gets other content. */
    uint64_t check;
    uint32_t slot, chunk;
};

struct extent_bucket {
    struct extent_entry entries[BUCKET_ENTRIES]; /* the most recent first */
};

void extents_init(struct zc_cache *c)
{
    struct content_index *x = &c->content;
    struct statfs fs;
    if (!x->enabled || fstatfs(c->store->dirfd, &fs) < 0 ||
        (fs.f_type != XFS_SUPER_MAGIC && fs.f_type != BTRFS_SUPER_MAGIC))
        return;
    uint64_t half_full = 2 * (c->capacity >> c->shift) / BUCKET_ENTRIES;
    x->n_extent_buckets = ZC_MAX(ZC_MIN(half_full, BUCKETS_MAX), BUCKETS_MIN);
    x->extents = calloc(x->n_extent_buckets, sizeof(*x->extents));
}

static struct extent_entry *extents_bucket(const struct zc_cache *c, uint64_t chunk_key)
{
    return c->content.extents[chunk_key % c->content.n_extent_buckets].entries;
}

void extents_add(struct zc_cache *c, const struct content_ref *file, uint64_t key,
                 const struct zc_digest *sums)
{
    if (!c->content.extents)
        return;
    uint64_t scope = key ^ content_hash(file->size, sums, cache_nchunks(file->size, c->shift));
    for (uint32_t i = 0; i < file->size >> c->shift; i++) {
        uint64_t chunk_key = sums[i].lo ^ scope;
        struct extent_entry *entries = extents_bucket(c, chunk_key);
        memmove(entries + 1, entries, (BUCKET_ENTRIES - 1) * sizeof(*entries));
        entries[0] = (struct extent_entry){chunk_key ^ key, file->slot, i};
    }
}

/* Finds a cached chunk with this key, or returns NULL. */
static const struct extent_entry *extents_find(const struct zc_cache *c, uint64_t chunk_key)
{
    zc_assert_locked(&c->lock);
    const struct extent_entry *entries = extents_bucket(c, chunk_key);
    for (unsigned i = 0; i < BUCKET_ENTRIES; i++) {
        if (!content_has_page(&c->content, entries[i].slot)) /* an unused entry names slot 0 */
            continue;
        const struct content_file *f = content_at(&c->content, entries[i].slot);
        if (f->state >= CONTENT_CANDIDATE && (entries[i].check ^ f->key) == chunk_key)
            return &entries[i];
    }
    return NULL;
}

/* Makes one chunk of `to` share the extents of a chunk of `from`. Returns 0 or a negative errno. */
static int extents_share_chunk(struct zc_cache *c, struct zc_objid from, uint32_t from_chunk,
                               struct zc_objid to, uint32_t to_chunk)
{
    zc_autoclose int source = store_file_open(c->store, from, O_RDONLY);
    zc_autoclose int target = store_file_open(c->store, to, O_RDONLY);
    zc_autofree struct file_dedupe_range *range = malloc(sizeof(*range) + sizeof(range->info[0]));
    if (source < 0 || target < 0 || !range)
        return -EIO;
    uint64_t step = ZC_MIN(c->chunk_size, RANGE_MAX);
    for (uint64_t off = 0; off < c->chunk_size; off += step) {
        *range = (struct file_dedupe_range){
            .src_offset = from_chunk * c->chunk_size + off, .src_length = step, .dest_count = 1};
        range->info[0] = (struct file_dedupe_range_info){
            .dest_fd = target, .dest_offset = to_chunk * c->chunk_size + off};
        if (ioctl(source, FIDEDUPERANGE, range) < 0)
            return -errno;
        if (range->info[0].status != FILE_DEDUPE_RANGE_SAME)
            return range->info[0].status < 0 ? range->info[0].status : -EBADMSG;
    }
    zc_stat_count(&c->stats.duplicate_chunks, 1);
    zc_stat_count(&c->stats.reflinked_bytes, c->chunk_size);
    return 0;
}

void extents_share(struct zc_cache *c, const struct content_ref *file, uint64_t scope,
                   const struct zc_digest *sums)
{
    for (uint32_t i = 0; c->content.extents && i < file->size >> c->shift; i++) {
        pthread_mutex_lock(&c->lock);
        bool current = content_is_current(c, file);
        const struct extent_entry *equal = extents_find(c, sums[i].lo ^ scope);
        struct zc_objid from = equal ? table_slot(&c->table, equal->slot)->id : file->id;
        pthread_mutex_unlock(&c->lock);
        if (!current)
            return;
        /* XFS can be formatted without support for shared extents. */
        if (equal && extents_share_chunk(c, from, equal->chunk, file->id, i) == -EOPNOTSUPP)
            free(zc_steal_ptr(&c->content.extents));
    }
}
