/* SPDX-License-Identifier: Apache-2.0 */
/* Modifications of a staged file: the bookkeeping of writes, truncation, and attribute changes. */
#include "data/staging/internal.h"

#include <errno.h>

/* Returns true if a part may have become ready for an early upload. */
static bool staged_note_range(struct zc_staged *f, uint64_t off, uint64_t end)
{
    spans_wrote(&f->spans, off, end, f->change.last);
    return commit_note_range(f, off, end);
}

void zc_staged_checksum(struct zc_staged *f, uint64_t off, const void *p, size_t len)
{
    pthread_mutex_lock(&f->lock);
    bool taken = checksums_accept(&f->checksums, off, len);
    pthread_mutex_unlock(&f->lock);
    if (taken)
        checksums_add(&f->checksums, f->stage->cfg.cache, f->source->be->traits.marks, off, p, len);
}

void zc_staged_write_end_with(struct zc_staged *f, uint64_t off, const void *p, uint64_t len,
                              bool appends)
{
    uint64_t end = off + len;
    pthread_mutex_lock(&f->lock);
    checksums_end(&f->checksums, off, len);
    if (len == 0) { /* the write failed */
        pthread_mutex_unlock(&f->lock);
        modification_end(f);
        range_unpin(f);
        return;
    }
    commit_note_change(f);
    working_note_change(f, off, end);
    log_note_write(f, off, p, len, appends);
    f->set.mtime_set = false;
    f->space.hole = space_hole_after(f, off, end);
    f->content.size = ZC_MAX(f->content.size, end);
    if (off != f->run.end)
        f->run.start = f->run.flushed_to = off;
    f->run.end = end;
    bool step = staged_note_range(f, off, end), ahead = disk_writeback_is_due(f);
    pthread_mutex_unlock(&f->lock);
    modification_end(f);
    range_unpin(f);
    if (step)
        commit_step(f);
    if (ahead)
        disk_writeback_start(f);
}

void zc_staged_write_end(struct zc_staged *f, uint64_t off, uint64_t len)
{
    zc_staged_write_end_with(f, off, NULL, len, false);
}

void zc_staged_write_refused(struct zc_staged *f, uint64_t off, uint64_t len)
{
    pthread_mutex_lock(&f->lock);
    working_note_refusal(f, off, off + len);
    pthread_mutex_unlock(&f->lock);
}

void zc_staged_write_unchanged(struct zc_staged *f, uint64_t off, uint64_t len)
{
    pthread_mutex_lock(&f->lock);
    working_note_repair(f, off, off + len);
    pthread_mutex_unlock(&f->lock);
}

void zc_staged_mapped_write(struct zc_staged *f)
{
    atomic_fetch_add(&f->content.pins, 1);
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    checksums_begin(&f->checksums);
    uint64_t size = f->content.size;
    pthread_mutex_unlock(&f->lock);
    zc_staged_write_end(f, 0, size);
}

/* Changes the file's size. If any span is non-resident, the caller holds the span lock. */
static int staged_truncate(struct zc_staged *f, uint64_t size)
{
    uint64_t was;
    pthread_mutex_lock(&f->lock);
    f->content.truncating = true;
    pthread_mutex_unlock(&f->lock);
    int r = ftruncate(f->content.fd, (off_t)size) < 0 ? -errno : 0;
    pthread_mutex_lock(&f->lock);
    f->content.truncating = false;
    if (r < 0) {
        pthread_mutex_unlock(&f->lock);
        return r;
    }
    commit_note_change(f);
    working_note_change(f, size, UINT64_MAX);
    if (size == 0)
        log_restart(f);
    was = f->content.size;
    if (size > was)
        f->space.hole = space_hole_after(f, size, size);
    f->space.hole.from = ZC_MIN(f->space.hole.from, size);
    f->space.hole.to = ZC_MIN(f->space.hole.to, size);
    f->content.size = size;
    if (size == 0)
        precondition_note_emptied(f);
    if (size == 0 && !f->content.passthrough)
        checksums_reset(&f->checksums);
    else
        f->checksums.lost |= size < f->checksums.end || f->checksums.writing;
    f->set.mtime_set = false;
    f->run.start = f->run.end = f->run.flushed_to = size;
    bool record = f->record.exists && f->spans.nonresident;
    spans_truncate(&f->spans, size);
    staged_note_range(f, ZC_MIN(was, size), ZC_MAX(was, size));
    requests_recall_truncated(f);
    pthread_mutex_unlock(&f->lock);
    if (record) /* with the old span map, recovery would ignore later writes to the removed spans */
        record_update(f);
    space_release_surplus(f);
    return 0;
}

