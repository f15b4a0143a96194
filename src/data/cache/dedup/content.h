/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The content index, which finds cached files and chunks by their hashes (content.c), and the
 * deduplication that it drives (merge.c, extents.c).
 *
 * Complete objects with equal bytes form a group, whose backing files are hard links to one inode.
 * Each member keeps its own ID, slot and index records. The group's head is charged for the data,
 * and every other member for one block. A hash only nominates a candidate: bytes are compared before
 * they are shared.
 *
 * The content index has no stored form. It is rebuilt from the chunk checksums and inode numbers
 * when the cache is opened. The cache's lock protects it, and is held in all calls unless stated
 * otherwise.
 */
#ifndef ZC_CACHE_CONTENT_H
#define ZC_CACHE_CONTENT_H

#include "base/worker.h"
#include "data/cache/index.h"
#include "data/cache/table.h"

enum content_state : uint8_t {
    CONTENT_NONE,      /* incomplete, or too small to share */
    CONTENT_NEW,       /* complete, but its key has not been computed */
    CONTENT_CANDIDATE, /* waits to be merged with a head that has the same key */
    CONTENT_HEAD,      /* charged for its group, which may have no other member */
    CONTENT_MEMBER,
};

/* The content state of the object in one slot. */
struct content_file {
    /* The hash of the chunk checksums XOR that of the cache scope; only the latter while the state
     * is CONTENT_NEW. Equal bytes in different scopes thus have different keys. */
    uint64_t key;
    uint32_t serial;     /* identifies the backing file for as long as it is complete; never 0 */
    uint32_t equal_to;   /* a candidate: the serial of a file with the same bytes, or 0 */
    uint32_t prev, next; /* the circular list of the group's slots */
    enum content_state state;
    uint8_t failures; /* attempts to merge that found a file open in another process */
    bool listed;      /* content_find can return it */
    bool queued;      /* the slot is in the queue, perhaps on behalf of an earlier object */
};

struct content_queue {
    uint32_t *slots;
    size_t n, cap;
};

struct content_index {
    struct content_file **pages; /* by slot, in pages that are allocated on demand */
    uint32_t n_pages;
    struct slot_map heads; /* the listed heads, by key */
    uint32_t serial;
    uint64_t saved_bytes;
    uint64_t pending; /* objects in the states CONTENT_NEW and CONTENT_CANDIDATE */
    struct content_queue queue;
    bool merging; /* two slots are SLOT_BUSY for a merge */
    /* Constant after zc_cache_open: */
    bool enabled, writable;
    /* Used only by the worker, and by zc_cache_open before it starts: */
    struct extent_bucket *extents; /* NULL unless the file system can share extents */
    size_t n_extent_buckets;
    uint32_t round;

    struct zc_worker worker;
    struct zc_job job;
};

static inline bool content_has_page(const struct content_index *x, uint32_t slot)
{
    return slot / TABLE_PAGE < x->n_pages && x->pages[slot / TABLE_PAGE];
}

static inline struct content_file *content_at(const struct content_index *x, uint32_t slot)
{
    return &x->pages[slot / TABLE_PAGE][slot % TABLE_PAGE];
}

/* content.c */
/* Adds an object that has become complete, and schedules its deduplication. */
void content_add(struct zc_cache *c, uint32_t slot, const char *source);
/* Adds an object of a kept cache, and restores its group. Called before any thread has started. */
void content_load(struct zc_cache *c, uint32_t slot, const struct index_object *o);
/* Removes an object that is about to lose its backing file, or has lost a part of it. The charge of
 * a head passes to another member. */
void content_remove(struct zc_cache *c, uint32_t slot);
/* Empties the content index. Called while no other thread runs. */
void content_clear(struct zc_cache *c);
/* Returns true if another object has the same backing file. */
bool content_is_shared(const struct zc_cache *c, uint32_t slot);
/* Marks the unused objects that share this object's corrupt backing file as unverified. */
void content_distrust_group(struct zc_cache *c, uint32_t slot);
/* Schedules the worker's next round if the queue is not empty. */
void content_schedule(struct zc_cache *c);

/* merge.c: the worker's job, which processes the queue. Called without the lock. */
void dedup_run(struct zc_job *job, bool ending);

/* extents.c; called without the lock. */
/* Allocates the table of chunks if the file system can share extents. */
void extents_init(struct zc_cache *c);

#endif
