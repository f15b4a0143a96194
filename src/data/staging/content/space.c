/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Space reservation for staged files on the cache disk.
 *
 * When the disk is full, space can come from two places: uploaded files become evictable cached
 * objects, and uploaded spans of large files can be evicted. So a writer waits as long as uploads
 * make progress.
 *
 * Applications such as safetensors and NumPy set a file's length first, and then fill it. So each
 * file can have one hole, which takes no space and is not uploaded early. Writes shrink the hole
 * from either end.
 *
 * The span lock (zc_staged.content.moving_spans) lets only one thread at a time move a file's spans,
 * because a span that is being faulted in must not be modified, truncated or evicted.
 */
#include "base/log.h"
#include "base/units.h"
#include "data/cache/pins/retain.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define SPACE_BLOCK 4096
#define SPACE_FRAGMENT_MIN ZC_MIB            /* a smaller fragment is not worth deleting */
#define SPACE_AHEAD (16 * ZC_MIB)            /* most space that is reserved ahead of a writer */
#define SPACE_TIMEOUT_NS (300 * ZC_NS_PER_S) /* used if the source has no timeout */
#define SPACE_POLL_NS (100 * ZC_NS_PER_MS)   /* interval at which a waiting writer checks again */
/* Each check visits all staged files, so with many waiting writers the interval is this much each. */
#define SPACE_POLL_PER_WRITER_NS (8 * ZC_NS_PER_MS)

static uint64_t space_blocks(uint64_t bytes)
{
    return (bytes + SPACE_BLOCK - 1) / SPACE_BLOCK * SPACE_BLOCK;
}

static uint64_t hole_bytes(struct stage_hole hole)
{
    return hole.to - hole.from;
}

static struct stage_hole hole_larger(struct stage_hole a, struct stage_hole b)
{
    return hole_bytes(a) >= hole_bytes(b) ? a : b;
}

struct stage_hole space_hole_after(const struct zc_staged *f, uint64_t off, uint64_t end)
{
    zc_assert_locked(&f->lock);
    struct stage_hole hole = f->space.hole;
    if (f->content.passthrough) /* a shared mapping could fill a hole without notice */
        return hole;
    if (off > f->content.size && hole.to == f->content.size)
        return (struct stage_hole){hole.from, off};
    if (off > f->content.size)
        return hole_larger(hole, (struct stage_hole){f->content.size, off});
    if (!hole_overlaps(hole, off, end))
        return hole;
    return hole_larger((struct stage_hole){ZC_MIN(end, hole.to), hole.to},
                       (struct stage_hole){hole.from, ZC_MAX(off, hole.from)});
}

/* ------------------------------------------------------------------ the span lock */

int span_lock(struct zc_staged *f, bool may_block)
{
    struct zc_stage *s = f->stage;
    for (;;) {
        pthread_mutex_lock(&f->lock);
        bool mine = span_try_lock(f);
        pthread_mutex_unlock(&f->lock);
        if (mine)
            return 0;
        if (!may_block)
            return -EAGAIN;
        if (stage_is_thread(s)) /* one of the worker's own jobs may hold the span lock */
            return -EBUSY;
        pthread_mutex_lock(&s->lock);
        stage_wait(s, SPACE_POLL_NS);
        pthread_mutex_unlock(&s->lock);
    }
}

void span_unlock(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    pthread_mutex_lock(&f->lock);
    f->content.moving_spans = false;
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_lock(&s->lock);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    commit_step(f); /* the commit may have been waiting for the span lock */
}

/* ------------------------------------------------------------------ freeing space */

/* Returns true if the multipart upload may get the only copy of a span. Such an upload can neither
 * move to another path, nor survive a crash, nor be compared. */
static bool evict_trusts_upload(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (upload_has_only_copy(f))
        return true;
    return !file_is_confirmed(f) && !file_is_evidence(f) && !upload_is_elsewhere(f) &&
           !f->rename.old_path && f->commit.pause != PAUSE_IDLE;
}

/* Returns where span i would remain if it were evicted, or SPAN_RESIDENT if it cannot be evicted.
 * The file must have a multipart upload. */
