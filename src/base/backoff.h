/* SPDX-License-Identifier: Apache-2.0 */
/* The delay of an exponential backoff. Callers add their own jitter. */
#ifndef ZC_BACKOFF_H
#define ZC_BACKOFF_H

#include <stdint.h>

/* Returns first_ns * 2^doublings, but at most max_ns. No number of doublings overflows. */
static inline int64_t zc_backoff_ns(int64_t first_ns, int64_t max_ns, unsigned doublings)
{
    return doublings < 63 && first_ns <= max_ns >> doublings ? first_ns << doublings : max_ns;
}

#endif
