/* SPDX-License-Identifier: Apache-2.0 */
/* Thread helpers: scheduling class, timed waits and a parallel loop. */
#ifndef ZC_THREAD_H
#define ZC_THREAD_H

#include "base/base.h"

#include <pthread.h>

/* Switches the calling thread to the scheduling class SCHED_BATCH, or back to the normal class if
 * `on` is false; see sched(7). Threads that it creates inherit the class. A thread in any other
 * class is left alone, because the user chose that class, for example with systemd's
 * CPUSchedulingPolicy=idle. */
void zc_thread_batch(bool on);

/* Starts a thread that blocks all signals except those of its own faults, which would otherwise
 * end the process without running a handler. Returns 0 or a negative errno. */
int zc_thread_start(pthread_t *thread, void *(*fn)(void *), void *arg);

/* Declares or tests that the calling thread serves many connections, which wait while it blocks. */
void zc_thread_mark_event_loop(void);
bool zc_thread_is_event_loop(void);

#define ZC_THREAD_SCHEDSTAT "/proc/thread-self/schedstat"
/* Returns how long the thread that opened this file has waited for a CPU in total, or 0 if
 * `schedstat` is -1 or the kernel does not record that. */
int64_t zc_thread_starved_ns(int schedstat);

/* Under a limit on the address space (ulimit -v), gives all later threads small stacks. By default
 * each thread reserves as much as `ulimit -s` says, which some sites set to gigabytes. */
void zc_thread_limit_stacks(void);

/* Initializes a condition variable whose timed waits use the monotonic clock. */
void zc_cond_init(pthread_cond_t *cond);
/* The same for the initializer list of a struct, in place of PTHREAD_COND_INITIALIZER. */
pthread_cond_t zc_cond_initializer(void);

/* Like pthread_cond_wait, but returns false at the deadline (zc_now_ns). `cond` must have been
   initialized by one of the two functions above. */
bool zc_cond_wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ns);

/* Locks a mutex, or returns false at the deadline. For rare, long waits only. */
bool zc_mutex_lock_until(pthread_mutex_t *lock, int64_t until_ns);

/* Calls fn for each i from 0 to n - 1 on up to `at_once` threads, including the calling thread.
 * Returns when all calls have finished. */
void zc_thread_each(size_t n, size_t at_once, void (*fn)(void *user, size_t i), void *user);

#endif
