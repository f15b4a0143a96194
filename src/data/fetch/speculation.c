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

static uint64_t mask_bytes(const struct fetch_object *o, uint64_t mask)
{
    return (uint64_t)__builtin_popcountll(mask) * o->fetch->block;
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
        hits += mask_bytes(o, mask & found & ch->speculative);
        misses += mask_bytes(o, mask & ~found);
        ch->speculative &= ~mask;
    }
    pthread_mutex_unlock(&o->lock);
    budget_earn(via->src, HIT_GAIN * hits + misses / MISS_DIVISOR, total + len > o->size / 2);
    return misses > 0;
}

void fetch_budget_note_prefetched(struct zc_fetch_src *src, uint64_t size)
{
    budget_earn(src, HIT_GAIN * size, false);
}

bool zc_object_charge_prefetch(struct zc_object *o)
{
    if (fetch_disk_is_slow(o->shared->fetch) || fetch_budget(o->src, true) < o->shared->size)
        return false;
    budget_spend(o->src, o->shared->size, true);
    return true;
}

bool zc_object_affords_kernel_window(const struct zc_object *o)
{
    const struct zc_fetch *f = o->shared->fetch;
    if (f->streamed_bytes > zc_cache_usable_bytes(f->cache))
        return fetch_budget_vouches(o->src, o->shared->size);
    return fetch_budget(o->src, false) > 0;
}
