/* SPDX-License-Identifier: Apache-2.0 */
/* How the kernel schedules the daemon's threads, and how they wait for one another. */
#ifndef ZC_THREAD_H
#define ZC_THREAD_H

#include "base/base.h"

#include <pthread.h>

/* Makes the calling thread one of class SCHED_BATCH, or (on: false) of the normal class again;
   sched(7). The threads it starts inherit that. A thread of another class stays in it: the user
   chose that for the daemon, as with systemd's CPUSchedulingPolicy=idle. */
void zc_thread_batch(bool on);

/* As pthread_cond_wait, but until then at most (zc_now_ns). False: the time is over. The clock is one that
   nobody sets; `cond` needs no attribute for it. */
bool zc_cond_wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ns);

/* Calls fn for 0 to n - 1, on up to `at_once` threads, of which the caller's is one. Waits for all. */
void zc_thread_each(size_t n, size_t at_once, void (*fn)(void *user, size_t i), void *user);

#endif