static enum span_where evict_target(const struct zc_staged *f, uint32_t i)
{
    zc_assert_locked(&f->lock);
    const struct stage_upload *up = f->upload;
    uint32_t part = upload_part_at(up, i * f->spans.size);
    const struct upload_part *p = part < up->n ? &up->parts[part] : NULL;
    if (f->spans.at[i].where != SPAN_RESIDENT || (p && p->in_flight) ||
        hole_overlaps(f->space.hole, i * f->spans.size, (i + 1) * f->spans.size))
        return SPAN_RESIDENT;
    if (f->source->be->traits.copies && !f->transport.no_part_copy && part < up->even &&
        span_is_unmodified(f, i))
        return SPAN_STORE;
    bool sent =
        p && p->text && p->len == upload_part_len(up, part, UINT64_MAX) && p->changed <= p->sent;
    return sent && evict_trusts_upload(f) ? SPAN_UPLOAD : SPAN_RESIDENT;
}

/* Marks one run [*from, *to) of spans as evicted and takes the span lock; returns false if there is
 * none. The first spans always stay, because applications seek back to complete a header, and a
 * single PUT needs all of its bytes. */
static bool evict_mark(struct zc_staged *f, uint32_t *from, uint32_t *to)
{
    zc_assert_locked(&f->lock);
    struct stage_spans *sp = &f->spans;
    *from = *to = 0;
    if (!f->upload || atomic_load(&f->content.pins) || f->content.moving_spans ||
        file_is_discarded(f) || commit_phase_is_single(f->commit.phase) || f->commit.detached ||
        !spans_track(sp, f->upload->part_size, f->content.size, f->change.last))
        return false;
    uint64_t first = (f->source->be->traits.put_size_max - 1) / sp->size + 1;
    for (uint64_t i = first; i < f->content.size / sp->size; i++) {
        enum span_where where = evict_target(f, (uint32_t)i);
        if (where == SPAN_RESIDENT && *to)
            break; /* evict one contiguous run per call */
        if (where == SPAN_RESIDENT)
            continue;
        spans_move(sp, (uint32_t)i, where);
        *from = *to ? *from : (uint32_t)i;
        *to = (uint32_t)i + 1;
    }
    f->content.moving_spans = *to > 0;
    return f->content.moving_spans;
}

/* Starts the uploads that can free the file's space. Returns true if commit_step has new work. */
static bool evict_prepare(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    bool begins = !f->space.pressure;
    f->space.pressure = true;
    return commit_note_pressure(f) || begins;
}

/* Handles an eviction that could not be recorded. If the record on disk lets the next mount upload
 * the file, keeps the spans resident and returns true. Other files must be able to free a full disk. */
static bool evict_cancel(struct zc_staged *f, uint32_t from, uint32_t to)
{
    pthread_mutex_lock(&f->lock);
    bool cancels = f->record.safe;
    for (uint32_t i = from; cancels && i < to; i++)
        spans_move(&f->spans, i, SPAN_RESIDENT);
    record_mark_outdated(f);
    pthread_mutex_unlock(&f->lock);
    return cancels;
}

/* Evicts spans of the file that the store has. Returns the number of bytes freed. */
static uint64_t evict_spans(struct zc_staged *f)
{
    uint32_t from, to;
    pthread_mutex_lock(&f->lock);
    bool work = evict_prepare(f), some = evict_mark(f, &from, &to);
    uint64_t size = f->spans.size, bytes = (to - from) * size;
    pthread_mutex_unlock(&f->lock);
    if (work)
        commit_step(f); /* under space pressure, more parts are uploaded early */
    if (!some)
        return 0;
    /* Record the holes first, so that recovery cannot mistake them for the file's bytes. */
    if (file_record(f, false) < 0 && evict_cancel(f, from, to)) {
        span_unlock(f);
        return 0;
    }
    if (fallocate(f->content.fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)(from * size),
                  (off_t)bytes) < 0) {
        zc_warn("%s/%s.data: cannot free the space of uploaded parts: %s", f->stage->dir, f->id,
                strerror(errno));
        bytes = 0;
    }
    pthread_mutex_lock(&f->lock);
    bytes = ZC_MIN(bytes, f->space.reserved);
    f->space.reserved -= bytes;
    pthread_mutex_unlock(&f->lock);
    if (bytes)
        zc_cache_release_external(f->stage->cfg.cache, bytes);
    span_unlock(f);
    return bytes;
}

