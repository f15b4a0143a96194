/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The eviction policy's history of evicted objects (ghost entries). It maps the hash of an object's
 * key to the time of its last use and to a one-byte code, in which the policy stores the average
 * reuse distance.
 *
 * The table has buckets of eight entries, and the oldest entry of a bucket is replaced. It holds 16
 * entries of 8 bytes per resident object, up to 16 MiB. If that limit leaves fewer than 8 entries
 * per resident object, only one key in 2, 4, ... is tracked, selected by its hash.
 *
 * Times are values of the policy's clock, which wraps around. It is not thread-safe.
 */
#ifndef ZC_CACHE_POLICY_HISTORY_H
#define ZC_CACHE_POLICY_HISTORY_H

#include "base/base.h"

struct ghost {
    uint32_t last;
    uint32_t tag; /* upper 24 bits of the hash, then the 8-bit code; 0: empty */
};

struct history {
    struct ghost *of;
    size_t n; /* number of entries, a power of two */
    /* After a doubling, this many buckets at the start still hold the entries of their counterparts
     * in the upper half. */
    size_t unsplit;
    unsigned sample; /* one key in 2^sample is tracked */
};

/* Returns 0 or -ENOMEM. */
int history_init(struct history *h);
void history_free(struct history *h);
/* Returns true if the key with this hash belongs to the tracked sample. */
bool history_keeps(const struct history *h, uint32_t hash);
/* Adds an entry for an evicted object. `code` must not be 0. */
void history_put(struct history *h, uint32_t now, uint32_t hash, uint32_t last, uint8_t code);
/* Removes the entry of an object that has become resident again, and stores it in *out. Returns
 * false if there is no entry. */
bool history_take(struct history *h, uint32_t hash, struct ghost *out);
/* Grows the table to match the number of resident objects, by a small step per call. */
void history_grow(struct history *h, uint32_t now, size_t residents);

#endif
