/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The speculation budget of a source, which bounds what is downloaded before it is read.
 *
 * Each speculative byte costs one byte of the budget, and earns HIT_GAIN when it is read. The budget
 * starts at a fixed allowance. Without budget, a stream still gets a window of its own length
 * (read_ahead.c). A source thus downloads at most three times what is read, plus the allowance: the
 * bytes read, the windows, and the profit.
 *
 * A data set that is sampled throughout is read long after it was downloaded. Such downloads draw on
 * a second allowance, the size of the cache, which only profits beyond the budget's maximum restore.
 *
 * Directory prefetch has its own limits (fs/vfs/prefetch), and only adds to the statistics here.
 *
 * Concurrent readers may overdraw either allowance by one request for a range each.
 */
#include "data/fetch/internal.h"

#define HIT_GAIN 2
#define MISS_DIVISOR 4 /* other reads earn this fraction, so that speculation is tried again */
#define ALLOWANCE_MIN (64 * ZC_MIB)
#define ALLOWANCE_WINDOWS 4 /* the maximum allowance, in full read-ahead windows */

static int64_t allowance(const struct zc_fetch *f)
{
    uint64_t bytes = ZC_MIN(zc_cache_usable_bytes(f->cache) / 2, ALLOWANCE_WINDOWS * f->cfg.ahead);
    return (int64_t)ZC_MAX(bytes, ALLOWANCE_MIN);
}

/* Moves *value by `delta`, but not beyond `limit`. Returns the part of `delta` that is left. */
static int64_t move_up_to(_Atomic int64_t *value, int64_t delta, int64_t limit)
{
    int64_t before = *value, step = 0;
    do {
        if (delta > 0)
            step = ZC_MIN(delta, ZC_MAX(limit - before, 0));
        else
            step = ZC_MAX(delta, ZC_MIN(limit - before, 0));
    } while (step && !atomic_compare_exchange_weak(value, &before, before + step));
    return delta - step;
}

uint64_t fetch_budget(const struct zc_fetch_src *src, bool sampled)
{
    int64_t data_set = (int64_t)zc_cache_usable_bytes(src->fetch->cache) - src->data_set_spent;
    int64_t budget = ZC_MAX(allowance(src->fetch) + src->profit, 0);
    return (uint64_t)(budget + (sampled ? ZC_MAX(data_set, 0) : 0));
}

bool fetch_budget_vouches(const struct zc_fetch_src *src, uint64_t size)
{
    return src->profit > ZC_MIN((int64_t)size, allowance(src->fetch)) / 3;
}

static void budget_spend(struct zc_fetch_src *src, uint64_t bytes, bool sampled)
{
    int64_t rest = (int64_t)bytes;
    if (sampled)
        rest = move_up_to(&src->data_set_spent, rest,
                          (int64_t)zc_cache_usable_bytes(src->fetch->cache));
    move_up_to(&src->profit, -rest, -2 * allowance(src->fetch)); /* a new job must recover soon */
}

/* A budget above its allowance vouches for whole files, so only a `thorough` reader may raise it that
 * far. More than the size of the open files would let a finished job mislead the next for long. */
static void budget_earn(struct zc_fetch_src *src, uint64_t bytes, bool thorough)
{
    int64_t most =
        thorough ? ZC_MIN(allowance(src->fetch), (int64_t)src->fetch->streamed_bytes) : 0;
    move_up_to(&src->data_set_spent, -move_up_to(&src->profit, (int64_t)bytes, most), 0);
}

/* Returns the bytes in these blocks of a chunk. The object's last block may be short. */
static uint64_t mask_bytes(const struct fetch_object *o, uint32_t chunk, uint64_t mask)
{
    uint64_t block = o->fetch->block, len = fetch_chunk_len(o, chunk);
    uint64_t bytes = (uint64_t)__builtin_popcountll(mask) * block;
    return len % block && mask >> (len / block) ? bytes - block + len % block : bytes;
}

