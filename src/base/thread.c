/* SPDX-License-Identifier: Apache-2.0 */
#include "base/thread.h"

#include "base/host.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>

#define THREAD_SMALL_STACK (2 * ZC_MIB) /* what glibc uses with `ulimit -s unlimited` */

void zc_thread_batch(bool on)
{
    struct sched_param p = {0};
    if (sched_getscheduler(0) == (on ? SCHED_OTHER : SCHED_BATCH))
        sched_setscheduler(0, on ? SCHED_BATCH : SCHED_OTHER, &p);
}

int zc_thread_start(pthread_t *thread, void *(*fn)(void *), void *arg)
{
    static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL};
    sigset_t blocked, old;
    sigfillset(&blocked);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(faults); i++)
        sigdelset(&blocked, faults[i]);
    pthread_sigmask(SIG_SETMASK, &blocked, &old);
    int r = pthread_create(thread, NULL, fn, arg);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    return -r;
}

void zc_thread_limit_stacks(void)
{
    pthread_attr_t attr;
    if (zc_address_space_limit() == UINT64_MAX)
        return;
    pthread_attr_init(&attr);
    pthread_attr_setstacksize(&attr, THREAD_SMALL_STACK);
    pthread_setattr_default_np(&attr);
    pthread_attr_destroy(&attr);
}

void zc_cond_init(pthread_cond_t *cond)
{
    pthread_condattr_t attr;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    pthread_cond_init(cond, &attr);
    pthread_condattr_destroy(&attr);
}

/* A condition variable of glibc holds no pointers, so an unused one can be copied. */
pthread_cond_t zc_cond_initializer(void)
{
    pthread_cond_t cond;
    zc_cond_init(&cond);
    return cond;
}

bool zc_cond_wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ns)
{
    const struct timespec until = {.tv_sec = until_ns / ZC_NS_PER_S,
                                   .tv_nsec = until_ns % ZC_NS_PER_S};
    return pthread_cond_timedwait(cond, lock, &until) != ETIMEDOUT;
}

/* Polls, because before glibc 2.30 a timed lock can only use the wall clock. */
bool zc_mutex_lock_until(pthread_mutex_t *lock, int64_t until_ns)
{
    const struct timespec pause = {.tv_nsec = 10 * ZC_NS_PER_MS};
    while (pthread_mutex_trylock(lock) != 0) {
        if (zc_now_ns() >= until_ns)
            return false;
        nanosleep(&pause, NULL);
    }
    return true;
}

struct each {
    void (*fn)(void *user, size_t i);
    void *user;
    size_t n;
    _Atomic size_t next;
};

static void *each_main(void *arg)
{
    struct each *e = arg;
    for (size_t i; (i = e->next++) < e->n;)
        e->fn(e->user, i);
    return NULL;
}

void zc_thread_each(size_t n, size_t at_once, void (*fn)(void *user, size_t i), void *user)
{
    struct each e = {.fn = fn, .user = user, .n = n};
    size_t started = 0, most = ZC_MIN(n, at_once);
    zc_autofree pthread_t *threads = calloc(most + 1, sizeof(*threads));
    while (threads && started + 1 < most &&
           pthread_create(&threads[started], NULL, each_main, &e) == 0)
        started++;
    each_main(&e);
    while (started)
        pthread_join(threads[--started], NULL);
}

int64_t zc_thread_starved_ns(int schedstat)
{
    char text[80], *at = NULL; /* nanoseconds on a CPU, nanoseconds in a run queue, time slices */
    ssize_t n = schedstat < 0 ? -1 : pread(schedstat, text, sizeof(text) - 1, 0);
    if (n <= 0)
        return 0;
    text[n] = '\0';
    strtoull(text, &at, 10);
    return (int64_t)strtoull(at, NULL, 10);
}

static _Thread_local bool thread_is_event_loop;

void zc_thread_mark_event_loop(void)
{
    thread_is_event_loop = true;
}

bool zc_thread_is_event_loop(void)
{
    return thread_is_event_loop;
}
