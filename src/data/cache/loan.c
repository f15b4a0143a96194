/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loans: who keeps the file of a complete object open without holding the object.
 *
 * A loan is two bits and the borrower's number in the object's slot, so that taking it up again is
 * one look at the slot. It is recalled where room is made (evict.c).
 */
#include "data/cache/cache_priv.h"

void zc_cache_on_recall(struct zc_cache *c, void (*recall)(void *user, uint64_t borrower),
                        void *user)
{
    pthread_mutex_lock(&c->lock);
    c->recall = recall;
    c->recall_user = user;
    while (!recall && c->recalling)
        pthread_cond_wait(&c->changed, &c->lock);
    pthread_mutex_unlock(&c->lock);
}

bool zc_cobj_lease(struct zc_cache *c, struct zc_cobj *o, uint64_t borrower,
                   struct zc_cache_lease *out)
{
    bool lent = false;
    pthread_mutex_lock(&c->lock);
    if (c->recall && o->slot != SLOT_NONE && o->state == ZC_COBJ_COMPLETE && !o->unverified) {
        struct slot *s = table_slot(&c->table, o->slot);
        if (!(s->flags & (SLOT_BUSY | SLOT_LEASED))) {
            s->flags |= SLOT_LEASED | SLOT_LEASE_IN_USE;
            o->borrower = borrower;
            *out = (struct zc_cache_lease){.borrower = borrower, .slot = o->slot};
            lent = true;
        }
    }
    pthread_mutex_unlock(&c->lock);
    return lent;
}

/* The loan's slot, or NULL when it is not (or no more) lent to this one. Under the lock. The slot
   may be another object's by now; the borrower's number tells. */
static struct slot *loan_find(struct zc_cache *c, const struct zc_cache_lease *l)
{
    struct slot *s = table_slot(&c->table, l->slot);
    if (!(s->flags & SLOT_LEASED) || (s->flags & SLOT_DYING))
        return NULL;
    return (s->flags & SLOT_PINNED ? s->u.obj->borrower : s->u.borrower) == l->borrower ? s : NULL;
}

bool zc_cache_lease_use(struct zc_cache *c, const struct zc_cache_lease *l)
{
    if (zc_cache_is_bypassed(c))
        return false;
    pthread_mutex_lock(&c->lock);
    struct slot *s = loan_find(c, l);
    if (s && s->flags & SLOT_UNVERIFIED) /* see content_distrust_group */
        s = NULL;
    if (s) {
        s->flags = (s->flags & ~(uint32_t)SLOT_RETIRED) | SLOT_LEASE_IN_USE;
        zc_policy_touch(c->policy, l->slot);
    }
    pthread_mutex_unlock(&c->lock);
    return s != NULL;
}

void zc_cache_lease_release(struct zc_cache *c, const struct zc_cache_lease *l, bool keep)
{
    pthread_mutex_lock(&c->lock);
    struct slot *s = loan_find(c, l);
    if (s) {
        if (s->flags & SLOT_LEASE_IN_USE) /* the return of an idle lease is no use */
            zc_policy_note_close(c->policy, l->slot);
        s->flags &= ~(uint32_t)(keep ? SLOT_LEASE_IN_USE : SLOT_LEASE_IN_USE | SLOT_LEASED);
        pthread_cond_broadcast(&c->changed);
    }
    pthread_mutex_unlock(&c->lock);
}
