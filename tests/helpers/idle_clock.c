/* SPDX-License-Identifier: Apache-2.0 */
/* An LD_PRELOAD library that runs a process on the idle clock in the file that IDLE_CLOCK names.
 * The ticker is tests/it/support/idle_clock.py. IDLE_CLOCK_SPEED accelerates the clock. */
#include "idle_clock.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/mman.h>

static struct idle_clock *shared;
static int64_t speed;
static __typeof__(poll) *real_poll;
static __typeof__(epoll_wait) *real_epoll_wait;
static __typeof__(clock_gettime) *real_gettime;
static __typeof__(pthread_cond_timedwait) *real_timedwait;
static __typeof__(clock_nanosleep) *real_nanosleep;

/* The constructor of another library may read the clock before this one has run. */
__attribute__((constructor)) static void attach(void)
{
    if (shared)
        return;
    const char *path = getenv("IDLE_CLOCK");
    zc_autoclose int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    const char *factor = getenv("IDLE_CLOCK_SPEED");
    speed = factor ? strtol(factor, NULL, 10) : 1;
    real_poll = dlsym(RTLD_NEXT, "poll");
    real_epoll_wait = dlsym(RTLD_NEXT, "epoll_wait");
    real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_timedwait = dlsym(RTLD_NEXT, "pthread_cond_timedwait");
    real_nanosleep = dlsym(RTLD_NEXT, "clock_nanosleep");
    shared = mmap(NULL, sizeof(*shared), PROT_READ, MAP_SHARED, fd, 0);
    if (shared == MAP_FAILED)
        abort();
}

static int64_t real_ns(void)
{
    struct timespec now;
    real_gettime(CLOCK_MONOTONIC, &now);
    return idle_clock_ns(now);
}

static int64_t now_ns(void)
{
    return idle_clock_read(shared, real_ns() * speed);
}

/* Returns the shortest real time in which a deadline can pass, rounded up. */
static int real_ms_until(int64_t deadline_ns)
{
    return (int)(ZC_MAX(deadline_ns - now_ns(), (int64_t)0) / speed / ZC_NS_PER_MS) + 1;
}

static struct timespec real_wakeup(const struct timespec *deadline)
{
    struct timespec accelerated = idle_clock_wakeup(shared, real_ns() * speed, deadline);
    return idle_clock_timespec(idle_clock_ns(accelerated) / speed);
}

int clock_gettime(clockid_t id, struct timespec *now)
{
    attach();
    /* Gossip takes a growing difference from CLOCK_BOOTTIME for a suspended machine. */
    if (id != CLOCK_MONOTONIC && id != CLOCK_MONOTONIC_RAW && id != CLOCK_BOOTTIME &&
        id != CLOCK_MONOTONIC_COARSE)
        return real_gettime(id, now);
    *now = idle_clock_timespec(now_ns());
    return 0;
}

int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *lock,
                           const struct timespec *deadline)
{
    attach();
    if (!idle_clock_governs(deadline))
        return real_timedwait(cond, lock, deadline);
    struct timespec wakeup = real_wakeup(deadline);
    int r = real_timedwait(cond, lock, &wakeup);
    if (r == ETIMEDOUT && now_ns() < idle_clock_ns(*deadline))
        return 0; /* a spurious wakeup */
    return r;
}

int poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    attach();
    if (speed == 1 || timeout_ms <= 0)
        return real_poll(fds, count, timeout_ms);
    int64_t deadline_ns = now_ns() + timeout_ms * ZC_NS_PER_MS;
    for (;;) {
        int ready = real_poll(fds, count, real_ms_until(deadline_ns));
        if (ready || now_ns() >= deadline_ns)
            return ready;
    }
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms)
{
    attach();
    if (speed == 1 || timeout_ms <= 0)
        return real_epoll_wait(fd, events, count, timeout_ms);
    int64_t deadline_ns = now_ns() + timeout_ms * ZC_NS_PER_MS;
    for (;;) {
        int ready = real_epoll_wait(fd, events, count, real_ms_until(deadline_ns));
        if (ready || now_ns() >= deadline_ns)
            return ready;
    }
}

/* Python sleeps until a deadline, which the kernel compares with the real clock. */
int clock_nanosleep(clockid_t id, int flags, const struct timespec *until, struct timespec *left)
{
    attach();
    if (id != CLOCK_MONOTONIC || !(flags & TIMER_ABSTIME))
        return real_nanosleep(id, flags, until, left);
    struct timespec wakeup = real_wakeup(until);
    return real_nanosleep(id, flags, &wakeup, left);
}