/* Evicts uploaded spans to make space for f. Returns the number of bytes freed. */
static uint64_t evict_all_spans(const struct zc_staged *f)
{
    autofiles all = files_get(f->stage);
    uint64_t bytes = 0;
    for (size_t i = 0; i < all.n; i++)
        bytes += share_competes(f, all.at[i]) ? evict_spans(all.at[i]) : 0;
    return bytes;
}

/* Returns true if f could reserve `bytes` once other files have released `freed` bytes. */
static bool space_would_suffice(struct zc_staged *f, uint64_t bytes, uint64_t freed)
{
    if (bytes <= freed)
        return true;
    if (share_reserve(f, bytes - freed) < 0)
        return false;
    zc_cache_release_external(f->stage->cfg.cache, bytes - freed);
    return true;
}

/* Deletes the largest quarantined fragment, if the fragments are all that keeps f from reserving
 * `bytes`. Otherwise each preempted job would leave less space for the next job's checkpoint.
 * Returns true if the caller should try again. */
static bool evict_fragment(struct zc_staged *f, uint64_t bytes)
{
    autofiles all = files_get(f->stage);
    struct zc_staged *victim = NULL;
    uint64_t largest = 0, total = 0;
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *other = all.at[i];
        pthread_mutex_lock(&other->lock);
        bool expendable = file_verdict(other, EVENT_NO_SPACE) == VERDICT_DISCARD;
        uint64_t size = expendable ? other->space.reserved : 0;
        pthread_mutex_unlock(&other->lock);
        if (size < SPACE_FRAGMENT_MIN || !share_competes(f, other))
            continue;
        total += size;
        if (size > largest) {
            victim = other;
            largest = size;
        }
    }
    if (!victim || !space_would_suffice(f, bytes, total))
        return false;
    if (!file_discard_on(victim, EVENT_NO_SPACE)) /* the operator or another writer was first */
        return true;
    /* The write must not fail because another thread or a request still has a reference. */
    pthread_mutex_lock(&victim->lock);
    uint64_t freed = victim->space.reserved;
    victim->space.reserved = 0;
    pthread_mutex_unlock(&victim->lock);
    zc_cache_release_external(f->stage->cfg.cache, freed);
    zc_autofree char *path = zc_staged_path(victim);
    zc_warn("%s/%s: its incomplete, quarantined data is deleted to make space for a write "
            "(--cache-size)",
            victim->identity, path ? path : victim->id);
    zc_stat_count(&f->stage->stats.fragments_dropped, 1);
    return true;
}

void space_release_surplus(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    uint64_t size = f->content.size - ZC_MIN(f->content.size, spans_nonresident_bytes(&f->spans) +
                                                                  hole_bytes(f->space.hole));
    uint64_t need = ZC_MAX(space_blocks(size), (uint64_t)SPACE_BLOCK);
    uint64_t surplus = f->space.reserved > need ? f->space.reserved - need : 0;
    f->space.reserved -= surplus;
    pthread_mutex_unlock(&f->lock);
    if (surplus)
        zc_cache_release_external(f->stage->cfg.cache, surplus);
}

/* ------------------------------------------------------------------ reserving space */

/* Returns true if the file will soon be promoted to the cache and become evictable. */
static bool space_promotes_soon(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->writers == 0 && f->source &&
           (f->change.stored == f->change.last || f->change.wanted > f->change.stored ||
            f->commit.due_ns);
}

/* Returns true if more parts of the file will be uploaded and become evictable. */
static bool space_uploads_parts(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    const struct stage_upload *up = f->upload;
    if (f->change.wanted > f->change.stored && f->source &&
        f->content.size > f->source->be->traits.put_size_max)
        return true;
    if (!up || f->transport.no_multipart || f->state != STAGED_LIVE || !file_is_unsent(f) ||
        f->change.failed == f->change.last || zc_now_ns() < f->transport.early_parts_ns)
        return false;
    return up->in_flight || f->content.moving_spans || atomic_load(&f->content.pins) ||
           upload_lacks_full_part(up, f->content.size, f->space.hole);
}

