/* SPDX-License-Identifier: Apache-2.0 */
/* The sharded hash table of slot numbers. A shard uses linear probing with backward-shift deletion,
 * so a cache that has evicted for weeks probes as few entries as a new one. */
#include "data/cache/slot_map.h"

#include <errno.h>

#define FIRST_CAPACITY 8U

struct slot_entry {
    uint32_t hash;   /* the low half; the high half selects the shard */
    uint32_t number; /* the slot + 1; 0 in an empty entry */
};

static size_t shard_of(uint64_t hash)
{
    return (hash >> 32) % SLOT_MAP_SHARDS;
}

static void shard_insert(struct slot_shard *s, struct slot_entry entry)
{
    uint32_t mask = s->capacity - 1, at = entry.hash & mask;
    while (s->entries[at].number)
        at = (at + 1) & mask;
    s->entries[at] = entry;
    s->count++;
}

static int shard_grow(struct slot_shard *s)
{
    struct slot_shard grown = {.capacity = ZC_MAX(2 * s->capacity, FIRST_CAPACITY)};
    grown.entries = calloc(grown.capacity, sizeof(*grown.entries));
    if (!grown.entries)
        return -ENOMEM;
    for (uint32_t i = 0; i < s->capacity; i++) {
        if (s->entries[i].number)
            shard_insert(&grown, s->entries[i]);
    }
    free(s->entries);
    *s = grown;
    return 0;
}

void slot_map_clear(struct slot_map *m)
{
    for (size_t i = 0; i < SLOT_MAP_SHARDS; i++) {
        free(m->shards[i].entries);
        m->shards[i] = (struct slot_shard){0};
    }
}

int slot_map_add(struct slot_map *m, uint64_t hash, uint32_t slot)
{
    struct slot_shard *s = &m->shards[shard_of(hash)];
    if (s->count >= s->capacity / 4 * 3 && shard_grow(s) < 0)
        return -ENOMEM;
    shard_insert(s, (struct slot_entry){.hash = (uint32_t)hash, .number = slot + 1});
    return 0;
}

void slot_map_remove(struct slot_map *m, uint64_t hash, uint32_t slot)
{
    struct slot_shard *s = &m->shards[shard_of(hash)];
    uint32_t mask = s->capacity - 1, gap = (uint32_t)hash & mask;
    while (s->entries[gap].number != slot + 1)
        gap = (gap + 1) & mask;
    /* Each following entry moves into the gap if its probe sequence passes through it. */
    for (uint32_t i = (gap + 1) & mask; s->entries[i].number; i = (i + 1) & mask) {
        if (((i - s->entries[i].hash) & mask) >= ((i - gap) & mask)) {
            s->entries[gap] = s->entries[i];
            gap = i;
        }
    }
    s->entries[gap].number = 0;
    s->count--;
}

uint32_t slot_map_next(const struct slot_map *m, uint64_t hash, uint32_t *cursor)
{
    const struct slot_shard *s = &m->shards[shard_of(hash)];
    while (*cursor < s->count) {
        const struct slot_entry *e = &s->entries[(hash + (*cursor)++) & (s->capacity - 1)];
        if (!e->number)
            break;
        if (e->hash == (uint32_t)hash)
            return e->number - 1;
    }
    return SLOT_NONE;
}
