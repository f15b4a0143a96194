/* SPDX-License-Identifier: Apache-2.0 */
/* The offers of this cache's own objects. */
#include "data/cache/cache_priv.h"

/* Returns the fingerprint of the object's backing file, if siblings may link it without verifying it. */
static uint64_t publish_fingerprint(struct zc_cache *c, struct zc_objid id)
{
    struct stat st;
    if (store_file_stat(c->store, id, &st) < 0 || !store_is_frozen(&st))
        return 0;
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, id);
    uint32_t flags = slot == SLOT_NONE ? 0 : table_slot(&c->table, slot)->flags;
    pthread_mutex_unlock(&c->lock);
    bool verified = (flags & (SLOT_COMPLETE | SLOT_UNVERIFIED | SLOT_UNSEEN)) == SLOT_COMPLETE;
    return verified ? offer_fingerprint(c, &st) : 0;
}

/* Chunk 0 comes last, because a sibling that finds its offer expects all the others. */
void zc_siblings_offer(struct zc_cache *c, const struct zc_shared_file *f)
{
    if (!offers_are_usable(c) || !zc_cache_has_some(c, f->id))
        return;
    for (uint32_t chunk = cache_nchunks(f->size, c->shift); chunk-- > 0;) {
        struct offer offer = {.principal = offer_principal(f), .id = f->id};
        if (index_get_sum(c->index, f->id, chunk, &offer.sum) != 1)
            continue;
        offer.file = chunk == 0 ? publish_fingerprint(c, f->id) : 0;
        offers_put(c, f->name, chunk, offer);
    }
}

/* Makes a new file younger than its twin of the same clock tick, whose owner may not merge it. */
static void publish_postdate(int fd, const struct stat *twin)
{
    int64_t ns = twin->st_mtim.tv_sec * ZC_NS_PER_S + twin->st_mtim.tv_nsec + 1;
    futimens(fd, (const struct timespec[2]){{.tv_nsec = UTIME_OMIT},
                                            {ns / ZC_NS_PER_S, ns % ZC_NS_PER_S}});
}

bool zc_siblings_offer_chunk(struct zc_cache *c, const struct zc_shared_file *f, struct zc_cobj *o,
                             uint32_t chunk, struct zc_digest sum, bool completes)
{
    struct offer offer = {.principal = offer_principal(f), .id = o->id, .sum = sum};
    struct stat st;
    struct twin t;
    if (!offers_are_usable(c))
        return false;
    bool frozen = completes && f->links && !c->store->machine && fchmod(o->fd, STORE_FROZEN) == 0 &&
                  fstat(o->fd, &st) == 0;
    bool has_twin = frozen && !f->alone && twin_find(c, f, true, &t);
    if (has_twin && !twin_is_older(&t.file.st, &st))
        publish_postdate(o->fd, &t.file.st);
    if (frozen && !has_twin && o->nchunks == 1)
        offer.file = offer_fingerprint(c, &st);
    offers_put(c, f->name, chunk, offer);
    if (frozen && !has_twin && o->nchunks > 1)
        zc_siblings_offer(c, f);
    return has_twin;
}
