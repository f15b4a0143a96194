/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Yardsticks for the scoreboard: a trace of reads, and its cost in two ideal caches. These download
 * only on demand, and use every byte of their capacity. A trace consists of extents, which the caller
 * identifies by keys, and which are always read whole.
 */
#ifndef ZC_TESTS_YARDSTICK_H
#define ZC_TESTS_YARDSTICK_H

#include "base/base.h"

enum yardstick {
    YARDSTICK_LRU,
    YARDSTICK_OPTIMUM, /* Belady's: no cache can download fewer bytes */
};

struct score {
    uint64_t misses;     /* reads that waited for the store */
    uint64_t downloaded; /* bytes */
    uint64_t repeated;   /* of these, bytes that had been downloaded before */
};

enum trace_access {
    TRACE_READ,
    TRACE_WARM,  /* nobody waits for it */
    TRACE_PROBE, /* costs like a read, but leaves the cache unchanged; only at the trace's end */
};

struct trace;

struct trace *trace_new(void);
void trace_free(struct trace *t);
/* Begins a read, which is one miss if any of its extents is not cached. */
void trace_begin(struct trace *t, enum trace_access access);
void trace_add_extent(struct trace *t, uint64_t key, uint32_t size);
/* Makes the reads so far a history, which fills the cache but is not scored. */
void trace_start_scoring(struct trace *t);
struct score trace_replay(const struct trace *t, enum yardstick yardstick, uint64_t capacity);

/* Records that the cache under test has downloaded `bytes` of an extent. Returns how many of them it
 * must have downloaded before. */
uint64_t trace_note_download(struct trace *t, uint64_t key, uint32_t size, uint64_t bytes);

#endif
