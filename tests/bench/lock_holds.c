/* SPDX-License-Identifier: Apache-2.0 */
/* The wrappers that time each thread's outermost mutex. Reading a thread's CPU time is a system
 * call, so a reading is reused for REUSE_NS, which may add that much to the result. */
#include "lock_holds.h"

#include <pthread.h>
#include <time.h>

#define REUSE_NS 200000

// NOLINTBEGIN(bugprone-reserved-identifier): the linker defines these names
#define WRAPPED(name) __typeof__(name) __real_##name, __wrap_##name
WRAPPED(pthread_mutex_lock);
WRAPPED(pthread_mutex_unlock);
WRAPPED(pthread_cond_wait);
WRAPPED(pthread_cond_timedwait);
extern char __executable_start[];

static _Atomic bool measuring;
static _Atomic int64_t longest_ns;
static _Atomic uintptr_t longest_site;
static _Thread_local struct {
    const pthread_mutex_t *lock;
    int64_t read_at_ns, cpu_ns;
} hold;

static int64_t thread_cpu_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return t.tv_sec * ZC_NS_PER_S + t.tv_nsec;
}

/* Returns `result`, which is that of the call that has taken the lock. */
static int hold_begin(const pthread_mutex_t *lock, int result)
{
    if (!measuring || hold.lock)
        return result;
    int64_t now = zc_now_ns();
    hold.lock = lock;
    if (now - hold.read_at_ns > REUSE_NS) {
        hold.read_at_ns = now;
        hold.cpu_ns = thread_cpu_ns();
    }
    return result;
}

static void hold_end(const pthread_mutex_t *lock, const char *site)
{
    if (hold.lock != lock)
        return;
    hold.lock = NULL;
    if (zc_now_ns() - hold.read_at_ns <= longest_ns)
        return;
    int64_t ns = thread_cpu_ns() - hold.cpu_ns;
    if (ns > longest_ns) {
        longest_ns = ns;
        longest_site = (uintptr_t)(site - __executable_start);
    }
}

int __wrap_pthread_mutex_lock(pthread_mutex_t *lock)
{
    return hold_begin(lock, __real_pthread_mutex_lock(lock));
}

int __wrap_pthread_mutex_unlock(pthread_mutex_t *lock)
{
    hold_end(lock, __builtin_return_address(0));
    return __real_pthread_mutex_unlock(lock);
}

int __wrap_pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock)
{
    hold_end(lock, __builtin_return_address(0));
    return hold_begin(lock, __real_pthread_cond_wait(cond, lock));
}

int __wrap_pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *lock,
                                  const struct timespec *until)
{
    hold_end(lock, __builtin_return_address(0));
    return hold_begin(lock, __real_pthread_cond_timedwait(cond, lock, until));
}
// NOLINTEND(bugprone-reserved-identifier)

void lock_holds_measure(bool on)
{
    measuring = on;
}

int64_t lock_holds_longest_ns(uintptr_t *site)
{
    *site = longest_site;
    return longest_ns;
}
