/* SPDX-License-Identifier: Apache-2.0 */
/* The measurement of how long mutexes are held, in a program that is linked with --wrap for the
 * pthread calls. It counts the holder's CPU time, so preemption does not affect the result. */
#ifndef ZC_BENCH_LOCK_HOLDS_H
#define ZC_BENCH_LOCK_HOLDS_H

#include "base/base.h"

/* Starts or stops the measurement, which slows every lock down. */
void lock_holds_measure(bool on);
/* Returns the longest hold so far. *site is the code that ended it, as an address for addr2line. */
int64_t lock_holds_longest_ns(uintptr_t *site);

#endif
