/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Eviction of chunks from a pinned object.
 *
 * A complete backing file may be mapped through passthrough or linked into the kernel view, and a
 * node sends even partial files to its peers after it has closed them. Such a file is unlinked and
 * replaced. Holes are punched only in files that the daemon alone reads.
 *
 * A crash between the change of the file and that of the index is harmless, because the next daemon
 * verifies every chunk.
 */
#include "data/cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

uint32_t zc_cache_clock(const struct zc_cache *c)
{
    return zc_policy_clock(c->policy);
}

void zc_cache_on_reclaim(struct zc_cache *c, zc_reclaim_fn *fn, void *user)
{
    pthread_mutex_lock(&c->lock);
    c->reclaim.fn = fn;
    c->reclaim.user = user;
    while (!fn && c->reclaim.finished != c->reclaim.started)
        pthread_cond_wait(&c->changed, &c->lock);
    pthread_mutex_unlock(&c->lock);
}

enum zc_reclaim zc_cobj_reclaim_begin(struct zc_cache *c, struct zc_cobj *o, const char *source,
                                      const char *path)
{
    bool shared = handover_file_shared(o);
    pthread_mutex_lock(&c->lock);
    if (!o->source)
        o->source = strdup(source);
    if (!o->path)
        o->path = strdup(path);
    struct slot *s = o->slot == SLOT_NONE ? NULL : table_slot(&c->table, o->slot);
    if (s && s->bytes && o->source && o->path && o->refs == 1 && !c->handed_over &&
        !(s->flags & (SLOT_BUSY | SLOT_LEASE_IN_USE | SLOT_RETIRED | SLOT_UNVERIFIED)) &&
        retain_allows_reclaim(c, s)) {
        s->flags |= SLOT_BUSY;
        bool exposed = shared || c->has_peers || s->flags & SLOT_COMPLETE;
        o->reclaim = exposed ? ZC_RECLAIM_FILE : ZC_RECLAIM_CHUNKS;
    }
    enum zc_reclaim how = o->reclaim;
    pthread_mutex_unlock(&c->lock);
    return how;
}

/* Gives the object an empty backing file. Drops the lock temporarily. */
static int reclaim_file(struct zc_cache *c, struct zc_cobj *o, struct slot *s)
{
    zc_assert_locked(&c->lock);
    struct victim v = cache_victim(c, o->slot);
    content_remove(c, o->slot);
    s->flags &= ~(uint32_t)(SLOT_LEASED | SLOT_LEASE_IN_USE);
    pthread_mutex_unlock(&c->lock);
    cache_unlink(c, &v);
    int r = pin_replace_file(c, o);
    pthread_mutex_lock(&c->lock);
    if (r < 0)
        return r;
    c->complete -= (s->flags & SLOT_COMPLETE) != 0;
    s->flags &= ~(uint32_t)SLOT_COMPLETE;
    for (uint32_t i = 0; i < (o->nchunks + 63) / 64; i++)
        o->bits[i] = 0;
    o->state = ZC_COBJ_PARTIAL;
    o->shared = false;
    o->present = 0;
    budget_give(c, o->committed);
    o->committed = 0;
    cobj_unreserve(c, o, o->reserved);
    c->pinned_copies -= o->copies;
    o->copies = 0;
    zc_stat_count(&c->stats.evictions, 1);
    return 0;
}

/* Punches a hole over one chunk. Drops the lock temporarily. */
static int reclaim_chunk(struct zc_cache *c, struct zc_cobj *o, uint32_t chunk, uint64_t bytes)
{
    zc_assert_locked(&c->lock);
    pthread_mutex_unlock(&c->lock);
    int r = fallocate(o->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                      (off_t)(chunk * c->chunk_size), (off_t)c->chunk_size);
    r = r < 0 ? -errno : 0;
    pthread_mutex_lock(&c->lock);
    if (r < 0)
        return r;
    if (zc_cobj_has_chunk(o, chunk)) {
        atomic_fetch_and(&o->bits[chunk / 64], ~((uint64_t)1 << chunk % 64));
        index_del_chunk(c->index, o->id, chunk);
        o->present--;
        o->committed -= bytes;
        o->reserved += bytes;
    }
    cobj_unreserve(c, o, bytes);
    return 0;
}

int64_t zc_cobj_reclaim_end(struct zc_cache *c, struct zc_cobj *o, const struct zc_blocks *chunks,
                            size_t n)
{
    int r = 0;
    uint64_t freed = 0;
    pthread_mutex_lock(&c->lock);
    struct slot *s = table_slot(&c->table, o->slot);
    if (n && o->reclaim == ZC_RECLAIM_FILE)
        r = reclaim_file(c, o, s);
    for (size_t i = 0; i < n && r == 0; i++) {
        uint64_t bytes =
            zc_blocks_charge(c->chunk_size, zc_cobj_chunk_len(o, chunks[i].chunk), chunks[i].mask);
        if (o->reclaim == ZC_RECLAIM_CHUNKS)
            r = reclaim_chunk(c, o, chunks[i].chunk, bytes);
        freed += r == 0 ? bytes : 0;
    }
    if (n) {
        if (o->recorded && o->present == 0)
            index_del_obj(c->index, o->id);
        table_set_partial_chunks(&c->table, o->slot, NULL); /* the user has the current list */
        c->table.saved_blocks_stale = true;
        c->retain_losses += s->retained != RETAIN_NONE;
        mark_cut(c, s, true);
        zc_stat_count(&c->stats.evicted_bytes, freed);
    }
    o->reclaim = ZC_RECLAIM_NOTHING;
    cache_idle(c, s);
    pthread_mutex_unlock(&c->lock);
    return r < 0 ? r : (int64_t)freed;
}
