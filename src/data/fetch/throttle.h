/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The prefetch throttle, which limits a source's prefetch to the bandwidth that its readers leave.
 *
 * Prefetch hides latency. On a full link it adds no throughput, and only takes the link from readers
 * that wait. The throttle tells the two apart by measurement, much as TCP Vegas does. The baseline is
 * the rate of one download while no prefetch is in flight. A round ends after a number of downloads
 * during prefetch. Its throughput, divided by the baseline, is the number of downloads that the path
 * can carry without slowing them. Prefetch may use twice the part of that number which the readers do
 * not need. Its limit thus doubles in each round while latency is the bottleneck. If the readers alone
 * fill the link, prefetch pauses, for longer each time, before it tries again.
 *
 * Throughput is measured instead of delay, because the variance of a store's response time exceeds
 * the queueing delay of a data center's links.
 *
 * Threads: any. The lock is a leaf lock.
 */
#ifndef ZC_FETCH_THROTTLE_H
#define ZC_FETCH_THROTTLE_H

#include "base/base.h"

#include <pthread.h>
#include <stdatomic.h>

struct zc_fetch_src;

/* Sums over the intervals in which prefetch was in flight, or over those in which it was not. */
struct throttle_sample {
    double bytes, prefetch_bytes;  /* the first includes the second */
    double busy_ns;                /* time with any download in flight */
    double reader_ns, prefetch_ns; /* the durations of all such downloads */
    unsigned downloads;
};

struct fetch_throttle {
    pthread_mutex_t lock;
    _Atomic uint64_t arrived[2]; /* bytes that no sample includes yet; [1] is for prefetch */
    unsigned reads, prefetches;  /* downloads in flight */
    int64_t changed_ns;          /* when one of these numbers last changed */
    struct throttle_sample baseline, round;
    unsigned limit;        /* on `prefetches` */
    unsigned pause;        /* downloads of readers that must end before prefetch resumes */
    unsigned pause_rounds; /* the length of the next pause for a full link */
    unsigned doubts;       /* rounds of low efficiency so far */
};

void fetch_throttle_init(struct fetch_throttle *t);
void fetch_throttle_free(struct fetch_throttle *t);
/* These bracket a download. Every download that is no directory prefetch counts as a reader's. */
void fetch_throttle_begin(struct fetch_throttle *t, bool prefetch, int64_t now_ns);
void fetch_throttle_end(struct fetch_throttle *t, bool prefetch, int64_t now_ns);
/* Returns true if a further prefetch may start. One may always start on an idle link. */
bool fetch_throttle_admits(struct fetch_throttle *t);

static inline void fetch_throttle_arrived(struct fetch_throttle *t, bool prefetch, uint64_t bytes)
{
    atomic_fetch_add_explicit(&t->arrived[prefetch], bytes, memory_order_relaxed);
}

/* fetch_throttle_admits for a source. */
bool zc_fetch_src_admits_prefetch(struct zc_fetch_src *src);

#endif
