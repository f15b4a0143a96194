/* SPDX-License-Identifier: Apache-2.0 */
/* The list of an object's waiters: finds those that overlap a range, and wakes them. Waiters are
 * collected under the object's lock and woken without it, because a callback may reenter the
 * fetcher. */
#include "data/fetch/internal.h"

struct zc_object *fetch_waiting_opener(const struct fetch_object *o, uint64_t off, uint64_t len)
{
    zc_assert_locked(&o->lock);
    zc_list_each (struct zc_waiter, w, &o->waiters, link) {
        if (w->off < off + len && w->off + w->len > off)
            return w->via;
    }
    return NULL;
}

bool fetch_awaited(const struct fetch_object *o, uint64_t off, uint64_t len)
{
    return fetch_waiting_opener(o, off, len) != NULL;
}

uint64_t fetch_wanted(const struct fetch_object *o, uint64_t off, uint64_t len, bool node)
{
    zc_assert_locked(&o->lock);
    uint64_t end = 0;
    zc_list_each (struct zc_waiter, w, &o->waiters, link) {
        if ((w->demand || (node && w->node)) && w->off < off + len && w->off + w->len > off)
            end = ZC_MAX(end, w->off + w->len);
    }
    return end;
}

void fetch_collect_ready(struct fetch_object *o, uint64_t off, uint64_t len, struct zc_list *ready)
{
    zc_assert_locked(&o->lock);
    zc_list_each_safe (struct zc_waiter, w, &o->waiters, link) {
        if (w->off >= off + len || w->off + w->len <= off)
            continue;
        if (fetch_present(o, w->off, w->len)) {
            zc_list_del(&w->link);
            zc_list_push_back(ready, &w->link);
        }
    }
}

void fetch_collect_failed(struct fetch_object *o, const struct zc_object *via, uint64_t off,
                          uint64_t len, struct zc_list *failed)
{
    zc_assert_locked(&o->lock);
    zc_list_each_safe (struct zc_waiter, w, &o->waiters, link) {
        if (w->off < off + len && w->off + w->len > off && (w->via == via || w->node)) {
            zc_list_del(&w->link);
            zc_list_push_back(failed, &w->link);
        }
    }
}

void fetch_wake_all(struct zc_list *ready, int err)
{
    zc_list_drain (struct zc_waiter, w, ready, link) {
        fetch_wait_end(w);
        w->done(w, err);
    }
}

void fetch_unlock_and_wake(struct fetch_object *o, struct zc_list *ready)
{
    zc_assert_locked(&o->lock);
    atomic_fetch_add(&o->waking, 1);
    pthread_mutex_unlock(&o->lock);
    fetch_wake_all(ready, 0);
    atomic_fetch_sub(&o->waking, 1);
}
