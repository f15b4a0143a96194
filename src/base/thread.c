/* SPDX-License-Identifier: Apache-2.0 */
#include "base/thread.h"

#include <errno.h>
#include <sched.h>

void zc_thread_batch(bool on)
{
    struct sched_param p = {0};
    if (sched_getscheduler(0) == (on ? SCHED_OTHER : SCHED_BATCH))
        sched_setscheduler(0, on ? SCHED_BATCH : SCHED_OTHER, &p);
}

bool zc_cond_wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ns)
{
    const struct timespec until = {.tv_sec = until_ns / ZC_NS_PER_S,
                                   .tv_nsec = until_ns % ZC_NS_PER_S};
    return pthread_cond_clockwait(cond, lock, CLOCK_MONOTONIC, &until) != ETIMEDOUT;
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
