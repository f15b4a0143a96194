/* SPDX-License-Identifier: Apache-2.0 */
/* The table of tallies. It is set-associative, and a new key replaces the oldest one of its set. */
#include "base/tally.h"

#include <stdlib.h>

#define TALLY_SETS (1U << 16)
#define TALLY_WAYS 4U
#define TALLY_LIFE_S 3600U

struct zc_tally {
    uint64_t bits; /* 0: the slot is free */
    uint32_t tag;  /* the upper half of the key; the lower half selects the set */
    uint32_t changed_s;
};

void zc_tallies_init(struct zc_tallies *t)
{
    *t = (struct zc_tallies){0};
    pthread_mutex_init(&t->lock, NULL);
}

void zc_tallies_free(struct zc_tallies *t)
{
    pthread_mutex_destroy(&t->lock);
    free(t->slots);
}

/* Returns the slot of a key, which is emptied if it had another key or has expired. */
static struct zc_tally *tally_slot(struct zc_tallies *t, uint64_t key, uint32_t now_s)
{
    struct zc_tally *set = t->slots + key % TALLY_SETS * TALLY_WAYS, *victim = set;
    uint32_t tag = (uint32_t)(key >> 32);
    for (struct zc_tally *slot = set; slot < set + TALLY_WAYS; slot++) {
        if (now_s > slot->changed_s + TALLY_LIFE_S)
            slot->bits = 0;
        if (slot->bits && slot->tag == tag)
            return slot;
        if (victim->bits && (!slot->bits || slot->changed_s < victim->changed_s))
            victim = slot;
    }
    *victim = (struct zc_tally){.tag = tag};
    return victim;
}

uint64_t zc_tallies_change(struct zc_tallies *t, struct zc_tally_change change, int64_t now_ns)
{
    uint32_t now_s = (uint32_t)(now_ns / ZC_NS_PER_S);
    uint64_t bits = 0;
    pthread_mutex_lock(&t->lock);
    if (!t->slots)
        t->slots = calloc((size_t)TALLY_SETS * TALLY_WAYS, sizeof(*t->slots));
    if (t->slots) {
        struct zc_tally *slot = tally_slot(t, change.key, now_s);
        bits = slot->bits = (slot->bits | change.set) & ~change.clear;
        slot->changed_s = now_s;
    }
    pthread_mutex_unlock(&t->lock);
    return bits;
}
