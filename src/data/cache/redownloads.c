/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The count of bytes that were downloaded again because the cache had not kept them.
 *
 * A set-associative hash table maps a chunk to its lost blocks, and a download of such a block is
 * counted. The policy's history cannot serve for that: it samples keys, and knows no ranges.
 *
 * The table has a fixed size, so the count is a lower bound. A full bucket drops a random entry.
 * If it dropped the oldest, epochs in a fixed order would lose every entry before its download.
 */
#include "data/cache/redownloads.h"

#include "data/cache/blocks.h"
#include "data/cache/cache_priv.h"

#define WAYS 4U
#define CAPACITY_PER_ENTRY (32 * ZC_KIB)
#define ENTRIES_MIN ((uint64_t)1 << 16)
#define ENTRIES_MAX ((uint64_t)1 << 20) /* 16 MiB */
#define KEY_ABANDONED ((uint64_t)1)

struct lost_bucket {
    struct lost_chunk {
        uint64_t key;    /* of chunk_key, with KEY_ABANDONED if that was the reason */
        uint64_t blocks; /* 0: the entry is free */
    } of[WAYS];
};

static uint64_t chunk_key(struct zc_objid id, uint32_t chunk)
{
    return zc_hash64(chunk, &id, sizeof(id)) & ~KEY_ABANDONED;
}

static struct lost_chunk *bucket_of(const struct redownloads *r, uint64_t key)
{
    return r->buckets[(key >> 1) % r->n_buckets].of;
}

void redownloads_free(struct redownloads *r)
{
    free(r->buckets);
}

static void lost_add(struct zc_cache *c, uint64_t key, uint64_t blocks)
{
    zc_assert_locked(&c->lock);
    struct redownloads *r = &c->redownloads;
    if (!r->buckets) {
        uint64_t entries = ZC_MAX(c->capacity / CAPACITY_PER_ENTRY, ENTRIES_MIN);
        r->n_buckets = ZC_MIN(entries, ENTRIES_MAX) / WAYS;
        r->buckets = calloc(r->n_buckets, sizeof(*r->buckets));
    }
    if (!r->buckets || !blocks)
        return;
    struct lost_chunk *bucket = bucket_of(r, key), *to = &bucket[r->turn++ % WAYS];
    for (struct lost_chunk *e = bucket; e < bucket + WAYS; e++) {
        if (e->key == key) {
            e->blocks |= blocks;
            return;
        }
        if (!e->blocks)
            to = e;
    }
    *to = (struct lost_chunk){.key = key, .blocks = blocks};
}

void redownloads_note_eviction(struct zc_cache *c, uint32_t slot, const uint64_t *keep)
{
    struct slot *s = table_slot(&c->table, slot);
    const uint64_t *had = s->flags & SLOT_COMPLETE ? NULL : slot_bits(s, c->shift);
    uint64_t reason = zc_policy_chose_abandoned(c->policy, slot) ? KEY_ABANDONED : 0;
    for (uint32_t i = 0, n = cache_nchunks(s->size, c->shift); i < n; i++) {
        if (chunk_in(had, i) && !(keep && chunk_in(keep, i)))
            lost_add(c, chunk_key(s->id, i) | reason, UINT64_MAX);
    }
    const struct left *partial = table_partial_chunks(&c->table, slot);
    for (uint32_t i = 0; partial && i < partial->n; i++)
        lost_add(c, chunk_key(s->id, partial->at[i].chunk) | reason, partial->at[i].mask);
}

void zc_cache_note_lost(struct zc_cache *c, struct zc_objid id, struct zc_blocks b)
{
    pthread_mutex_lock(&c->lock);
    lost_add(c, chunk_key(id, b.chunk), b.mask);
    pthread_mutex_unlock(&c->lock);
}

/* Returns the bytes in these blocks of a chunk of `len` bytes, whose last block may be short. */
static uint64_t blocks_bytes(const struct zc_cache *c, uint64_t len, uint64_t blocks)
{
    uint64_t size = c->chunk_size / ZC_BLOCKS, bytes = 0;
    for (; blocks; blocks &= blocks - 1) {
        uint64_t off = (uint64_t)__builtin_ctzll(blocks) * size;
        bytes += ZC_MIN(size, len - ZC_MIN(len, off));
    }
    return bytes;
}

void zc_cache_note_arrival(struct zc_cache *c, struct zc_objid id, uint64_t size,
                           struct zc_blocks b, bool from_store)
{
    uint64_t key = chunk_key(id, b.chunk), lost = 0, abandoned = 0;
    pthread_mutex_lock(&c->lock);
    for (unsigned i = 0; c->redownloads.buckets && i < WAYS; i++) {
        struct lost_chunk *e = &bucket_of(&c->redownloads, key)[i];
        if ((e->key & ~KEY_ABANDONED) != key)
            continue;
        lost |= e->blocks & b.mask;
        if (e->key & KEY_ABANDONED)
            abandoned |= e->blocks & b.mask;
        e->blocks &= ~b.mask;
    }
    pthread_mutex_unlock(&c->lock);
    if (!lost || !from_store)
        return;
    uint64_t len = cache_chunk_len(size, c->shift, b.chunk);
    zc_stat_count(&c->stats.redownloaded_bytes, blocks_bytes(c, len, lost));
    zc_stat_count(&c->stats.redownloaded_abandoned_bytes, blocks_bytes(c, len, abandoned));
}
