/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queue of ranges that wait for memory.
 *
 * A range for which neither the cache nor the memory pool has space waits here, and its blocks are
 * not marked in flight. Demand reads come first, in arrival order, and then read-ahead. Every event
 * that may free memory calls fetch_mem_run_waiters: a read from memory, the end of a request, and
 * the release of an object. The first demand read starts at the latest when no request into memory
 * is in flight (fetch_mem_admit), so no reader waits forever.
 *
 * Only one thread at a time starts queued ranges; other threads set a flag that makes it scan
 * again. That prevents recursion when the end of one request starts the next.
 */
#include "data/fetch/internal.h"

#include <errno.h>

#define TURNS_AHEAD 8 /* queued read-ahead ranges per object, one for each stream of a handle */

struct fetch_mem_waiter {
    struct zc_list link;
    struct fetch_object *o;
    struct zc_object *via; /* the opener of `o` that requested the range */
    uint64_t off, end;
    enum zc_prio prio;
    unsigned how;
};

static void turn_free(struct zc_fetch *f, struct fetch_mem_waiter *t)
{
    zc_list_del(&t->link);
    atomic_fetch_sub(&f->nturns, 1);
    free(t);
}

static void turn_add(struct zc_fetch *f, struct fetch_mem_waiter *t, struct zc_object *via,
                     uint64_t off, uint64_t end, enum zc_prio prio, unsigned how)
{
    struct zc_list *to = prio == ZC_PRIO_DEMAND ? &f->turns : &f->turns_ahead;
    *t = (struct fetch_mem_waiter){.o = via->shared,
                                   .via = via,
                                   .off = off,
                                   .end = end,
                                   .prio = prio,
                                   .how = how | FETCH_SKIP_QUEUE};
    if (how &
        /* This reader already holds memory that it cannot release before it has the rest, so it
         * goes first. */
        FETCH_SKIP_QUEUE)
        zc_list_push_front(to, &t->link);
    else
        zc_list_push_back(to, &t->link);
    atomic_fetch_add(&f->nturns, 1);
}

/* Queues a read-ahead range. It is merged with an adjacent or overlapping range of the object;
 * otherwise it replaces the object's oldest range if there are too many. */
static void turn_add_ahead(struct fetch_mem_waiter *t, struct zc_object *via, uint64_t off,
                           uint64_t end, enum zc_prio prio, unsigned how)
{
    struct zc_fetch *f = via->shared->fetch;
    struct fetch_mem_waiter *oldest = NULL;
    unsigned n = 0;
    zc_list_each (struct fetch_mem_waiter, other, &f->turns_ahead, link) {
        if (other->via != via)
            continue;
        if (other->end >= off && other->off <= end) {
            other->off = ZC_MIN(other->off, off);
            other->end = ZC_MAX(other->end, end);
            free(t);
            return;
        }
        oldest = n++ ? oldest : other;
    }
    if (n >= TURNS_AHEAD)
        turn_free(f, oldest);
    turn_add(f, t, via, off, end, prio, how);
}

/* Moves the run's background waiters (prefetch and warming) to `refused`. They are not queued for
 * memory, so they would otherwise never be woken. */
static void turn_refuse(struct fetch_object *o, const struct fetch_run *run,
                        struct zc_list *refused)
{
    zc_assert_locked(&o->lock);
    zc_list_each_safe (struct zc_waiter, w, &o->waiters, link) {
        if (w->demand || w->node || w->off >= run->end || w->off + w->len <= run->off ||
            fetch_present_or_in_flight(o, w->off, w->len))
            continue;
        zc_list_del(&w->link);
        zc_list_push_back(refused, &w->link);
    }
}

/* Computes the range that readers and peers wait for between the run's start and run->end. The
 * caller starts none of that, and a waiter may need only bytes beyond the run itself. Returns false
 * if the range is empty. */
static bool turn_needed(const struct fetch_object *o, const struct fetch_run *run, uint64_t *from,
                        uint64_t *to)
{
    zc_assert_locked(&o->lock);
    *from = run->end;
    *to = run->off;
    zc_list_each (const struct zc_waiter, w, &o->waiters, link) {
        if ((!w->demand && !w->node) || w->off >= run->end || w->off + w->len <= run->off ||
            fetch_present_or_in_flight(o, w->off, w->len))
            continue;
        *from = ZC_MIN(*from, w->off);
        *to = ZC_MAX(*to, w->off + w->len);
    }
    *from = ZC_MAX(*from, run->off);
    *to = ZC_MIN(*to, run->end);
    return *from < *to;
}

