/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Basic utilities for all modules: scope-based cleanup, small macros and clocks.
 */
#ifndef ZC_BASE_H
#define ZC_BASE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define ZC_ARRAY_SIZE(a) (sizeof(a) / sizeof((a)[0]))
/* Minimum and maximum; each argument is evaluated once. The temporary variables get unique names,
 * so nested uses do not shadow each other. */
#define ZC_MIN(a, b) ZC_PICK_(a, <, b, ZC_GLUE_(zc_a_, __COUNTER__), ZC_GLUE_(zc_b_, __COUNTER__))
#define ZC_MAX(a, b) ZC_PICK_(a, >, b, ZC_GLUE_(zc_a_, __COUNTER__), ZC_GLUE_(zc_b_, __COUNTER__))
#define ZC_GLUE_(a, b) ZC_GLUE2_(a, b)
#define ZC_GLUE2_(a, b) a##b
#define ZC_PICK_(a, op, b, a_, b_)                                                                 \
    ({                                                                                             \
        auto a_ = (a);                                                                             \
        auto b_ = (b);                                                                             \
        a_ op b_ ? a_ : b_;                                                                        \
    })
#define zc_container_of(ptr, type, member) ((type *)((char *)(ptr) - offsetof(type, member)))
#define ZC_PRINTF(f, a) __attribute__((format(printf, f, a)))

#define ZC_KIB ((uint64_t)1 << 10)
#define ZC_MIB ((uint64_t)1 << 20)
#define ZC_GIB ((uint64_t)1 << 30)

#define ZC_NS_PER_MS ((int64_t)1000000)
#define ZC_NS_PER_S ((int64_t)1000000000)

/* Frees the pointer variable (of any pointer type) when it goes out of scope. */
#define zc_autofree __attribute__((cleanup(zc_cleanup_free)))
static inline void zc_cleanup_free(void *p)
{
    free(*(void **)p);
}

/* Closes the descriptor variable when it goes out of scope, unless it is negative. */
#define zc_autoclose __attribute__((cleanup(zc_cleanup_close)))
static inline void zc_cleanup_close(const int *fd)
{
    if (*fd >= 0)
        close(*fd);
}

/* Transfers ownership: returns the pointer or descriptor and clears the variable, so that its
 * cleanup attribute does not release it. */
#define zc_steal_ptr(pp)                                                                           \
    ({                                                                                             \
        auto v_ = *(pp);                                                                           \
        *(pp) = NULL;                                                                              \
        v_;                                                                                        \
    })
static inline int zc_steal_fd(int *fd)
{
    int v = *fd;
    *fd = -1;
    return v;
}

/* The value of an option of the form auto|on|off. */
enum zc_toggle { ZC_AUTO, ZC_ON, ZC_OFF };

/* Returns CLOCK_MONOTONIC in nanoseconds. */
static inline int64_t zc_now_ns(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (int64_t)ts.tv_sec * ZC_NS_PER_S + ts.tv_nsec;
}

/* Returns nanoseconds since the epoch, for timestamps that are displayed or stored across
 * restarts. */
static inline int64_t zc_wall_ns(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_REALTIME, &ts);
    return (int64_t)ts.tv_sec * ZC_NS_PER_S + ts.tv_nsec;
}

/* Returns a pseudo-random number from 0 to n - 1. It is only good enough for jitter, which keeps
 * clients from acting at the same moment. */
static inline int64_t zc_jitter(int64_t n)
{
    uint64_t x = (uint64_t)zc_now_ns() * UINT64_C(0x9E3779B97F4A7C15);
    return n > 0 ? (int64_t)((x >> 20) % (uint64_t)n) : 0;
}

#endif
