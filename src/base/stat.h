/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Statistics tables. Each statistic is declared once, in a list next to the struct that holds it:
 *
 *     #define ZC_SHELF_STATS(S)                                                                 \
 *         S(books, GAUGE, COUNT, "books on the shelf")                                          \
 *         S(read_bytes, COUNTER, BYTES, "bytes read from the shelf")
 *     struct zc_shelf_stats {
 *         ZC_STAT_MEMBERS(ZC_SHELF_STATS)
 *     };
 *     const struct zc_stat_table zc_shelf_stat_table = ZC_STAT_TABLE(ZC_SHELF_STATS);
 *
 * Any thread may add to a member. All output is generated from the table: the JSON of `zcache
 * status`, the problems that it reports as text, and the descriptions in its man page.
 */
#ifndef ZC_STAT_H
#define ZC_STAT_H

#include "base/base.h"
#include <stdatomic.h>

enum zc_stat_kind {
    ZC_STAT_COUNTER, /* only increases; 0 at the start of the mount */
    ZC_STAT_GAUGE,   /* a current value */
    /* The next two kinds are normally 0. `zcache status` reports them as problems otherwise. */
    ZC_STAT_ERRORS, /* a counter of failures */
    ZC_STAT_ALARM,  /* 0 or 1, true or false in the JSON */
};
enum zc_stat_unit { ZC_STAT_COUNT, ZC_STAT_BYTES };

struct zc_stat {
    const char *name; /* name of the struct member and of the JSON field */
    enum zc_stat_kind kind;
    enum zc_stat_unit unit;
    const char *help; /* description; `zcache status` may print it after the value */
};
struct zc_stat_table {
    const struct zc_stat *rows;
    size_t n;
};

/* Declares the struct members for a list. They must come first in their struct, because row i of
 * the table describes the struct's i-th 64-bit word. */
#define ZC_STAT_MEMBERS(list) list(ZC_STAT_MEMBER_)
#define ZC_STAT_MEMBER_(name, kind, unit, help) _Atomic uint64_t name;
#define ZC_STAT_TABLE(list) {(const struct zc_stat[]){list(ZC_STAT_ROW_)}, 0 list(ZC_STAT_ONE_)}
#define ZC_STAT_ROW_(name, kind, unit, help) {#name, ZC_STAT_##kind, ZC_STAT_##unit, help},
#define ZC_STAT_ONE_(name, kind, unit, help) +1

/* Reads the statistic in the given table row from `stats`, a struct declared with
 * ZC_STAT_MEMBERS. */
static inline uint64_t zc_stat_get(const void *stats, size_t row)
{
    return atomic_load_explicit((const _Atomic uint64_t *)stats + row, memory_order_relaxed);
}
/* Adds every statistic in `from` to its counterpart in `to`. */
static inline void zc_stats_add(const struct zc_stat_table *t, const void *from, void *to)
{
    for (size_t i = 0; i < t->n; i++)
        atomic_fetch_add_explicit((_Atomic uint64_t *)to + i, zc_stat_get(from, i),
                                  memory_order_relaxed);
}
static inline void zc_stat_count(_Atomic uint64_t *stat, uint64_t n)
{
    atomic_fetch_add_explicit(stat, n, memory_order_relaxed);
}

/* ------------------------------------------------------------------ latencies */

/* A latency histogram in which each bucket is four times as wide as the previous one. Bucket i
 * counts durations above the previous bucket's bound and up to zc_hist_bound_ns(i). The last bucket
 * counts all longer durations. */
#define ZC_HIST_BUCKETS 13
struct zc_hist {
    _Atomic uint64_t n[ZC_HIST_BUCKETS];
    _Atomic uint64_t sum_ns;
};

/* Returns a bucket's upper bound: 16 us, 66 us, ... 17 s, 69 s. The last bucket has no bound. */
static inline int64_t zc_hist_bound_ns(unsigned bucket)
{
    return (int64_t)1 << (14 + 2 * bucket);
}
static inline void zc_hist_count(struct zc_hist *h, int64_t ns)
{
    unsigned i = 0;
    while (i < ZC_HIST_BUCKETS - 1 && ns > zc_hist_bound_ns(i))
        i++;
    atomic_fetch_add_explicit(&h->n[i], 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&h->sum_ns, (uint64_t)ZC_MAX(ns, (int64_t)0), memory_order_relaxed);
}

#endif