static int staged_try_resize(struct zc_staged *f, struct modification *m)
{
    uint64_t size = m->off;
    bool may_block = m->may_block;
    pthread_mutex_lock(&f->lock);
    uint64_t was = f->content.size, span = f->spans.size;
    /* Bytes from `needs` to the new end must be resident: the rest of a span that is cut, or the
     * whole file if it then fits in one PUT. */
    uint64_t needs = span && size > f->source->be->traits.put_size_max ? size - size % span : 0;
    /* Unlike the generation that was sealed or found empty, this one may replace another version. */
    bool found_empty = was == 0 && f->change.stored == f->change.last && !f->remote.committed_ns;
    if (size == was && (found_empty || (f->working.phase == PHASE_UNTOUCHED && file_has_seal(f))))
        commit_note_change(f);
    if (size == was && (size == 0 || f->working.phase != PHASE_ABANDONED))
        working_note_change(f, size, UINT64_MAX);
    pthread_mutex_unlock(&f->lock);
    if (size == was)
        return 0;
    int r = 0;
    if (size > was)
        r = space_reserve_range(f, size, size, may_block);
    else if (needs)
        r = range_check_writable(f, size);
    if (r == 0)
        r = range_pin(f, needs, size, may_block);
    if (r < 0)
        return r == -EAGAIN && may_block ? -EIO : r;
    pthread_mutex_lock(&f->lock);
    bool away = f->spans.nonresident > 0; /* the pin keeps further spans from being evicted */
    pthread_mutex_unlock(&f->lock);
    r = away ? span_lock(f, may_block) : 0;
    bool entered = away && r == 0;
    if (r == 0)
        r = modification_begin(f, m);
    if (r == 0) {
        r = staged_truncate(f, size);
        modification_end(f);
    }
    if (entered)
        span_unlock(f);
    range_unpin(f);
    commit_step(f);
    return r;
}

static int staged_resize(struct zc_staged *f, uint64_t size, bool may_block)
{
    struct modification m = {.off = size, .truncates = true, .may_block = may_block};
    int r;
    do
        r = staged_try_resize(f, &m);
    while (r == -EAGAIN && (r = modification_wait(f, &m)) == 0);
    return r;
}

int zc_staged_resize(struct zc_staged *f, uint64_t size)
{
    return staged_resize(f, size, true);
}

int zc_staged_try_resize(struct zc_staged *f, uint64_t size)
{
    return staged_resize(f, size, false);
}

bool zc_staged_set(struct zc_staged *f, const struct zc_set *set)
{
    pthread_mutex_lock(&f->lock);
    if (set->mode_set)
        f->set.mode = set->mode;
    if (set->uid_set)
        f->set.uid = set->uid;
    if (set->gid_set)
        f->set.gid = set->gid;
    if (set->mtime_set)
        f->set.mtime_ns = f->time.mtime_ns = set->mtime_ns;
    if (set->mtime_set && f->time.reported_ns)
        f->time.reported_ns = set->mtime_ns;
    f->set.made &= !set->mode_set;
    f->set.mode_set |= set->mode_set;
    f->set.uid_set |= set->uid_set;
    f->set.gid_set |= set->gid_set;
    f->set.mtime_set |= set->mtime_set;
    bool live = f->state == STAGED_LIVE;
    if (live && set->mtime_set && !f->source->be->traits.owned && !file_is_unsent(f))
        commit_note_mtime(f, set->mtime_ns);
    pthread_mutex_unlock(&f->lock);
    return live;
}

bool zc_staged_request_attributes(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    /* The retry of a failed save sets the attributes, and must keep its place in the order. */
    if (order_is_retry(f) && !file_is_committing(f)) {
        pthread_mutex_unlock(&f->lock);
        return false;
    }
    /* Otherwise the file has bytes whose commit has not started, and that sets the attributes. */
    bool uploads =
        f->state == STAGED_LIVE && f->content.size <= f->source->be->traits.put_size_max &&
        (!file_is_unsent(f) || file_lacks_only_attributes(f) || f->change.wanted == f->change.last);
    if (uploads) {
        commit_note_attributes(f);
        f->set.mtime_set = true; /* chmod must not change the stored mtime */
        f->set.mtime_ns = f->time.mtime_ns;
    }
    /* Deferred renames are meant for many small files, so their attributes get no extra sync. */
    bool scheduled = f->source->defer_renames && !order_is_renamed(f->order.state) &&
                     file_is_confirmed(f) && f->seal.change == f->change.last && f->commit.due_ns;
    /* An empty file that is open elsewhere is usually about to be written. */
    bool commits = (f->writers == 1 && f->working.phase != PHASE_ABANDONED) ||
                   (uploads && f->content.size > 0);
    pthread_mutex_unlock(&f->lock);
    return commits && !scheduled;
}
