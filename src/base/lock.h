/* SPDX-License-Identifier: Apache-2.0 */
/* The assertion that the calling thread holds a lock. */
#ifndef ZC_LOCK_H
#define ZC_LOCK_H

/* Defined by the lock checker (tests/sanitizers/lock_order.c), and NULL in programs without it. */
__attribute__((weak)) void zc_lock_check_held(const void *lock, const char *function);

static inline void zc_assert_locked_in(const void *lock, const char *function)
{
    if (zc_lock_check_held)
        zc_lock_check_held(lock, function);
}

/* Aborts a debug or sanitizer build of zcache unless this thread holds `lock`, which points to a
 * mutex or a read-write lock. */
#define zc_assert_locked(lock) zc_assert_locked_in(lock, __func__)

#endif
