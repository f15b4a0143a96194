/* SPDX-License-Identifier: Apache-2.0 */
/* The prefetch throttle: samples of throughput, and the limit that follows from them. */
#include "data/fetch/throttle.h"

#include "base/lock.h"
#include "data/fetch/internal.h"

#define THROTTLE_FIRST_LIMIT 4U
#define THROTTLE_ROUND 8U      /* downloads in the shortest round */
#define THROTTLE_BASELINE 32U  /* the baseline loses half its weight at this number of downloads */
#define THROTTLE_PAUSE_MAX 16U /* rounds */
#define THROTTLE_NEGLIGIBLE 16 /* prefetch may always have one byte in so many */
#define THROTTLE_DOUBTS 32U    /* rounds of low efficiency between two checks of the baseline */

void fetch_throttle_init(struct fetch_throttle *t)
{
    *t = (struct fetch_throttle){.limit = THROTTLE_FIRST_LIMIT, .pause_rounds = 1};
    pthread_mutex_init(&t->lock, NULL);
}

void fetch_throttle_free(struct fetch_throttle *t)
{
    pthread_mutex_destroy(&t->lock);
}

/* Adds the interval since the last change to its sample, and returns that sample. */
static struct throttle_sample *throttle_advance(struct fetch_throttle *t, int64_t now_ns)
{
    zc_assert_locked(&t->lock);
    struct throttle_sample *s = t->prefetches ? &t->round : &t->baseline;
    double elapsed = (double)ZC_MAX(now_ns - t->changed_ns, (int64_t)0);
    t->changed_ns = ZC_MAX(t->changed_ns, now_ns);
    double prefetched = (double)atomic_exchange(&t->arrived[true], 0);
    s->bytes += prefetched + (double)atomic_exchange(&t->arrived[false], 0);
    s->prefetch_bytes += prefetched;
    s->busy_ns += t->reads + t->prefetches ? elapsed : 0;
    s->reader_ns += elapsed * t->reads;
    s->prefetch_ns += elapsed * t->prefetches;
    return s;
}

/* Returns true if a reader has waited during most of the round. */
static bool throttle_readers_wait(const struct fetch_throttle *t)
{
    return 2 * t->round.reader_ns >= t->round.busy_ns;
}

/* Returns the share of the round's prefetch that has added throughput. It exceeds 1 if the round's
 * downloads were faster than those of the baseline. */
static double throttle_efficiency(const struct fetch_throttle *t)
{
    const struct throttle_sample *round = &t->round, *baseline = &t->baseline;
    if (round->reader_ns == 0 || round->bytes == 0 || baseline->bytes == 0 ||
        baseline->reader_ns == 0)
        return 1;
    /* Small files beside a scan add no measurable throughput, but cannot take much from it either. */
    if (THROTTLE_NEGLIGIBLE * round->prefetch_bytes < round->bytes)
        return 1;
    double needed_ns = round->bytes / baseline->bytes * baseline->reader_ns;
    double reader_ns = round->reader_ns;
    /* On a full link, the last of several readers could have the bandwidth of them all. */
    if (throttle_readers_wait(t))
        reader_ns = ZC_MAX(reader_ns, round->busy_ns * baseline->reader_ns / baseline->busy_ns);
    return ZC_MAX((needed_ns - reader_ns) / round->prefetch_ns, 0.0);
}

/* Returns true if the round's throughput is far below the baseline's. A full link would have kept it, so
 * the files, the store or the load on the processors have changed. */
static bool throttle_baseline_is_stale(const struct fetch_throttle *t)
{
    return 3 * t->round.bytes * t->baseline.busy_ns < 2 * t->baseline.bytes * t->round.busy_ns;
}

/* Stops prefetch for a number of rounds, in which the readers provide a new baseline. */
static void throttle_pause(struct fetch_throttle *t, unsigned rounds)
{
    t->pause = rounds * ZC_MAX(THROTTLE_ROUND, 2 * t->reads);
    t->baseline = (struct throttle_sample){0};
}