static bool space_is_expected(struct zc_stage *s, const struct zc_staged *f, bool may_block)
{
    bool soon = zc_cache_expects_space(s->cfg.cache);
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, other, &s->files, link) {
        if (!share_competes(f, other))
            continue;
        pthread_mutex_lock(&other->lock);
        soon = soon || (other != f && space_promotes_soon(other)) || space_uploads_parts(other);
        pthread_mutex_unlock(&other->lock);
    }
    if (soon && may_block)
        stage_wait(
            s, ZC_MAX(SPACE_POLL_NS, atomic_load(&s->space_waiters) * SPACE_POLL_PER_WRITER_NS));
    pthread_mutex_unlock(&s->lock);
    return soon;
}

int64_t space_timeout_ns(const struct zc_staged *f)
{
    return f->source && f->source->timeout_ns ? f->source->timeout_ns : SPACE_TIMEOUT_NS;
}

/* Like space_take, but returns -EAGAIN instead of waiting. */
static int space_try_take(struct zc_staged *f, uint64_t bytes)
{
    struct zc_stage *s = f->stage;
    evict_all_spans(f); /* also starts the uploads that can free space */
    /* Checked before the last eviction and the reservation, so that they find the space of any
     * upload that has completed by then. An eviction frees one run of spans, and may leave more. */
    bool expected = !atomic_load(&s->stopping) && space_is_expected(s, f, false);
    expected = evict_all_spans(f) > 0 || expected;
    int r = share_reserve(f, bytes);
    return r == -ENOSPC && (expected || evict_fragment(f, bytes)) ? -EAGAIN : r;
}

static int space_wait_and_take(struct zc_staged *f, uint64_t bytes)
{
    struct zc_stage *s = f->stage;
    int64_t timeout = space_timeout_ns(f);
    int64_t until = zc_now_ns() + timeout;
    bool may_wait = !stage_is_thread(s); /* the worker promotes files, so it cannot wait for that */
    /* A write that has timed out may return a short count, and its rest then follows at once. */
    bool waits = may_wait && zc_now_ns() - atomic_load(&f->space.timed_out_ns) > ZC_NS_PER_S;
    for (;;) {
        int r = share_reserve(f, bytes);
        if (r != -ENOSPC || atomic_load(&s->stopping))
            return r;
        if (stage_is_cancelled())
            return -ECANCELED;
        if (evict_all_spans(f) > 0) {
            until = zc_now_ns() + timeout;
            waits = may_wait; /* other writers may take the freed space, and start more uploads */
        } else if (!waits || zc_now_ns() >= until) {
            if (evict_fragment(f, bytes))
                continue;
            if (waits)
                atomic_store(&f->space.timed_out_ns, zc_now_ns());
            return r;
        } else { /* Try once more even if no space is expected, as some may just have been freed. */
            waits = space_is_expected(s, f, true);
        }
    }
}

int space_take(struct zc_staged *f, uint64_t bytes)
{
    struct zc_stage *s = f->stage;
    struct zc_timed_wait wait = {0};
    int r = share_reserve(f, bytes);
    if (r != -ENOSPC)
        return r;
    if (!stage_is_thread(s)) /* only other threads work for a blocked application */
        zc_wait_charge(&wait, &zc_fetch_waits(s->cfg.fetch)->full_cache);
    atomic_fetch_add(&s->space_waiters, 1);
    r = space_wait_and_take(f, bytes);
    atomic_fetch_sub(&s->space_waiters, 1);
    zc_wait_charge(&wait, NULL);
    return r;
}

/* Returns the error of a file that cannot grow because the store does not take its parts, or 0 if
 * that is not the cause. */
static int space_refused_by_store(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    int err = f->transport.parts_err;
    if (!err && f->upload && f->upload->in_flight)
        err = -ETIMEDOUT;
    bool rejected = err == -EACCES || err == -ENOSPC || err == -EDQUOT || err == -EFBIG;
    if (err && !f->space.refusal_logged)
        zc_warn("%s: cannot grow: the cache is full, and the upload of its parts has failed: %s; "
                "check the store%s",
                f->path, strerror(-err), rejected ? "" : ", or raise --write-timeout");
    f->space.refusal_logged |= err != 0;
    pthread_mutex_unlock(&f->lock);
    return !err || rejected ? err : -EIO;
}

