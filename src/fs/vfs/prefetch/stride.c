/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory prefetch for a reader that goes in listing order and takes its share of each round, as
 * the ranks of a distributed job do. Whole groups would be mostly waste for it.
 *
 * The files of adjacent directories at one depth count as one sequence, and so do sample directories
 * (siblings.c). If the opens in a sequence have repeated a pattern with gaps, the entries that continue
 * the pattern are fetched, and no others. Some of them are marked, and the open of a marked entry
 * continues the prefetch.
 */
#include "fs/vfs/prefetch/group.h"

#include <string.h>

#define PERIOD_MAX 1024U
/* The last open and as many periods as give GROUP_FILES opens to a single rank. */
#define HISTORY ((GROUP_FILES - 1) * PERIOD_MAX + 1)
#define AHEAD_FIRST GROUP      /* files ahead of the reader after a miss */
#define AHEAD_MOST (4 * GROUP) /* the same, after a marked file */

/* The continuation of a pattern. */
struct stride_walk {
    struct engine_run run; /* first, for prefetch_after_listing; `from` is the next entry */
    bool picks[PERIOD_MAX];
    uint32_t period, phase; /* picks[phase] applies to the next file */
    uint32_t ahead;         /* picks that are still to be passed */
    uint32_t taken;
    uint64_t example; /* 0 for a pattern of files; otherwise see sibling_prefetch_run */
    bool again;       /* the reader repeats a pass whose files have been evicted */
    bool crosses;     /* the pattern has come from another directory, so it may leave this one */
};

/* Returns the subdirectory of d that is nearest to entry `from` in the direction `step`, pinned. */
static struct vfs_dir *subdirectory_from(struct zc_vfs *v, struct vfs_dir *d, uint32_t from,
                                         int step)
{
    bool found = false;
    pthread_mutex_lock(&d->lock);
    for (unsigned tries = 0; !found && from < d->n && tries < GROUP; tries++) {
        found = (d->entries[from].flags & (VFS_DIR | VFS_GONE)) == VFS_DIR;
        from += found ? 0U : (uint32_t)step;
    }
    pthread_mutex_unlock(&d->lock);
    return found ? vfs_dir_of_node(v, vfs_node(d->id, from)) : NULL;
}

/* Returns the pinned directory at the depth of d that follows it (`step` is 1) or precedes it (-1),
 * below a common ancestor at most `levels` above. */
static struct vfs_dir *adjacent_directory(struct zc_vfs *v, struct vfs_dir *d, int step,
                                          unsigned levels)
{
    uint32_t index = 0;
    struct vfs_dir *parent = levels ? vfs_dir_pin_parent(v, d, &index) : NULL;
    if (!parent)
        return NULL;
    struct vfs_dir *next = subdirectory_from(v, parent, index + (uint32_t)step, step);
    struct vfs_dir *uncle = next ? NULL : adjacent_directory(v, parent, step, levels - 1);
    if (uncle) {
        pthread_mutex_lock(&uncle->lock);
        index = step > 0 ? 0 : uncle->n - 1;
        pthread_mutex_unlock(&uncle->lock);
        next = subdirectory_from(v, uncle, index, step);
        vfs_dir_unpin(v, uncle);
    }
    vfs_dir_unpin(v, parent);
    return next;
}

/* Returns true if an entry belongs to the sequence of files, or to that of directories. */
static bool entry_counts(const struct vfs_dir *d, uint32_t index, bool dirs)
{
    return (d->entries[index].flags & (VFS_DIR | VFS_GONE)) == (dirs ? VFS_DIR : 0);
}

/* Returns true if an entry was opened, or was fetched as a part of a pattern. */
static bool entry_is_picked(const struct vfs_dir *d, uint32_t index)
{
    if (index / GROUP >= d->groups_n)
        return false;
    const struct vfs_group *group = &d->groups[index / GROUP];
    return (group->seen | group->small.picked) & group_bit(index);
}

/* The entries up to an open, going back: picked[0] is that open. */
struct history {
    bool picked[HISTORY];
    uint32_t n;
    uint32_t own; /* how many of them lie in the open's directory */
};

static void history_read(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool dirs,
                         struct history *h)
{
    h->n = h->own = 0;
    vfs_dir_pin(d);
    for (uint32_t end = index + 1, gap = 0; d; end = UINT32_MAX) {
        pthread_mutex_lock(&d->lock);
        uint32_t before = h->n;
        for (uint32_t i = ZC_MIN(end, d->state == VFS_LISTED ? d->n : 0); i-- && h->n < HISTORY;) {
            if (!entry_counts(d, i, dirs))
                continue;
            h->picked[h->n] = entry_is_picked(d, i);
            gap = h->picked[h->n++] ? 0 : gap + 1;
        }
        pthread_mutex_unlock(&d->lock);
        h->own = h->own ? h->own : h->n;
        bool more = before < h->n && h->n < HISTORY && gap < PERIOD_MAX;
        struct vfs_dir *previous = more ? adjacent_directory(v, d, -1, FEEDBACK_LEVELS) : NULL;
        vfs_dir_unpin(v, d);
        d = previous;
    }
}

/* Returns true if the `length` entries from `at` on have gaps, and repeat those one period earlier.
 * They must include the picks of all later periods. */
