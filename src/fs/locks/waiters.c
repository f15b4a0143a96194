/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that wait for a local holder or for a lease. A waiter is only a list entry, so it
 * occupies no thread and does not delay a handover. */
#include "fs/locks/internal.h"

#include "base/log.h"

/* An unlock does not wait for the store. So a request with LOCK_NB gives the release of the previous
 * holder this long to arrive, and longer if the store has recently delayed writes. */
#define WAITER_PATIENCE_NS (500 * ZC_NS_PER_MS)
#define WAITER_THROTTLED_PATIENCE_NS (2 * ZC_NS_PER_S)
#define WAITER_THROTTLE_MEMORY_NS (60 * ZC_NS_PER_S)
/* A signal ends a request with LOCK_NB only after this time, which a healthy store does not need. */
#define WAITER_SIGNAL_DELAY_NS (3 * ZC_NS_PER_S)

static int waiter_record(struct zc_locks *all, struct waiter *w)
{
    const struct journal_record record = {.kind = JOURNAL_WAITER,
                                          .mode = (uint8_t)w->mode,
                                          .flags = (w->blocks ? JOURNAL_BLOCKS : 0) |
                                                   (w->interrupted ? JOURNAL_INTERRUPTED : 0),
                                          .lease = w->lease ? w->lease->slot : 0,
                                          .file = w->file->id,
                                          .request = w->request};
    return journal_write(&all->journal, &w->slot, &record, NULL);
}

int waiter_add(struct zc_locks *all, const struct waiter *waiter)
{
    zc_assert_locked(&all->lock);
    zc_autofree struct waiter *w = malloc(sizeof(*w));
    if (!w)
        return -ENOLCK;
    *w = *waiter;
    w->since_ns = zc_now_ns();
    if (!w->slot && waiter_record(all, w) < 0)
        return -ENOLCK;
    if (w->lease)
        w->lease->waiters++;
    zc_list_push_back(&all->waiters, &zc_steal_ptr(&w)->link);
    locks_wake(all);
    return 0;
}

void waiter_end(struct zc_locks *all, struct waiter *w, int result, struct zc_list *replies)
{
    zc_assert_locked(&all->lock);
    journal_erase(&all->journal, w->slot);
    if (w->lease)
        w->lease->waiters--;
    w->result = result;
    zc_list_del(&w->link);
    zc_list_push_back(replies, &w->link);
}

void waiters_reply(struct zc_locks *all, struct zc_list *replies)
{
    zc_list_drain (struct waiter, w, replies, link) {
        all->frontend.reply(all->frontend.user, w->request, w->result);
        free(w);
    }
}

/* Returns true once the time has come. Until then, lowers *wake_ns to it. */
static bool waiter_is_due(int64_t due_ns, int64_t now, int64_t *wake_ns)
{
    if (now < due_ns)
        *wake_ns = ZC_MIN(*wake_ns, due_ns);
    return now >= due_ns;
}

static int64_t waiter_patience_ns(const struct zc_locks_source *source, int64_t now)
{
    bool throttled = now - source->throttled_ns < WAITER_THROTTLE_MEMORY_NS;
    return throttled ? WAITER_THROTTLED_PATIENCE_NS : WAITER_PATIENCE_NS;
}

/* Returns the result of a waiter that lacks only the lease, or -EINPROGRESS. */
static int waiter_without_lease(const struct waiter *w, int64_t now, int64_t *wake_ns)
{
    const struct path_lease *p = w->lease;
    int64_t failing_ns = p->state.failing_ns;
    if (!w->blocks && lease_is_taken(&p->state, w->since_ns + waiter_patience_ns(p->source, now)))
        return -EWOULDBLOCK;
    if (p->denied_ns >= w->since_ns ||
        (failing_ns != LEASE_NEVER &&
         waiter_is_due(ZC_MAX(failing_ns, w->since_ns) + p->source->cfg.timeout_ns, now,
                       wake_ns))) {
        zc_warn("cannot lock /%.300s: %s", p->path,
                p->error ? p->error : "the store refuses its lease");
        return -ENOLCK;
    }
    return -EINPROGRESS;
}

/* Returns the result of a waiter, or -EINPROGRESS. */
static int waiter_examine(struct zc_locks *all, const struct waiter *w, int64_t now,
                          int64_t *wake_ns)
{
    int r;
    if (w->lost_source)
        r = -ENOLCK;
    else if (open_file_conflicts(all, w->file, w->mode))
        r = w->blocks ? -EINPROGRESS : -EWOULDBLOCK;
    else if (!w->lease || lease_may_grant(&w->lease->state, now))
        r = open_file_lock(all, w->file, w->mode, w->lease);
    else if ((r = waiter_without_lease(w, now, wake_ns)) == -EINPROGRESS)
        w->lease->awaited = true;
    if (r == -EINPROGRESS && w->interrupted &&
        (w->blocks || waiter_is_due(w->since_ns + WAITER_SIGNAL_DELAY_NS, now, wake_ns)))
        return -EINTR;
    return r;
}

void waiters_examine(struct zc_locks *all, int64_t now, struct zc_list *replies, int64_t *wake_ns)
{
    zc_assert_locked(&all->lock);
    zc_list_each_safe (struct waiter, w, &all->waiters, link) {
        int r = waiter_examine(all, w, now, wake_ns);
        if (r != -EINPROGRESS)
            waiter_end(all, w, r, replies);
    }
}

void zc_locks_interrupt(struct zc_locks *all, uint64_t request)
{
    pthread_mutex_lock(&all->lock);
    zc_list_each (struct waiter, w, &all->waiters, link) {
        if (w->request != request)
            continue;
        w->interrupted = true;
        waiter_record(all, w); /* it overwrites a record, which needs no memory */
        locks_wake(all);
    }
    pthread_mutex_unlock(&all->lock);
}

void zc_locks_fail_waiters(struct zc_locks *all, int err)
{
    struct zc_list replies = ZC_LIST_INIT(replies);
    pthread_mutex_lock(&all->lock);
    zc_list_each_safe (struct waiter, w, &all->waiters, link)
        waiter_end(all, w, err, &replies);
    pthread_mutex_unlock(&all->lock);
    waiters_reply(all, &replies);
}
