/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A lock order checker for debug builds, in which the linker redirects the locking calls here
 * (--wrap). Locks initialized by the same source line form one kind, or lock class. The program
 * aborts if a thread takes two kinds in an order that contradicts an order seen earlier on any
 * thread, or if more than NESTING kinds have had other locks taken under them. It does not need an
 * actual deadlock to detect this. It also implements zc_assert_locked.
 *
 * A lock's kind is stored in a field that glibc uses only for robust locks, which zcache does not
 * have. All atomics are relaxed, so that they hide no races from ThreadSanitizer.
 */
#include "base/lock.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#define KINDS 256
#define HELD 64
#define NESTING 40
#define RELAXED memory_order_relaxed

#define MUTEX_KIND(m) (*(uintptr_t *)&(m)->__data.__list.__next)
#define RWLOCK_KIND(l) ((l)->__data.__pad2)

// NOLINTBEGIN(bugprone-reserved-identifier,bugprone-macro-parentheses): the linker sets the names
extern char __executable_start[], _end[];
__attribute__((weak)) void __sanitizer_report_error_summary(const char *text);

static _Atomic uintptr_t places[KINDS]; /* program offset of each kind; kind 0 is not checked */
static atomic_bool inside[KINDS][KINDS];
static __thread struct held_lock {
    const void *lock;
    unsigned kind;
} held[HELD];
static __thread unsigned held_n;

/* Returns the kind for an address: the call site that initializes a lock, or a static lock's own
 * address. */
static unsigned kind_at(const char *address)
{
    if (address < __executable_start || address >= _end)
        return 0;
    uintptr_t place = (uintptr_t)(address - __executable_start);
    for (unsigned i = 1; i < KINDS; i++) {
        uintptr_t seen = 0;
        if (atomic_compare_exchange_strong_explicit(&places[i], &seen, place, RELAXED, RELAXED) ||
            seen == place)
            return i;
    }
    return 0;
}

/* Returns true if a chain of observed nestings leads from the kind `outer` to the kind `inner`. */
static bool leads(unsigned outer, unsigned inner, bool seen[KINDS])
{
    seen[outer] = true;
    for (unsigned k = 1; k < KINDS; k++) {
        if (atomic_load_explicit(&inside[outer][k], RELAXED) &&
            (k == inner || (!seen[k] && leads(k, inner, seen))))
            return true;
    }
    return false;
}

static void report(const char *text)
{
    /* Report through the sanitizer, because a daemon has no terminal and the tests check the
     * sanitizer's reports. */
    if (__sanitizer_report_error_summary)
        __sanitizer_report_error_summary(text);
    else
        fprintf(stderr, "%s\n", text);
    abort();
}

static void fail(unsigned outer, unsigned inner, const char *why)
{
    char text[256];
    snprintf(text, sizeof text,
             "lock order: %#lx is taken under %#lx, %s; addr2line tells where these locks are made",
             (unsigned long)places[inner], (unsigned long)places[outer], why);
    report(text);
}

/* Records that `inner` was taken under `outer`, and aborts on a cycle. Two locks of one kind are
 * not checked, because they follow their own rule, such as the lower number first. */
static void nests(unsigned outer, unsigned inner)
{
    static atomic_bool is_outer[KINDS];
    static atomic_uint outers;
    if (outer == inner || atomic_load_explicit(&inside[outer][inner], RELAXED))
        return;
    atomic_store_explicit(&inside[outer][inner], true, RELAXED);
    if (leads(inner, outer, (bool[KINDS]){0}))
        fail(outer, inner, "and elsewhere the other way round");
    if (!atomic_exchange_explicit(&is_outer[outer], true, RELAXED) &&
        atomic_fetch_add_explicit(&outers, 1, RELAXED) >= NESTING)
        fail(outer, inner, "so too many kinds of locks nest");
}

/* Records that this thread holds a lock. A trylock (`waits` is false) is not checked, because it
 * cannot deadlock. */
static void take(const void *lock, unsigned kind, bool waits)
{
    for (unsigned i = 0; kind && waits && i < held_n; i++) {
        if (held[i].kind)
            nests(held[i].kind, kind);
    }
    if (held_n < HELD)
        held[held_n++] = (struct held_lock){lock, kind};
}

static void give(const void *lock)
{
    for (unsigned i = held_n; i-- > 0;) {
        if (held[i].lock == lock) {
            held[i] = held[--held_n];
            return;
        }
    }
}

void zc_lock_check_held(const void *lock, const char *function)
{
    for (unsigned i = 0; i < held_n; i++) {
        if (held[i].lock == lock)
            return;
    }
    char text[256];
    snprintf(text, sizeof text, "lock assertion: %s was called without its lock", function);
    report(text);
}

#define KIND(lock, FIELD) (FIELD(lock) ? (unsigned)FIELD(lock) : kind_at((const char *)(lock)))

#define WRAP(name, type, steps)                                                                    \
    int __real_##name(type *lock), __wrap_##name(type *lock);                                      \
    int __wrap_##name(type *lock)                                                                  \
    {                                                                                              \
        steps                                                                                      \
    }
#define WRAP_LOCK(name, type, FIELD)                                                               \
    WRAP(name, type, take(lock, KIND(lock, FIELD), true); return __real_##name(lock);)
#define WRAP_UNLOCK(name, type) WRAP(name, type, give(lock); return __real_##name(lock);)
#define WRAP_TRY(name, type, FIELD)                                                                \
    WRAP(name, type, int r = __real_##name(lock);                                                  \
         if (r == 0) take(lock, KIND(lock, FIELD), false); return r;)
#define WRAP_INIT(name, type, FIELD)                                                               \
    int __real_##name(type *lock, const void *how), __wrap_##name(type *lock, const void *how);    \
    int __wrap_##name(type *lock, const void *how)                                                 \
    {                                                                                              \
        int r = __real_##name(lock, how);                                                          \
        FIELD(lock) = kind_at((const char *)__builtin_return_address(0) - 1);                      \
        return r;                                                                                  \
    }

WRAP_INIT(pthread_mutex_init, pthread_mutex_t, MUTEX_KIND)
WRAP_LOCK(pthread_mutex_lock, pthread_mutex_t, MUTEX_KIND)
WRAP_TRY(pthread_mutex_trylock, pthread_mutex_t, MUTEX_KIND)
WRAP_UNLOCK(pthread_mutex_unlock, pthread_mutex_t)
WRAP_INIT(pthread_rwlock_init, pthread_rwlock_t, RWLOCK_KIND)
WRAP_LOCK(pthread_rwlock_rdlock, pthread_rwlock_t, RWLOCK_KIND)
WRAP_LOCK(pthread_rwlock_wrlock, pthread_rwlock_t, RWLOCK_KIND)
WRAP_TRY(pthread_rwlock_tryrdlock, pthread_rwlock_t, RWLOCK_KIND)
WRAP_TRY(pthread_rwlock_trywrlock, pthread_rwlock_t, RWLOCK_KIND)
WRAP_UNLOCK(pthread_rwlock_unlock, pthread_rwlock_t)
// NOLINTEND(bugprone-reserved-identifier,bugprone-macro-parentheses)
