/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that are written lie beside the cache until their store has them. They take space of its
 * budget, and then become objects by a rename, so that what was written is not copied.
 *
 * The file is in its place before the index knows it: a crash in between leaves a file without
 * records, which the next open removes. The store has its bytes.
 */
#include "cache/cache_priv.h"

#include <errno.h>

int zc_cache_take(struct zc_cache *c, uint64_t bytes)
{
    if (c->given) /* nobody counts here any more, and the disk says what it has */
        return 0;
    int r = budget_take(c, bytes, 0, ZC_POLICY_MUST, false);
    if (r < 0)
        return r;
    /* They are written at once, and so show in the file system's figures. */
    c->unwritten -= bytes;
    pthread_mutex_unlock(&c->lock);
    return 0;
}

void zc_cache_give(struct zc_cache *c, uint64_t bytes)
{
    if (c->given)
        return;
    pthread_mutex_lock(&c->lock);
    budget_give(c, bytes);
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
}

/* A slot for the new resident, BUSY. Under the lock; lets go of it to wait for one that is on its
   way out. */
static int adopt_slot(struct zc_cache *c, const struct zc_cache_file *f, uint32_t *slot)
{
    uint32_t old = cache_find_idle(c, f->id);
    if (old == SLOT_NONE)
        return cache_add(c, f->id, f->size, slot);
    table_slot(&c->table, old)->flags &= ~(uint32_t)SLOT_RETIRED;
    return -EEXIST;
}

int zc_cache_adopt(struct zc_cache *c, const struct zc_cache_file *f)
{
    uint32_t slot;
    if (c->given || cache_bypassed(c))
        return -EIO;
    if (f->size >> c->shift >= UINT32_MAX || f->size > INT64_MAX - c->chunk_size)
        return -EFBIG;
    pthread_mutex_lock(&c->lock);
    int r = adopt_slot(c, f, &slot);
    pthread_mutex_unlock(&c->lock);
    if (r < 0)
        return r;
    r = store_file_take(c->store, f->dir, f->name, f->id);
    struct rec_obj rec = cache_record(c, f->source, f->path, f->size, true);
    if (r == 0 && index_put_all(c->index, f->id, &rec, f->sums, NULL) < 0)
        c->untidy = true; /* this daemon has the file all the same */
    pthread_mutex_lock(&c->lock);
    struct slot *s = table_slot(&c->table, slot);
    if (r < 0) {
        cache_unadd(c, slot);
    } else {
        s->bytes = cache_charge(f->size, c->shift, NULL);
        s->flags = SLOT_COMPLETE;
        c->complete++;
        c->used += s->bytes;
        c->room -= (int64_t)s->bytes;
        budget_give(c, f->taken);
        zc_policy_resize(c->policy, slot, s->bytes);
        zc_policy_touch(c->policy, slot);
    }
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
    return r;
}
