/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Faulting in non-resident spans: copies them from the store's version into the staging file, one
 * at a time. A write to such a span waits for that, which is rare, since most writes to large files
 * append.
 */
#include "base/log.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

/* ------------------------------------------------------------------ from the store */

/* Opens the version in the store that has the non-resident spans. */
static int remote_open(struct zc_staged *f, struct zc_object **out)
{
    char version[ZC_VERSION_MAX + 1];
    pthread_mutex_lock(&f->lock);
    zc_autofree char *path = strdup(f->path);
    uint64_t size = f->remote.attr.size;
    memcpy(version, f->remote.version, sizeof(version));
    pthread_mutex_unlock(&f->lock);
    return path ? zc_object_open_background(f->stage->cfg.fetch, f->source->fetch, path, version,
                                            size, out)
                : -ENOMEM;
}

int fault_in_span(struct zc_staged *f, uint32_t i)
{
    struct zc_object *o;
    uint64_t size = f->spans.size; /* constant while any span is non-resident */
    int r = space_take(f, size);
    if (r < 0)
        return r;
    r = remote_open(f, &o);
    if (r == 0) {
        r = fill_now(f, o, i * size, (i + 1) * size);
        zc_object_close_background(o);
    }
    pthread_mutex_lock(&f->record.lock);
    pthread_mutex_lock(&f->lock);
    record_note_fault_in(f);
    if (r == 0) {
        spans_move(&f->spans, i, SPAN_RESIDENT);
        f->space.reserved += size;
    }
    bool record = r == 0 && f->record.exists;
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->record.lock);
    if (r < 0)
        zc_cache_release_external(f->stage->cfg.cache, size);
    return record ? file_record(f, false) : r;
}

/* ------------------------------------------------------------------ readers and writers */

void range_unpin(struct zc_staged *f)
{
    atomic_fetch_sub(&f->content.pins, 1);
}

/* Descriptions of where non-resident bytes are, for log messages. */
#define ONLY_IN_UPLOAD "an unfinished upload, which cannot be read or changed"
#define ONLY_IN_STORE "the store alone, which can only append to them"

/* Pins the file and returns -1 if all of [off, end) is resident. Otherwise returns the first
 * non-resident span, and its location in *where. */
static int64_t range_try_pin(struct zc_staged *f, uint64_t off, uint64_t end,
                             enum span_where *where)
{
    atomic_fetch_add(&f->content.pins, 1);
    pthread_mutex_lock(&f->lock);
    int64_t i = spans_find_nonresident(&f->spans, off, end);
    *where = i < 0 ? SPAN_RESIDENT : f->spans.at[i].where;
    pthread_mutex_unlock(&f->lock);
    if (i >= 0)
        range_unpin(f);
    return i;
}

static int range_refuse(struct zc_staged *f, uint64_t off, const char *what, const char *where,
                        int err)
{
    pthread_mutex_lock(&f->lock);
    if (!f->space.refusal_logged)
        zc_warn("%s: cannot be %s at %" PRIu64 ": the file is larger than the space on the cache "
                "disk, so these bytes are in %s. "
                "Write it sequentially and read it once it is closed, or use a larger cache "
                "(--cache-size)",
                f->path, what, off, where);
    f->space.refusal_logged = true;
    pthread_mutex_unlock(&f->lock);
    return err;
}

int range_pin(struct zc_staged *f, uint64_t off, uint64_t end, bool may_block)
{
    enum span_where where;
    while (range_try_pin(f, off, end, &where) >= 0) {
        if (where == SPAN_UPLOAD)
            return range_refuse(f, off, "changed", ONLY_IN_UPLOAD, -EFBIG);
        int r = may_block ? span_lock(f, true) : -EAGAIN;
        if (r < 0)
            return r;
        pthread_mutex_lock(&f->lock);
        int64_t i = spans_find_nonresident(&f->spans, off, end);
        bool there = i >= 0 && f->spans.at[i].where == SPAN_STORE;
        pthread_mutex_unlock(&f->lock);
        if (there)
            r = fault_in_span(f, (uint32_t)i);
        span_unlock(f);
        if (r < 0)
            return r;
    }
    return 0;
}

int range_check_writable(struct zc_staged *f, uint64_t off)
{
    if (f->source->be->traits.copies)
        return 0;
    pthread_mutex_lock(&f->lock);
    bool good = off >= f->remote.attr.size || !file_is_append_only(f);
    pthread_mutex_unlock(&f->lock);
    return good ? 0 : range_refuse(f, off, "changed", ONLY_IN_STORE, -EFBIG);
}

static int write_try_begin(struct zc_staged *f, struct modification *m, uint64_t end)
{
    int r = range_check_writable(f, m->off);
    if (r == 0)
        r = space_reserve_range(f, m->off, end, m->may_block);
    if (r == 0)
        r = range_pin(f, m->off, end, m->may_block);
    if (r < 0)
        return r == -EAGAIN && m->may_block ? -EIO : r;
    r = modification_begin(f, m);
    if (r < 0)
        range_unpin(f);
    return r;
}

