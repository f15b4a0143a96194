/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-ahead over files: who has read some of a folder will likely read the rest.
 *
 * A directory's table is looked at in groups of GROUP entries, in the order of the listing. Once
 * GROUP_FILES of a group were opened that the cache did not have, the group is fetched. When as
 * many are opened again, those behind it are: twice as many groups as last time, so that who reads
 * in order finds what he asks for, and who reads in any order all of it soon. Who picks a few files
 * here and there costs the store nothing.
 *
 * What is fetched goes where there is room: nothing is evicted for it. Only small files (one chunk)
 * are: in large ones fetch/streams.c looks ahead. A store in trouble is not asked for what nobody
 * waits for. What was not fetched after all is as before, and opens count anew.
 */
#include "vfs/internal.h"

#include "backend/wrap.h"

#include <errno.h>
#include <string.h>

#define GROUP 32u
#define GROUP_FILES 4u
#define GROUPS_MOST 16u          /* fetched behind one that is being read */
#define GROUP_OVER 255u          /* in vfs_group.fetched */
#define RUN_BYTES (256 * ZC_MIB) /* fetched at once */
#define PREFETCH_RUNS 256u       /* waiting; more are left */
#define PREFETCH_PARALLEL 32u    /* files in flight */
#define PREFETCH_WAIT_NS ZC_NS_PER_S
#define PREFETCH_QUIET_S 10u /* after a failure */

/* What is known of a group's readers. */
struct vfs_group {
    uint32_t opened;  /* a bit for each entry, since `fetched` changed */
    uint32_t fetched; /* so many groups at once when this one was; 0: it was not; GROUP_OVER: ...
                         and what is behind it, too */
};

static bool prefetch_quiet(struct zc_vfs *v, const struct zc_vfs_source *s)
{
    uint32_t until = atomic_load_explicit(&s->quiet_s, memory_order_relaxed);
    return until && vfs_now_s(v) < until;
}

/* ------------------------------------------------------------------ one file */

/* These entries are not fetched after all. */
static void prefetch_left(const struct ahead_run *run)
{
    struct vfs_dir *d = run->d;
    pthread_mutex_lock(&d->lock);
    for (uint32_t g = run->from / GROUP; g * GROUP < run->to && g < d->groups_n; g++)
        d->groups[g] = (struct vfs_group){0};
    pthread_mutex_unlock(&d->lock);
}

static int prefetch_open(struct ahead_file *f, struct ahead_run *run)
{
    struct zc_vfs *v = f->a->v;
    int r = prefetch_quiet(v, f->d->src)
                ? -ENOSPC
                : vfs_entry_open_aside(v, f->d, f->index, run->bytes, &f->o);
    if (r == 0 && zc_object_fd(f->o) < 0) /* the cache did not take it */
        r = -ENOSPC;
    if (r == 0)
        run->bytes -= zc_object_size(f->o);
    if (r == -ENOSPC || r == -ENOMEM) { /* the rest would fare no better */
        prefetch_left(run);
        run->to = run->from;
    }
    return r < 0;
}

static void prefetch_ended(struct ahead_file *f, int err)
{
    struct zc_vfs *v = f->a->v;
    if (err == 0)
        zc_stat_count(&v->stats.prefetched, 1);
    else if (zc_retry_useful(err))
        atomic_store(&f->d->src->quiet_s, vfs_now_s(v) + PREFETCH_QUIET_S);
}

void vfs_prefetch_init(struct zc_vfs *v)
{
    static const struct ahead_ops ops = {
        .name = "zc-prefetch",
        .file_size = sizeof(struct ahead_file),
        .prio = ZC_PRIO_AHEAD,
        .open = prefetch_open,
        .ended = prefetch_ended,
        .close = zc_object_close_aside,
        .dropped = prefetch_left,
    };
    v->prefetch = (struct vfs_ahead){
        .v = v, .ops = &ops, .parallel = PREFETCH_PARALLEL, .cap = PREFETCH_RUNS};
    ahead_init(&v->prefetch);
}

void vfs_prefetch_left(struct vfs_dir *d, uint32_t index)
{
    prefetch_left(&(struct ahead_run){.d = d, .from = index, .to = index + 1});
}

void vfs_prefetch_forget(struct zc_vfs *v)
{
    ahead_drop(&v->prefetch, zc_now_ns() + PREFETCH_WAIT_NS);
}

/* ------------------------------------------------------------------ who reads what */

/* A group for each GROUP entries that there are. Under d->lock, as all below. */
static bool group_make(struct vfs_dir *d)
{
    uint32_t n = (d->n + GROUP - 1) / GROUP;
    if (d->grouped == d->n)
        return true;
    if (n > d->groups_n) {
        struct vfs_group *groups = realloc(d->groups, n * sizeof(*groups));
        if (!groups)
            return false;
        memset(groups + d->groups_n, 0, (n - d->groups_n) * sizeof(*groups));
        d->groups = groups;
        d->groups_n = n;
    }
    if (d->grouped % GROUP) /* there are more in this one now */
        d->groups[d->grouped / GROUP] = (struct vfs_group){0};
    d->grouped = d->n;
    return true;
}

/* Marks those in a row that were not fetched yet, of n groups from `first` on, as fetched. */
static void group_take(struct vfs_dir *d, uint32_t first, uint32_t n, struct ahead_run *run)
{
    uint32_t g = first, end = ZC_MIN(first + n, d->groups_n);
    while (g < end && d->groups[g].fetched)
        g++;
    run->from = g * GROUP;
    for (; g < end && !d->groups[g].fetched; g++)
        d->groups[g] = (struct vfs_group){.fetched = n};
    run->to = ZC_MIN(g * GROUP, d->n);
}

/* Notes that entry `index` was opened. True: this run is to be fetched. */
static bool group_note(struct vfs_dir *d, uint32_t index, bool miss, struct ahead_run *run)
{
    if (d->state != VFS_LISTED || (!d->groups && !miss) || !group_make(d))
        return false;
    struct vfs_group *at = &d->groups[index / GROUP];
    /* What is fetched is read, or it is not there any more; else the cache had it from before. */
    if (!miss && (at->fetched == 0 || at->fetched == GROUP_OVER))
        return false;
    at->opened |= 1u << index % GROUP;
    unsigned files = (unsigned)__builtin_popcount(at->opened);
    if (at->fetched == GROUP_OVER) {
        if (files * 2 >= ZC_MIN(GROUP, d->n - index / GROUP * GROUP))
            *at = (struct vfs_group){0};
        return false;
    }
    if (files < GROUP_FILES)
        return false;
    if (at->fetched) {
        uint32_t n = ZC_MIN(at->fetched * 2, GROUPS_MOST);
        *at = (struct vfs_group){.fetched = GROUP_OVER};
        group_take(d, index / GROUP + 1, n, run);
    } else {
        group_take(d, index / GROUP, 1, run);
    }
    return run->from < run->to;
}

void vfs_prefetch_note(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss)
{
    struct ahead_run run = {.d = d, .bytes = RUN_BYTES};
    pthread_mutex_lock(&d->lock);
    bool more = group_note(d, index, miss, &run);
    pthread_mutex_unlock(&d->lock);
    if (!more)
        return;
    if (prefetch_quiet(v, d->src) || !zc_cache_fits(v->cache, zc_fetch_chunk_size(v->fetch)) ||
        !ahead_add(&v->prefetch, &run))
        prefetch_left(&run);
}