void fetch_budget_charge(const struct fetch_run *run)
{
    zc_assert_locked(&run->via->shared->lock);
    const struct fetch_object *o = run->via->shared;
    uint64_t size = o->fetch->cfg.chunk_size;
    bool speculative = run->how & FETCH_SPECULATIVE;
    for (uint32_t c = (uint32_t)(run->off / size); c * size < run->off + run->len; c++) {
        struct fetch_chunk *ch = fetch_chunk(o, c);
        uint64_t mask = fetch_mask(o, c, run->off, run->len);
        ch->speculative = speculative ? ch->speculative | mask : ch->speculative & ~mask;
    }
    if (speculative)
        budget_spend(run->via->src, run->len, run->how & FETCH_SAMPLED);
}

bool fetch_budget_note_read(struct zc_object *via, uint64_t off, uint64_t len, uint64_t total)
{
    struct fetch_object *o = via->shared;
    uint64_t size = o->fetch->cfg.chunk_size, hits = 0, misses = 0;
    if (!o->pages || off >= o->size || len == 0 || fetch_prepare_chunks(o, off, len) < 0)
        return false;
    pthread_mutex_lock(&o->lock);
    for (uint32_t c = (uint32_t)(off / size); c < o->nchunks && c * size < off + len; c++) {
        struct fetch_chunk *ch = fetch_chunk(o, c);
        uint64_t mask = fetch_mask(o, c, off, len), found = ch->present | ch->inflight;
        hits += mask_bytes(o, c, mask & found & ch->speculative);
        misses += mask_bytes(o, c, mask & ~found);
        ch->speculative &= ~mask;
    }
    pthread_mutex_unlock(&o->lock);
    if (hits) {
        o->early_bytes -= (int64_t)hits;
        zc_stat_count(&via->src->stats.early_read_bytes, hits);
    }
    budget_earn(via->src, HIT_GAIN * hits + misses / MISS_DIVISOR, total + len > o->size / 2);
    return misses > 0;
}

void fetch_budget_note_arrival(const struct fetch_request *fl, uint64_t bytes)
{
    fl->o->early_bytes += (int64_t)bytes;
    zc_stat_count(&fl->src->stats.early_bytes, bytes);
}

/* Returns the unread speculative bytes of a complete object, which then are no longer tracked. */
static uint64_t object_take_early_bytes(struct fetch_object *o)
{
    if (o->early_bytes <= 0)
        return 0;
    pthread_mutex_lock(&o->lock);
    for (uint32_t c = 0; c < o->nchunks; c++) {
        if (o->pages[c / FETCH_PAGE])
            fetch_chunk(o, c)->speculative = 0;
    }
    int64_t bytes = atomic_exchange(&o->early_bytes, 0);
    pthread_mutex_unlock(&o->lock);
    return (uint64_t)ZC_MAX(bytes, 0);
}

void fetch_budget_note_open(struct fetch_object *o, struct zc_fetch_src *src, bool reader)
{
    if (zc_cobj_claim_prefetch(o->fetch->cache, o->cobj))
        zc_stat_count(&src->stats.early_read_bytes, o->size);
    if (!reader || o->nchunks <= 1 || !fetch_object_complete(o))
        return;
    /* The reads of a complete file are not tracked, so the open counts as reading the rest. */
    uint64_t bytes = object_take_early_bytes(o) + sampling_take_early_bytes(o);
    if (bytes) {
        zc_stat_count(&src->stats.early_read_bytes, bytes);
        budget_earn(src, HIT_GAIN * bytes, false);
    }
}

void zc_object_set_data_set_bytes(struct zc_object *o, uint64_t bytes)
{
    struct fetch_object *shared = o->shared;
    shared->data_set_fits = bytes <= zc_cache_usable_bytes(shared->fetch->cache);
    if (shared->cobj)
        zc_cobj_set_fits(shared->fetch->cache, shared->cobj, shared->data_set_fits);
}

bool zc_object_affords_kernel_window(const struct zc_object *o)
{
    const struct zc_fetch *f = o->shared->fetch;
    if (f->streamed_bytes > zc_cache_usable_bytes(f->cache))
        return fetch_budget_vouches(o->src, o->shared->size);
    return fetch_budget(o->src, false) > 0;
}
