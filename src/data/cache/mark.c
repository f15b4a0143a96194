/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Marks: who brings objects into the cache learns how many of them have left it again.
 *
 * A resident has room for one number. What a number has lost is counted for the last MARKS numbers
 * that were given out: so nobody has to give one back, and one that is long out of use costs
 * nothing.
 */
#include "data/cache/cache_priv.h"
#include "data/cache/pieces.h"

struct cache_mark *mark_find(struct zc_cache *c, unsigned number)
{
    struct cache_mark *m = &c->marks[number % CACHE_MARKS];
    return number && m->number == number ? m : NULL;
}

unsigned zc_cache_mark_new(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    if (++c->mark_last == 0)
        c->mark_last = 1;
    unsigned number = c->mark_last;
    c->marks[number % CACHE_MARKS] = (struct cache_mark){.number = c->mark_last};
    pthread_mutex_unlock(&c->lock);
    return number;
}

void zc_cache_mark_own(struct zc_cache *c, unsigned number)
{
    pthread_mutex_lock(&c->lock);
    struct cache_mark *m = mark_find(c, number);
    if (m)
        m->own = true;
    pthread_mutex_unlock(&c->lock);
}

bool mark_is_warming(const struct zc_cache *c, struct zc_objid id)
{
    uint32_t n = c->warm_ups ? table_find(&c->table, id) : SLOT_NONE;
    unsigned number = n == SLOT_NONE ? 0 : table_slot(&c->table, n)->mark;
    const struct cache_mark *m = &c->marks[number % CACHE_MARKS];
    return number && m->number == number && m->warm_ups;
}

int64_t zc_cache_marked_gone(struct zc_cache *c, unsigned number)
{
    pthread_mutex_lock(&c->lock);
    struct cache_mark *m = mark_find(c, number);
    int64_t gone = m ? (int64_t)m->gone : -1;
    pthread_mutex_unlock(&c->lock);
    return gone;
}

uint64_t zc_cache_marked_displaced(struct zc_cache *c, unsigned number)
{
    pthread_mutex_lock(&c->lock);
    struct cache_mark *m = mark_find(c, number);
    uint64_t displaced = m ? m->displaced : 0;
    pthread_mutex_unlock(&c->lock);
    return displaced;
}

void mark_displaced(struct zc_cache *c, const struct slot *s)
{
    struct cache_mark *m = mark_find(c, s->mark);
    if (m)
        m->displaced++;
}

void mark_gone(struct zc_cache *c, const struct slot *s)
{
    struct cache_mark *m = mark_find(c, s->mark);
    if (m)
        m->gone++;
}

void mark_cut(struct zc_cache *c, struct slot *s, bool own)
{
    const struct cache_mark *m = mark_find(c, s->mark);
    if (m && (own || !m->own)) {
        mark_displaced(c, s);
        mark_gone(c, s);
        s->mark = 0; /* it is counted once */
    }
}
