/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A hash table from 64-bit hashes to slot numbers, at 11 to 21 bytes per entry. It keeps only a part
 * of each hash, so the caller compares the keys of the slots that a lookup returns. Several slots
 * may have the same hash.
 *
 * The table consists of shards that grow separately, so that no insertion rehashes more than a
 * thousandth of the entries. A zeroed struct is an empty table. It is not thread-safe.
 */
#ifndef ZC_CACHE_SLOT_MAP_H
#define ZC_CACHE_SLOT_MAP_H

#include "base/base.h"

#define SLOT_NONE UINT32_MAX
#define SLOT_MAP_SHARDS 1024

struct slot_map {
    struct slot_shard {
        struct slot_entry *entries;
        uint32_t count, capacity; /* the capacity is 0 or a power of two */
    } shards[SLOT_MAP_SHARDS];
};

/* Empties the table and frees its memory. */
void slot_map_clear(struct slot_map *m);
/* Returns 0 or -ENOMEM. It cannot fail right after the removal of an entry with the same hash. */
int slot_map_add(struct slot_map *m, uint64_t hash, uint32_t slot);
/* The entry must exist. */
void slot_map_remove(struct slot_map *m, uint64_t hash, uint32_t slot);
/* Returns the next slot that may have this hash, or SLOT_NONE. *cursor starts at 0, and is valid
 * until the table changes. */
uint32_t slot_map_next(const struct slot_map *m, uint64_t hash, uint32_t *cursor);

#endif
