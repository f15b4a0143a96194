/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removal of duplicates from the page cache. Data that the daemon has served is in memory twice, under
 * the mount and under its backing file, so the backing file's pages are dropped.
 *
 * POSIX_FADV_DONTNEED may wait for all CPUs and for the disk, so a worker does this in batches. On dirty
 * pages it only starts the writeback, and a batch of recent downloads therefore gets several passes.
 */
#include "data/fetch/internal.h"

#include "base/buf.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#define BATCH_NS (20 * ZC_NS_PER_MS)
#define PASS_S 4
#define PASSES 4
#define DIRTY_S 40             /* by default, the kernel writes pages back within 35 s */
#define RANGES_MAX (1U << 18)  /* the kernel reclaims further duplicates when it needs memory */
#define FOLIO_MAX (2 * ZC_MIB) /* the kernel drops only folios that a range covers entirely */

struct paged_range {
    struct zc_objid id;
    uint64_t from, to;
    bool only_if_open;
};

struct paged_batch {
    struct zc_job job;
    struct zc_fetch *f;
    unsigned pass;
    struct paged_range *ranges;
    size_t n, cap;
};

static int range_order(const void *a, const void *b)
{
    const struct paged_range *x = a, *y = b;
    int order = memcmp(&x->id, &y->id, sizeof(x->id));
    return order ? order : (x->from > y->from) - (x->from < y->from);
}

/* Sorts the ranges, and joins adjacent ones. */
static void batch_merge(struct paged_batch *b)
{
    if (b->n == 0)
        return;
    qsort(b->ranges, b->n, sizeof(*b->ranges), range_order);
    struct paged_range *last = b->ranges;
    for (const struct paged_range *r = last + 1; r < b->ranges + b->n; r++) {
        if (zc_digest_eq(r->id.id, last->id.id) && r->from <= last->to)
            last->to = ZC_MAX(last->to, r->to);
        else
            *++last = *r;
    }
    b->n = (size_t)(last - b->ranges) + 1;
}

static void drop_pages(int fd, uint64_t from, uint64_t to)
{
    if (from < to)
        posix_fadvise(fd, (off_t)from, (off_t)(to - from), POSIX_FADV_DONTNEED);
}

/* A folio may straddle two ranges, so a range that reaches a multiple of FOLIO_MAX also drops whole
 * units of that size. Unless it is `late`, these lag behind, because reads are not quite in order. */
static void range_drop(struct paged_range r, int fd, uint64_t size, bool late)
{
    uint64_t first = r.from - r.from % FOLIO_MAX, last = r.to - r.to % FOLIO_MAX;
    uint64_t behind = first - ZC_MIN(first, FOLIO_MAX);
    if (r.to == size) {
        drop_pages(fd, behind, last + FOLIO_MAX);
    } else if (late && r.from <= last) {
        drop_pages(fd, first, last + FOLIO_MAX);
    } else {
        drop_pages(fd, behind, last - ZC_MIN(last, FOLIO_MAX));
        drop_pages(fd, r.from, r.to);
    }
}

/* Drops the pages of `n` ranges of one file. Returns true if they need another pass. */
static bool batch_drop_file(const struct paged_batch *b, const struct paged_range *ranges, size_t n)
{
    struct stat st;
    if (ranges->only_if_open && !fetch_object_is_open(b->f, ranges->id))
        return false;
    if (ranges->only_if_open && b->pass == 0)
        return true;
    zc_autoclose int fd = zc_cache_open_for_advice(b->f->cache, ranges->id);
    if (fd < 0 || fstat(fd, &st) < 0)
        return false;
    time_t age = time(NULL) - st.st_mtime;
    if (age < PASS_S && b->pass == 0) /* writeback would compete with a short download */
        return true;
    for (size_t i = 0; i < n; i++)
        range_drop(ranges[i], fd, (uint64_t)st.st_size, b->pass > 0);
    return age < DIRTY_S;
}

/* Keeps only the ranges that need another pass. */
static void batch_drop(struct paged_batch *b)
{
    size_t kept = 0;
    for (size_t first = 0, end = 0; first < b->n; first = end) {
        while (end < b->n && zc_digest_eq(b->ranges[end].id.id, b->ranges[first].id.id))
            end++;
        if (!batch_drop_file(b, b->ranges + first, end - first))
            continue;
        memmove(b->ranges + kept, b->ranges + first, (end - first) * sizeof(*b->ranges));
        kept += end - first;
    }
    b->n = kept;
}

static void batch_run(struct zc_job *job, bool ending)
{
    struct paged_batch *b = zc_container_of(job, struct paged_batch, job);
    struct fetch_paged *paged = &b->f->paged;
    pthread_mutex_lock(&paged->lock);
    if (paged->filling == b)
        paged->filling = NULL;
    pthread_mutex_unlock(&paged->lock);
    size_t before = b->n;
    if (b->pass == 0)
        batch_merge(b);
    if (!ending)
        batch_drop(b);
    if (++b->pass < PASSES && b->n &&
        zc_worker_post(&paged->worker, job, zc_now_ns() + PASS_S * ZC_NS_PER_S)) {
        paged->ranges -= before - b->n;
        return;
    }
    paged->ranges -= before;
    free(b->ranges);
    free(b);
}

/* Returns a new, scheduled batch, or NULL. */
static struct paged_batch *batch_new(struct zc_fetch *f)
{
    struct paged_batch *b = malloc(sizeof(*b));
    if (!b)
        return NULL;
    *b = (struct paged_batch){.job.run = batch_run, .f = f};
    if (zc_worker_post(&f->paged.worker, &b->job, zc_now_ns() + BATCH_NS))
        return b;
    free(b);
    return NULL;
}

void zc_object_note_paged(struct zc_object *o, uint64_t off, uint64_t len, bool only_if_open)
{
    struct fetch_paged *paged = &o->shared->fetch->paged;
    if (!len || paged->ranges >= RANGES_MAX)
        return;
    pthread_mutex_lock(&paged->lock);
    if (!paged->filling)
        paged->filling = batch_new(o->shared->fetch);
    struct paged_batch *b = paged->filling;
    if (b && zc_grow(b->ranges, b->cap, b->n + 1)) {
        b->ranges[b->n++] =
            (struct paged_range){o->shared->cached_id, off, off + len, only_if_open};
        paged->ranges++;
    }
    pthread_mutex_unlock(&paged->lock);
}
