/* SPDX-License-Identifier: Apache-2.0 */
/* Timers cannot be taken back. So a waiter lives until its list and its timers have let go of it,
   and the first of them to come ends the wait. */
#include "net/waiters.h"

#include <errno.h>
#include <stdatomic.h>

struct waiter {
    struct zc_list link;
    struct zc_wait wait;
    atomic_uint refs;
    atomic_bool ended;
};

static void waiter_end(struct waiter *w, int result)
{
    if (!atomic_exchange(&w->ended, true))
        w->wait.fn(w->wait.arg, result);
    if (atomic_fetch_sub(&w->refs, 1) == 1)
        free(w);
}

static void waiter_late(void *arg, bool net_ends)
{
    waiter_end(arg, net_ends ? -ECANCELED : -ETIME);
}

static void waiter_cancelled(void *arg, bool net_ends)
{
    waiter_end(arg, -ECANCELED);
}

static int waiter_timer(struct waiter *w, int64_t delay_ns, zc_net_fn *fn)
{
    atomic_fetch_add(&w->refs, 1);
    int r = zc_net_timer(w->wait.net, w->wait.lane, delay_ns, fn, w);
    if (r < 0)
        atomic_fetch_sub(&w->refs, 1); /* not the last: the list has one */
    return r;
}

int zc_waiters_add(struct zc_list *list, const struct zc_wait *wait)
{
    struct waiter *w = malloc(sizeof(*w));
    if (!w)
        return -ENOMEM;
    *w = (struct waiter){.wait = *wait, .refs = 1};
    int r = wait->until_ns == INT64_MAX
                ? 0
                : waiter_timer(w, wait->until_ns - zc_now_ns(), waiter_late);
    if (r < 0)
        free(w);
    else
        zc_list_push_back(list, &w->link);
    return r;
}

void zc_waiters_cancel(struct zc_list *list, const void *arg)
{
    zc_list_each (struct waiter, w, list, link) {
        if (w->wait.arg == arg && !atomic_load(&w->ended))
            waiter_timer(w, 0, waiter_cancelled); /* without one it waits on */
    }
}

void zc_waiters_wake(struct zc_list *list, int result)
{
    zc_list_drain (struct waiter, waiter, list, link)
        waiter_end(waiter, result);
}