/* Adjusts the limit to the round's result. */
static void throttle_judge(struct fetch_throttle *t)
{
    zc_assert_locked(&t->lock);
    const struct throttle_sample *round = &t->round;
    double efficiency = throttle_efficiency(t), readers = round->reader_ns / round->busy_ns;
    double limit = 2 * ZC_MIN(efficiency, 1.0) * round->prefetch_ns / round->busy_ns;
    bool waiting = throttle_readers_wait(t);
    if (t->pause && waiting) /* the rest of the prefetch that caused the pause */
        return;
    t->pause = 0;
    /* A full link gives almost exactly 0, whereas a store's latencies scatter the result around 1. */
    if (efficiency < 0.25 && limit < ZC_MAX(readers, 1.0)) {
        t->limit = THROTTLE_FIRST_LIMIT;
        if (throttle_baseline_is_stale(t)) {
            throttle_pause(t, 1);
            return;
        }
        throttle_pause(t, t->pause_rounds);
        t->pause_rounds = ZC_MIN(4 * t->pause_rounds, THROTTLE_PAUSE_MAX);
        return;
    }
    /* Efficient prefetch may have had too few files to reach its limit. */
    t->limit = efficiency < 0.5 ? (unsigned)limit : ZC_MAX(t->limit, (unsigned)(limit + 0.5));
    if (efficiency >= 0.75 && waiting)
        t->pause_rounds = (t->pause_rounds + 1) / 2;
    /* The first baseline includes the setup of connections, and any baseline can become too low. A
     * full link would then pass for a partly used one. Load never makes downloads faster, so such a
     * round is the better baseline, until a pause provides a true one. */
    if (efficiency > 1.5)
        t->baseline.bytes =
            t->baseline.reader_ns * round->bytes / (round->reader_ns + round->prefetch_ns);
    bool doubts = efficiency < 0.75 && waiting && t->doubts++ % THROTTLE_DOUBTS == 0;
    if (doubts || (waiting && t->baseline.bytes == 0))
        throttle_pause(t, 1);
}

/* Counts a download that has ended while prefetch was in flight. */
static void throttle_count_in_round(struct fetch_throttle *t)
{
    zc_assert_locked(&t->lock);
    unsigned length = ZC_MAX(THROTTLE_ROUND, 2 * ZC_MAX(t->limit, t->reads));
    if (++t->round.downloads < length || t->round.busy_ns == 0)
        return;
    throttle_judge(t);
    t->round = (struct throttle_sample){0};
}

/* Counts a download that has ended while no prefetch was in flight. */
static void throttle_count_in_baseline(struct fetch_throttle *t)
{
    zc_assert_locked(&t->lock);
    struct throttle_sample *s = &t->baseline;
    if (++s->downloads >= ZC_MAX(THROTTLE_BASELINE, 4 * t->reads))
        *s = (struct throttle_sample){.bytes = s->bytes / 2,
                                      .busy_ns = s->busy_ns / 2,
                                      .reader_ns = s->reader_ns / 2,
                                      .downloads = s->downloads / 2};
    if (t->pause && --t->pause == 0)
        t->round = (struct throttle_sample){0};
}

void fetch_throttle_begin(struct fetch_throttle *t, bool prefetch, int64_t now_ns)
{
    pthread_mutex_lock(&t->lock);
    throttle_advance(t, now_ns);
    ++*(prefetch ? &t->prefetches : &t->reads);
    pthread_mutex_unlock(&t->lock);
}

void fetch_throttle_end(struct fetch_throttle *t, bool prefetch, int64_t now_ns)
{
    pthread_mutex_lock(&t->lock);
    struct throttle_sample *s = throttle_advance(t, now_ns);
    --*(prefetch ? &t->prefetches : &t->reads);
    if (s == &t->baseline)
        throttle_count_in_baseline(t);
    else
        throttle_count_in_round(t);
    pthread_mutex_unlock(&t->lock);
}

bool fetch_throttle_admits(struct fetch_throttle *t)
{
    pthread_mutex_lock(&t->lock);
    /* The effect of fewer prefetches than reads would be too small to measure. */
    unsigned limit = t->pause ? 0 : ZC_MAX(t->limit, t->reads);
    bool admits = t->prefetches < limit || t->reads + t->prefetches == 0;
    pthread_mutex_unlock(&t->lock);
    return admits;
}

bool zc_fetch_src_admits_prefetch(struct zc_fetch_src *src)
{
    return fetch_throttle_admits(&src->throttle);
}
