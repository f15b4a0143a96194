/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The removal of whole objects from the cache. The caller chooses the objects.
 *
 * An object is first marked under the lock, so that no other thread uses it. Its links in the kernel
 * view and its backing file are then deleted without the lock. Finally its slot is freed. Its bytes
 * stay charged until then, so the disk never holds more than the budget shows.
 */
#include "data/cache/cache_priv.h"

#include "base/log.h"

#include <assert.h>
#include <string.h>

void cache_doom(struct zc_cache *c, uint32_t slot)
{
    struct slot *s = table_slot(&c->table, slot);
    s->flags |= SLOT_BUSY | SLOT_DYING;
    if (s->retained && s->bytes)
        c->retain_losses++;
    content_remove(c, slot);
    zc_policy_remove(c->policy, slot);
}

bool cache_unlink(struct zc_cache *c, const struct victim *v)
{
    if (v->lent)
        cache_recall(c, v->borrower);
    pthread_mutex_lock(&c->lock);
    bool may = c->handed_over != CACHE_HANDED_OVER;
    c->unlinking += may; /* zc_cache_hand_over waits for these */
    pthread_mutex_unlock(&c->lock);
    if (!may)
        return true;
    view_discard(c, v->slot);
    struct stat st;
    bool shared = store_file_stat(c->store, v->id, &st) == 0 && st.st_nlink > 1 &&
                  siblings_release(c, v->id) < st.st_nlink - 1;
    int r = store_file_unlink(c->store, v->id);
    pthread_mutex_lock(&c->lock);
    c->unlinking--;
    if (c->handed_over)
        pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
    if (r < 0) {
        char name[STORE_NAME_MAX];
        zc_warn("%s/%s: cannot be removed: %s", c->store->path, store_file_name(v->id, name),
                strerror(-r));
        c->untidy = true;
        zc_cache_disk_error(c, r);
    }
    return !shared;
}

void cache_forget(struct zc_cache *c, uint32_t slot, bool recorded)
{
    struct slot *s = table_slot(&c->table, slot);
    if (s->flags & SLOT_COMPLETE)
        c->complete--;
    else if (!(s->flags & SLOT_PINNED) && cache_nchunks(s->size, c->shift) > 64)
        free(s->u.words);
    if (s->flags & SLOT_UNVERIFIED)
        c->unverified--;
    mark_gone(c, s);
    if (recorded)
        index_del_obj(c->index, s->id);
    table_remove(&c->table, slot);
}

struct victim evict_begin(struct zc_cache *c, uint32_t slot)
{
    cache_doom(c, slot);
    c->evicting += table_slot(&c->table, slot)->bytes;
    return cache_victim(c, slot);
}

void evict_finish(struct zc_cache *c, const struct victim *v, unsigned n)
{
    uint64_t frees = 0; /* one bit for each victim */
    assert(n <= 64);
    pthread_mutex_unlock(&c->lock);
    for (unsigned i = 0; i < n; i++)
        frees |= (uint64_t)cache_unlink(c, &v[i]) << i;
    pthread_mutex_lock(&c->lock);
    for (unsigned i = 0; i < n; i++) {
        uint64_t bytes = table_slot(&c->table, v[i].slot)->bytes;
        c->evicting -= bytes;
        zc_stat_count(&c->stats.evictions, 1);
        zc_stat_count(&c->stats.evicted_bytes, bytes);
        budget_give(c, bytes);
        if (frees >> i & 1)
            c->free_files++;
        else
            c->free_bytes -= (int64_t)bytes;
        cache_forget(c, v[i].slot, true);
    }
    pthread_cond_broadcast(&c->changed);
}

uint64_t evict_object(struct zc_cache *c, uint32_t slot)
{
    struct victim v = evict_begin(c, slot);
    uint64_t bytes = table_slot(&c->table, slot)->bytes;
    evict_finish(c, &v, 1);
    return bytes;
}
