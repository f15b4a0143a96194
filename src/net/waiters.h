/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests that wait for something slow, such as a login, each for as long as its own time lasts.
 * The list is its owner's, who locks it.
 */
#ifndef ZC_NET_WAITERS_H
#define ZC_NET_WAITERS_H

#include "base/list.h"
#include "net/net.h"

/* Called once. result: what zc_waiters_wake passes on; -ETIME or -ECANCELED, on the waiter's
   loop. */
typedef void zc_waiter_fn(void *arg, int result);

struct zc_wait {
    zc_waiter_fn *fn;
    void *arg;
    struct zc_net *net;
    unsigned lane;
    int64_t until_ns; /* zc_now_ns() value; INT64_MAX: no limit */
};

/* fn may come on another thread before this returns. -ENOMEM or -ESHUTDOWN: it does not come. */
int zc_waiters_add(struct zc_list *list, const struct zc_wait *wait);
/* Ends the wait that has this argument, if there is one. Calls nobody on this thread. */
void zc_waiters_cancel(struct zc_list *list, const void *arg);
/* Empties a list, and calls all that still wait. Without locks: the owner moves them to a list on
   its stack first. */
void zc_waiters_wake(struct zc_list *list, int result);

#endif
