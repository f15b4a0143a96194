/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Wait accounting: how long applications were blocked, and by what.
 *
 * A wait clock runs while at least one wait is charged to it, so overlapping waits count once and a
 * wait that never ends is visible. Code that can answer a request at once touches no clock.
 *
 * Threads: any. No function locks or blocks. The caller serializes the use of one struct
 * zc_timed_wait.
 */
#ifndef ZC_WAIT_H
#define ZC_WAIT_H

#include "base/base.h"

#include <stdatomic.h>

/* A wait clock. It must be zeroed before use. */
struct zc_wait_clock {
    _Atomic uint64_t state;    /* the number of current waits and the elapsed time; see wait.c */
    _Atomic uint64_t reported; /* the largest elapsed time that a reader has seen, in ticks */
    _Atomic uint64_t count, total_ns;
};

/* One wait. It must be zeroed before use. */
struct zc_timed_wait {
    struct zc_wait_clock *clock; /* NULL while not waiting */
    int64_t since_ns;
};

/* Charges the wait to `clock` from this moment, which starts the wait or moves it from another
 * clock. NULL ends the wait. Naming the current clock has no effect. */
void zc_wait_charge(struct zc_timed_wait *w, struct zc_wait_clock *clock);

struct zc_wait_reading {
    double elapsed_s; /* time with at least one wait, including current ones; never decreases */
    double total_s;   /* sum of the durations of the waits that have ended */
    uint64_t count;   /* number of waits that have ended */
    uint64_t waiting; /* number of current waits */
};
struct zc_wait_reading zc_wait_read(struct zc_wait_clock *clock);

/* The wait clocks of one mount. */
struct zc_waits {
    /* What applications wait for. */
    struct zc_wait_clock store;      /* file data from the store */
    struct zc_wait_clock peers;      /* file data from other nodes */
    struct zc_wait_clock listings;   /* directory listings and lookups */
    struct zc_wait_clock uploads;    /* uploads and namespace changes */
    struct zc_wait_clock full_cache; /* space in the cache or in the memory pool */
    struct zc_wait_clock cache_disk; /* reads and writes of a saturated cache disk */
    /* The subsets of these waits during which a limit was reached. */
    struct zc_wait_clock read_ahead;    /* the file's read-ahead window was full */
    struct zc_wait_clock buffer_memory; /* the memory pool was full */
    /* The subsets of `listings` that are spent in sources that are close-to-open by default. */
    struct zc_wait_clock close_to_open; /* all lookups and listings */
    struct zc_wait_clock known_files;   /* the lookups of files whose names were cached */
    /* Limits that hold background work back, whether or not an application waits for it. */
    struct zc_wait_clock upload_parts;    /* a file had as many parts in flight as it may */
    struct zc_wait_clock prefetch_files;  /* a prefetch engine had as many files in flight */
    _Atomic uint64_t dropped_directories; /* listings that did not fit in the directory cache */
};

#endif
