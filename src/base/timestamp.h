/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conversions of timestamps, which zcache keeps as 64-bit nanoseconds since the epoch. Applications
 * and servers can name times beyond that range. These are clamped, as Linux file systems do.
 */
#ifndef ZC_TIMESTAMP_H
#define ZC_TIMESTAMP_H

#include "base/base.h"

/* The first seconds of the years 1678 and 2262. Both leave 100 days for adding a tolerance. */
#define ZC_TIMESTAMP_MIN_S ((int64_t)-9214560000)
#define ZC_TIMESTAMP_MAX_S ((int64_t)9214646400)

/* `ns` is less than a second. */
static inline int64_t zc_timestamp(int64_t s, int64_t ns)
{
    if (s < ZC_TIMESTAMP_MIN_S)
        return ZC_TIMESTAMP_MIN_S * ZC_NS_PER_S;
    if (s >= ZC_TIMESTAMP_MAX_S)
        return ZC_TIMESTAMP_MAX_S * ZC_NS_PER_S;
    return s * ZC_NS_PER_S + ns;
}

static inline int64_t zc_timestamp_from_ms(int64_t ms)
{
    return zc_timestamp(ms / 1000, ms % 1000 * ZC_NS_PER_MS);
}

static inline int64_t zc_timestamp_from_timespec(const struct timespec *ts)
{
    return zc_timestamp(ts->tv_sec, ts->tv_nsec);
}

/* The kernel refuses a negative tv_nsec, which plain division gives before 1970. */
static inline struct timespec zc_timestamp_to_timespec(int64_t ns)
{
    struct timespec ts = {.tv_sec = ns / ZC_NS_PER_S, .tv_nsec = ns % ZC_NS_PER_S};
    if (ts.tv_nsec < 0) {
        ts.tv_sec--;
        ts.tv_nsec += ZC_NS_PER_S;
    }
    return ts;
}

/* The absolute difference of two timestamps, which may not fit in a signed integer. */
static inline uint64_t zc_timestamp_distance(int64_t a, int64_t b)
{
    return (uint64_t)ZC_MAX(a, b) - (uint64_t)ZC_MIN(a, b);
}

#endif
