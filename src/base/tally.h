/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A table of tallies, which are sets of 64 bits under a hashed key. Its size is bounded: it forgets
 * a tally that has not changed for an hour, and earlier if it needs the space.
 *
 * Threads: any; nothing blocks.
 */
#ifndef ZC_TALLY_H
#define ZC_TALLY_H

#include "base/base.h"

#include <pthread.h>

struct zc_tally_change {
    uint64_t key;
    uint64_t set, clear; /* the bits to add, and those to remove */
};

/* Receives the bits of a tally after a change, or 0 if the change has failed. */
typedef void zc_tally_fn(void *user, uint64_t bits);

struct zc_tallies {
    pthread_mutex_t lock;
    struct zc_tally *slots; /* NULL before the first change */
};

void zc_tallies_init(struct zc_tallies *t);
void zc_tallies_free(struct zc_tallies *t);
/* Applies a change, and returns the tally's bits after it. Returns 0 without memory. */
uint64_t zc_tallies_change(struct zc_tallies *t, struct zc_tally_change change, int64_t now_ns);

#endif