int fetch_mem_enqueue(struct fetch_object *o, struct fetch_run *run, bool must,
                      struct zc_list *refused)
{
    zc_assert_locked(&o->fetch->lock);
    struct zc_fetch *f = o->fetch;
    bool later = run->how & FETCH_MAY_QUEUE;
    struct fetch_mem_waiter *first = malloc(sizeof(*first));
    struct fetch_mem_waiter *ahead = later ? malloc(sizeof(*ahead)) : NULL;
    if (!first || (later && !ahead)) {
        free(first);
        free(ahead);
        return -ENOMEM;
    }
    pthread_mutex_lock(&o->lock);
    uint64_t until = must ? 0 : fetch_wanted(o, run->off, run->len, true), from, to;
    if (until) {
        uint64_t len = ZC_MIN((until - run->off + f->block - 1) / f->block * f->block, run->len);
        fetch_unmark(o, run->off + len, run->len - len);
        run->len = len;
        pthread_mutex_unlock(&o->lock);
        free(first);
        free(ahead);
        return -EAGAIN;
    }
    fetch_unmark(o, run->off, run->len);
    turn_refuse(o, run, refused);
    bool needed = turn_needed(o, run, &from, &to);
    pthread_mutex_unlock(&o->lock);
    if (needed)
        turn_add(f, first, run->via, from, to, ZC_PRIO_DEMAND,
                 run->how & ~(unsigned)(FETCH_MAY_QUEUE | FETCH_COPY));
    else
        free(first);
    from = needed && must ? run->off + run->len : run->off;
    if (later && from < run->end)
        turn_add_ahead(ahead, run->via, from, run->end, run->prio, run->how);
    else
        free(ahead);
    return -EBUSY;
}

bool fetch_mem_is_next(const struct zc_fetch *f, const struct fetch_run *run, bool must)
{
    zc_assert_locked(&f->lock);
    return run->how & FETCH_SKIP_QUEUE || f->shutdown ||
           (zc_list_empty(&f->turns) &&
            (must || (zc_list_empty(&f->turns_ahead) && !f->turns_busy)));
}

void fetch_mem_skip_read_ahead(struct fetch_object *o, uint64_t off, uint64_t len)
{
    struct zc_fetch *f = o->fetch;
    uint64_t block = f->block, to = (off + len + block - 1) / block * block;
    if (!atomic_load(&f->nturns))
        return;
    pthread_mutex_lock(&f->lock);
    zc_list_each_safe (struct fetch_mem_waiter, t, &f->turns_ahead, link) {
        if (t->o != o || t->off >= to || t->end <= off)
            continue;
        t->off = to;
        if (t->off >= t->end)
            turn_free(f, t);
    }
    pthread_mutex_unlock(&f->lock);
}

void fetch_mem_drop_waiters(struct fetch_object *o, bool all)
{
    zc_assert_locked(&o->fetch->lock);
    struct zc_fetch *f = o->fetch;
    struct zc_list *lists[] = {&f->turns_ahead, &f->turns};
    for (unsigned i = 0; atomic_load(&f->nturns) && i < (all ? 2 : 1); i++) {
        zc_list_each_safe (struct fetch_mem_waiter, t, lists[i], link) {
            if (t->o == o)
                turn_free(f, t);
        }
    }
}

/* Returns true if a waiter still needs the queued range. */
static bool turn_awaited(const struct fetch_mem_waiter *t)
{
    pthread_mutex_lock(&t->o->lock);
    bool awaited = fetch_awaited(t->o, t->off, t->end - t->off);
    pthread_mutex_unlock(&t->o->lock);
    return awaited;
}

/* Dequeues the next range if the pool has space for it, and takes a reference to its object.
 * Otherwise returns NULL. */
static struct fetch_mem_waiter *turn_next(struct zc_fetch *f)
{
    zc_assert_locked(&f->lock);
    while (!zc_list_empty(&f->turns)) {
        struct fetch_mem_waiter *t = zc_list_entry(f->turns.next, struct fetch_mem_waiter, link);
        if (turn_awaited(t))
            break;
        turn_free(f, t);
    }
    bool demand = !zc_list_empty(&f->turns);
    struct zc_list *from = demand ? &f->turns : &f->turns_ahead;
    if (zc_list_empty(from))
        return NULL;
    struct fetch_mem_waiter *t = zc_list_entry(from->next, struct fetch_mem_waiter, link);
    uint64_t len = t->end - t->off;
    if (!demand)
        len = ZC_MIN(len, fetch_mem_piece(f));
    if (!fetch_mem_admit(f, fetch_mem_need(t->o, t->off, len), demand))
        return NULL;
    zc_list_del(&t->link);
    atomic_fetch_sub(&f->nturns, 1);
    t->o->refs++;
    return t;
}

void fetch_mem_run_waiters(struct zc_fetch *f)
{
    struct fetch_mem_waiter *t;
    if (!atomic_load(&f->nturns))
        return;
    pthread_mutex_lock(&f->lock);
    f->turns_again = true;
    if (f->turns_busy) {
        pthread_mutex_unlock(&f->lock);
        return;
    }
    f->turns_busy = true;
    while (f->turns_again) {
        f->turns_again = false;
        while ((t = turn_next(f))) {
            pthread_mutex_unlock(&f->lock);
            fetch_start(t->via, t->off, t->end - t->off, t->prio, t->how);
            fetch_object_unref(t->o);
            free(t);
            pthread_mutex_lock(&f->lock);
        }
    }
    f->turns_busy = false;
    pthread_cond_broadcast(&f->idle);
    pthread_mutex_unlock(&f->lock);
}