static bool history_repeats(const struct history *h, size_t at, size_t period, size_t length)
{
    const bool *pattern = h->picked + at;
    if (!pattern[0] || !pattern[2 * period] || memcmp(pattern, pattern + period, length) != 0 ||
        !memchr(pattern, false, period))
        return false;
    for (size_t i = 0; i < at; i++) {
        if (h->picked[i] && !pattern[i % period])
            return false;
    }
    return true;
}

/* Sets w->picks to the shortest pattern that the history has repeated, or returns false. The latest
 * periods may be incomplete, because other workers and ranks may not have finished them. */
static bool history_find_pattern(const struct history *h, bool jumps, struct stride_walk *w)
{
    for (size_t period = 2; (GROUP_FILES - 1) * period < h->n; period++) {
        for (size_t at = period; at + 2 * period < h->n; at += period) {
            /* Random opens form short patterns by chance, and so do those with missing periods. */
            size_t length = jumps || at > period ? ZC_MAX(period, (size_t)GROUP) : period;
            if (at + period + length >= h->n || !history_repeats(h, at, period, length))
                continue;
            w->period = (uint32_t)period;
            for (size_t i = 0; i < period; i++)
                w->picks[i] = h->picked[at + period - 1 - i];
            return true;
        }
    }
    return false;
}

/* Advances to the next pick that is not fetched yet, and marks it. Returns false at the end of the
 * directory or of the walk. */
static bool walk_take(const struct zc_vfs *v, struct stride_walk *w, uint32_t *index)
{
    struct vfs_dir *d = w->run.d;
    bool found = false;
    pthread_mutex_lock(&d->lock);
    if (!group_make(d))
        w->ahead = 0;
    while (!found && w->ahead && w->run.from < d->n) {
        *index = w->run.from++;
        if (!entry_counts(d, *index, w->example))
            continue;
        bool picks = w->picks[w->phase];
        w->phase = (w->phase + 1) % w->period;
        w->ahead -= picks;
        bool fetched = w->again ? d->groups[*index / GROUP].unread & group_bit(*index)
                                : entry_is_picked(d, *index);
        found = picks && !fetched && !size_is_large(v, entry_size(d, *index));
    }
    if (found) {
        struct vfs_group *group = &d->groups[*index / GROUP];
        group->small.picked |= group_bit(*index);
        group->small.marked |= w->taken++ % AHEAD_FIRST ? 0 : group_bit(*index);
        group->skipped &= ~group_bit(*index);
    }
    pthread_mutex_unlock(&d->lock);
    return found;
}

/* Fetches the picks from w->run on, and waits for the listing of a directory that has none. */
static void walk_continue(struct zc_vfs *v, struct engine_run *position)
{
    struct stride_walk *w = zc_container_of(position, struct stride_walk, run);
    vfs_dir_pin(w->run.d);
    for (bool more = true; more;) {
        struct vfs_dir *d = w->run.d;
        struct engine_run run = w->run;
        while (more && walk_take(v, w, &run.from)) {
            run.to = run.from + 1;
            more = prefetch_submit(v, &run);
            if (more && w->example)
                sibling_prefetch_run(v, &run, w->example);
        }
        pthread_mutex_lock(&d->lock);
        more = more && w->ahead && w->crosses && d->state == VFS_LISTED && d->n &&
               entry_counts(d, d->n - 1, w->example);
        pthread_mutex_unlock(&d->lock);
        w->run.d = more ? adjacent_directory(v, d, 1, FEEDBACK_LEVELS) : NULL;
        w->run.from = 0;
        vfs_dir_unpin(v, d);
        more = w->run.d != NULL;
        if (more && prefetch_after_listing(v, &w->run, sizeof(*w), walk_continue)) {
            vfs_dir_unpin(v, w->run.d);
            return;
        }
    }
}

bool stride_prefetch(struct zc_vfs *v, struct vfs_dir *d, const struct open_event *e,
                     uint64_t example)
{
    /* The workers of a reader without gaps begin their batches at a stride too, and then stray. */
    bool is_due = e->marked || e->trigger >= TRIGGER_GROUP;
    if (e->strays || (!is_due && (example || !e->miss || e->prefetched)))
        return false;
    /* Nodes that keep no copies prefetch for each other's readers. */
    if (v->cfg.tally && !v->cfg.part.keeps_copies)
        return false;
    struct data_set set = feedback_of_data_set(v, d);
    if (set.shuffled || (set.jumps && !is_due) || set.headroom == 0)
        return false;
    struct history h;
    history_read(v, d, e->index, example, &h);
    struct stride_walk w = {.run = {.d = d,
                                    .from = e->index + 1,
                                    .bytes = example ? RUN_BYTES / GROUP : RUN_BYTES,
                                    .for_reader = true,
                                    .imminent = true,
                                    .limited = true},
                            .again = e->evicted,
                            .example = example,
                            .ahead = e->marked ? AHEAD_MOST : AHEAD_FIRST};
    if (!history_find_pattern(&h, set.jumps, &w))
        return false;
    w.crosses = memchr(h.picked + h.own, true, h.n - h.own) != NULL;
    walk_continue(v, &w.run);
    return true;
}
