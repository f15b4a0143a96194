/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Exclusive access to the backing file of a slot, and fair use of the cache's lock in long loops.
 *
 * A thread marks a slot SLOT_BUSY before it accesses the file without the lock. To delete or change
 * the file, it must also revoke the object's lease.
 */
#include "data/cache/cache_priv.h"

#define SCAN_CLOCK_STEPS 16
#define SCAN_HOLD_NS ZC_NS_PER_MS
#define SCAN_PAUSE_US 50

uint32_t cache_find_idle(struct zc_cache *c, struct zc_objid id)
{
    uint32_t slot;
    while ((slot = table_find(&c->table, id)) != SLOT_NONE &&
           table_slot(&c->table, slot)->flags & SLOT_BUSY) {
        table_slot(&c->table, slot)->flags |= SLOT_WANTED;
        pthread_cond_wait(&c->changed, &c->lock);
    }
    return slot;
}

void cache_idle(struct zc_cache *c, struct slot *s)
{
    s->flags &= ~(uint32_t)(SLOT_BUSY | SLOT_WANTED);
    pthread_cond_broadcast(&c->changed);
}

struct victim cache_victim(struct zc_cache *c, uint32_t slot)
{
    struct slot *s = table_slot(&c->table, slot);
    struct victim v = {.slot = slot, .id = s->id};
    if (s->flags & SLOT_LEASED) {
        v.lent = true;
        v.borrower = s->flags & SLOT_PINNED ? s->u.obj->borrower : s->u.borrower;
    }
    return v;
}

void cache_recall(struct zc_cache *c, uint64_t borrower)
{
    pthread_mutex_lock(&c->lock);
    void (*recall)(void *, uint64_t) = c->recall;
    void *user = c->recall_user;
    c->recalling += recall != NULL;
    pthread_mutex_unlock(&c->lock);
    if (!recall)
        return;
    recall(user, borrower);
    pthread_mutex_lock(&c->lock);
    c->recalling--;
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
}

void cache_scan_step(struct zc_cache *c, struct cache_scan *scan)
{
    if (++scan->steps % SCAN_CLOCK_STEPS != 0 || zc_now_ns() < scan->pause_ns)
        return;
    if (scan->pause_ns) {
        /* Mutexes are not fair: without a pause, this thread would relock before a waiter wakes. */
        pthread_mutex_unlock(&c->lock);
        usleep(SCAN_PAUSE_US);
        pthread_mutex_lock(&c->lock);
    }
    scan->pause_ns = zc_now_ns() + SCAN_HOLD_NS;
}
