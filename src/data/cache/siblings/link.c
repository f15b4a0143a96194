/* SPDX-License-Identifier: Apache-2.0 */
/* New objects whose backing file is a link to a sibling's. */
#include "data/cache/cache_priv.h"

/* Returns the checksums of all chunks, or NULL. */
static struct zc_digest *link_sums(struct zc_cache *c, const struct zc_shared_file *f,
                                   const struct twin *t)
{
    uint32_t n = cache_nchunks(f->size, c->shift);
    zc_autofree struct zc_digest *sums = calloc(n, sizeof(*sums));
    if (!sums)
        return NULL;
    sums[0] = t->offer.sum;
    for (uint32_t chunk = 1; chunk < n; chunk++) {
        struct offers known;
        siblings_offers(c, f, chunk, &known);
        if (known.n == 0)
            return NULL;
        sums[chunk] = known.at[0].sum;
    }
    return zc_steal_ptr(&sums);
}

/* Returns a SLOT_BUSY slot that is charged for the whole object, or SLOT_NONE. */
static uint32_t link_slot(struct zc_cache *c, const struct zc_shared_file *f)
{
    uint32_t slot = SLOT_NONE;
    uint64_t bytes = cache_charge(f->size, c->shift, NULL);
    pthread_mutex_lock(&c->lock);
    if (budget_fit_link(c, bytes) && table_find(&c->table, f->id) == SLOT_NONE &&
        cache_add(c, f->id, f->size, &slot) == 0) {
        c->used += bytes;
        table_slot(&c->table, slot)->bytes = bytes;
        zc_policy_resize(c->policy, slot, bytes);
    } else {
        slot = SLOT_NONE;
    }
    pthread_mutex_unlock(&c->lock);
    return slot;
}

/* `t` is NULL if the link has failed. */
static void link_finish(struct zc_cache *c, uint32_t slot, const struct twin *t)
{
    pthread_mutex_lock(&c->lock);
    struct slot *s = table_slot(&c->table, slot);
    if (t) {
        s->flags |= SLOT_COMPLETE | (t->verified ? 0 : SLOT_UNVERIFIED);
        c->unverified += !t->verified;
        c->complete++;
        c->siblings.expected -= ZC_MIN(c->siblings.expected, s->bytes);
        spare_mark(c, slot);
        zc_stat_count(&c->stats.sibling_bytes, s->size);
        cache_idle(c, s);
    } else {
        c->used -= s->bytes;
        cache_unadd(c, slot);
    }
    pthread_mutex_unlock(&c->lock);
}

enum zc_linked zc_siblings_link(struct zc_cache *c, const struct zc_shared_file *f,
                                const char *source, const char *path)
{
    struct twin t;
    if (c->handed_over || !twin_find(c, f, false, &t))
        return ZC_LINKED_NO;
    zc_autofree struct zc_digest *sums = link_sums(c, f, &t);
    if (!sums || zc_cache_evict(c, f->id) < 0) /* a part of the file may be cached */
        return ZC_LINKED_NO;
    index_throttle(c->index);
    uint32_t slot = link_slot(c, f);
    if (slot == SLOT_NONE)
        return ZC_LINKED_NO;
    int r = twin_link(c, &t, f->id);
    struct rec_obj rec = cache_record(c, source, path, f->size, true);
    if (r == 0 && index_put_linked(c->index, f->id, &rec, sums) < 0)
        c->untidy = true; /* the file has no index record, but this daemon can still use it */
    link_finish(c, slot, r == 0 ? &t : NULL);
    if (r < 0)
        return ZC_LINKED_NO;
    if (!zc_digest_eq(t.offer.id.id, f->id.id)) /* this cache may outlast the twin's */
        zc_siblings_offer(c, f);
    return t.verified ? ZC_LINKED_YES : ZC_LINKED_UNVERIFIED;
}