static int write_begin(struct zc_staged *f, uint64_t off, uint64_t len, bool may_block)
{
    struct modification m = {.off = off, .may_block = may_block};
    int r;
    do
        r = write_try_begin(f, &m, off + len);
    while (r == -EAGAIN && (r = modification_wait(f, &m)) == 0);
    if (r < 0)
        return r;
    pthread_mutex_lock(&f->lock);
    checksums_begin(&f->checksums);
    pthread_mutex_unlock(&f->lock);
    return 0;
}

int zc_staged_write_begin(struct zc_staged *f, uint64_t off, uint64_t len)
{
    return write_begin(f, off, len, true);
}

int zc_staged_try_write_begin(struct zc_staged *f, uint64_t off, uint64_t len)
{
    return write_begin(f, off, len, false);
}

/* Finds the non-resident part of [off, end), which is contiguous because a read touches at most two
 * spans. Returns 0 if there is none, 1 if there is, or -EIO if it exists only in an unfinished
 * upload. Under the lock. */
static int gap_find(const struct stage_spans *sp, uint64_t off, uint64_t end,
                    struct zc_staged_gap *gap)
{
    int64_t i;
    *gap = (struct zc_staged_gap){.from = off, .to = off};
    while (gap->to < end && (i = spans_find_nonresident(sp, gap->to, end)) >= 0) {
        uint64_t from = (uint64_t)i * sp->size;
        if (sp->at[i].where == SPAN_UPLOAD)
            return -EIO;
        if (gap->to == off)
            gap->from = ZC_MAX(from, off);
        gap->to = ZC_MIN(from + sp->size, end);
    }
    return gap->to > gap->from;
}

/* Keeps the staging file's descriptor and its resident spans until read_unpin. */
static void read_pin(struct zc_staged *f)
{
    atomic_fetch_add(&f->content.pins, 1);
    for (;;) {
        atomic_fetch_add(&f->content.readers, 1);
        if (!atomic_load(&f->content.switching))
            return;
        atomic_fetch_sub(&f->content.readers, 1);
        while (atomic_load(&f->content.switching))
            usleep(CONTENT_POLL_US);
    }
}

static void read_unpin(struct zc_staged *f)
{
    atomic_fetch_sub(&f->content.readers, 1);
    range_unpin(f);
}

int zc_staged_read_begin(struct zc_staged *f, uint64_t off, uint64_t len, struct zc_staged_gap *gap)
{
    read_pin(f);
    pthread_mutex_lock(&f->lock);
    int some = gap_find(&f->spans, off, off + len, gap);
    pthread_mutex_unlock(&f->lock);
    int r = 0;
    gap->borrowed = some > 0 && f->content.stored_object;
    if (gap->borrowed)
        gap->o = f->content.stored_object;
    else if (some > 0)
        r = remote_open(f, &gap->o);
    else if (some < 0)
        r = range_refuse(f, off, "read", ONLY_IN_UPLOAD, some);
    if (r < 0)
        read_unpin(f);
    return r < 0 ? r : some;
}

void zc_staged_read_end(struct zc_staged *f, struct zc_staged_gap *gap)
{
    if (gap->o && !gap->borrowed)
        zc_object_close_background(gap->o);
    read_unpin(f);
}

/* ------------------------------------------------------------------ the whole file */

#define FAULT_IN_RETRY_NS (20 * ZC_NS_PER_MS) /* while another job holds the span lock */

struct fault_in {
    struct zc_job job;
    struct zc_staged *f; /* with a reference and a pin */
    zc_staged_fn *fn;
    void *user;
};

static int64_t fault_in_next(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    int64_t i = spans_find(&f->spans, SPAN_STORE);
    pthread_mutex_unlock(&f->lock);
    return i;
}

/* Faults in one span. Returns 1 if it did, 0 if none is left, or negative errno. */
static int fault_in_one(struct zc_staged *f)
{
    int r = span_lock(f, true);
    if (r < 0)
        return r;
    int64_t i = fault_in_next(f);
    r = i < 0 ? 0 : fault_in_span(f, (uint32_t)i);
    span_unlock(f);
    return r < 0 ? r : i >= 0;
}

/* Runs once for each span, so that other jobs get their turn in between. */
static void fault_in_run(struct zc_job *job, bool ending)
{
    struct fault_in *n = zc_container_of(job, struct fault_in, job);
    struct zc_stage *s = n->f->stage;
    int r = ending || atomic_load(&s->stopping) ? -ESHUTDOWN : fault_in_one(n->f);
    if (r > 0 || r == -EBUSY) {
        if (zc_worker_post(&s->worker, job, r > 0 ? 0 : zc_now_ns() + FAULT_IN_RETRY_NS))
            return;
        r = -ESHUTDOWN;
    }
    n->fn(n->user, r);
    range_unpin(n->f);
    zc_staged_unref(n->f);
    free(n);
}

void zc_staged_fault_in(struct zc_staged *f, zc_staged_fn *fn, void *user)
{
    if (fault_in_next(f) < 0) {
        fn(user, 0);
        return;
    }
    struct fault_in *n = malloc(sizeof(*n));
    if (!n) {
        fn(user, -ENOMEM);
        return;
    }
    *n = (struct fault_in){.job.run = fault_in_run, .f = f, .fn = fn, .user = user};
    zc_staged_ref(f);
    /* Without the pin, one span could be evicted to make space for the next. */
    atomic_fetch_add(&f->content.pins, 1);
    stage_run(f->stage, &n->job);
}