int space_refused(struct zc_staged *f, uint64_t end)
{
    struct zc_cache_stats st;
    char size[24], cache[24];
    int r = space_refused_by_store(f);
    if (r < 0)
        return r;
    zc_cache_get_stats(f->stage->cfg.cache, &st);
    bool large = end > zc_cache_unretained_bytes(&st);
    pthread_mutex_lock(&f->lock);
    if (!f->space.refusal_logged && atomic_load(&f->space.over_share))
        zc_warn("%s/%s: cannot grow to %s: the staged files of its cache scope have used up their "
                "share of the cache; 'zcache staged list' shows them",
                f->identity, f->path, zc_format_size(end, size, sizeof(size)));
    else if (!f->space.refusal_logged)
        zc_warn("%s: cannot grow to %s: the cache has %s%s, %s (--cache-size)", f->path,
                zc_format_size(end, size, sizeof(size)),
                zc_format_size(zc_cache_unretained_bytes(&st), cache, sizeof(cache)),
                st.pinned_bytes ? " besides its pins (zcache unpin)" : "",
                large ? "and no part of the file has been uploaded and can be evicted"
                      : "all taken by files that are open or not sent yet");
    f->space.refusal_logged = true;
    pthread_mutex_unlock(&f->lock);
    return large ? -EFBIG : -ENOSPC;
}

/* Returns true if the file cannot grow to `end`. It would exceed the store's part limit, and the
 * upload cannot restart with larger parts because some spans are non-resident. */
static bool space_outgrown(const struct zc_staged *f, uint64_t end)
{
    zc_assert_locked(&f->lock);
    end = ZC_MAX(end, f->content.size);
    if (!f->spans.nonresident ||
        (f->upload ? upload_fits(f->upload, end)
                   : upload_size_fits(&f->source->be->traits, f->spans.size, end)))
        return false;
    zc_warn("%s: cannot grow further: the upload has reached the store's part limit, and cannot "
            "restart because uploaded parts "
            "were evicted from the disk: use a larger cache (--cache-size)",
            f->path);
    return true;
}

/* Reserves space for a file of `end` bytes, of which `unwritten` need none. */
static int space_reserve_sparse(struct zc_staged *f, uint64_t end, uint64_t unwritten,
                                bool may_block)
{
    pthread_mutex_lock(&f->lock);
    uint64_t has = f->space.reserved + spans_nonresident_bytes(&f->spans) + unwritten;
    bool outgrown = space_outgrown(f, end);
    pthread_mutex_unlock(&f->lock);
    if (outgrown || end > INT64_MAX - SPACE_AHEAD)
        return -EFBIG;
    if (end <= has)
        return 0;
    uint64_t bytes = space_blocks(end - has + ZC_MIN((end - unwritten) / 4, SPACE_AHEAD));
    int r = share_reserve(f, bytes);
    if (r == -ENOSPC) {
        bytes = space_blocks(end - has);
        r = may_block ? space_take(f, bytes) : space_try_take(f, bytes);
    }
    if (r == -ENOSPC)
        return space_refused(f, end);
    pthread_mutex_lock(&f->lock);
    f->space.reserved += r == 0 ? bytes : 0;
    pthread_mutex_unlock(&f->lock);
    return r;
}

int space_reserve(struct zc_staged *f, uint64_t end, bool may_block)
{
    return space_reserve_sparse(f, end, 0, may_block);
}

int space_reserve_range(struct zc_staged *f, uint64_t off, uint64_t end, bool may_block)
{
    const struct zc_traits *t = &f->source->be->traits;
    pthread_mutex_lock(&f->lock);
    uint64_t unwritten = hole_bytes(space_hole_after(f, off, end));
    if (unwritten || hole_bytes(f->space.hole))
        end = ZC_MAX(end, f->content.size);
    pthread_mutex_unlock(&f->lock);
    /* The cache does not limit the length of a sparse file, but the store does. */
    if (unwritten && !upload_size_fits(t, upload_part_size(t, 0, end), end))
        return -EFBIG;
    return space_reserve_sparse(f, end, unwritten, may_block);
}

int zc_staged_reserve(struct zc_staged *f, uint64_t end)
{
    return space_reserve(f, end, true);
}

int zc_staged_try_reserve(struct zc_staged *f, uint64_t end)
{
    return space_reserve(f, end, false);
}
