/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory prefetch: an application that has read some files of a directory will probably read the
 * rest.
 *
 * A directory's table is divided into groups of GROUP entries, in listing order.
 *
 * Small files, of at most one chunk, are downloaded whole when they are opened, so opens count.
 * After GROUP_FILES cache misses in a group, the group is fetched. After as many further opens in
 * it, the following groups are fetched, twice as many as the last time. A sequential reader
 * therefore finds its files cached, and a random reader soon has all of them. A reader that picks a
 * few scattered files causes no extra requests.
 *
 * A large file counts as consumed when more than half of it was read, or when it is opened after it
 * was prefetched; reading only headers therefore prefetches nothing. Each consumed file prefetches
 * at most LARGE_GAIN others: its successors if the reader goes in listing order, or other files of
 * its group if the reader has consumed a good share of that.
 *
 * A directory of at most one group, such as one sample of a data set, counts like a small file of its
 * parent. It is opened when more than half of its files are, or one of its subdirectories. Fetching
 * the parent's group then lists the sibling directories, and fetches of each what was opened of an
 * earlier one, the "example". A job that reads only some subdirectories of each sample therefore
 * gets only those, at any depth.
 *
 * Feedback (feedback.c) adapts these rules to each data set. While prefetched entries are used, a
 * group is fetched at its first miss. While they stay unread, prefetch follows the reader's stride,
 * and defers the rest of a run at a limit on the unread bytes.
 *
 * In a cluster, prefetches take the same route as reads, so the store still sends each file once.
 * Nodes that share a shuffled directory each need only a part of it, so each node prefetches only
 * the files that zc_vfs_config.part selects. An in-order reader needs every file on its own node.
 *
 * Prefetching is charged to the source's speculation budget.
 * It uses only free space and never evicts. It pauses after a transient error of the
 * store. A group that could not be fetched returns to its initial state, and its opens count from
 * zero.
 */
#include "fs/vfs/metadata/listing.h"

#include "backend/layers/layers.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define GROUP 32u
#define GROUP_FILES 4u
#define GROUPS_MAX 16u           /* maximum number of groups fetched at once */
#define GROUP_OVER 255u          /* special value of vfs_group.fetched */
#define RUN_BYTES (256 * ZC_MIB) /* maximum number of bytes fetched at once */
#define PREFETCH_RUNS 2048u      /* maximum queue length; further runs are dropped */
#define PREFETCH_WAIT_NS ZC_NS_PER_S
#define PREFETCH_PAUSE_S 10u            /* length of the pause after a failure, in seconds */
#define SIBLING_BYTES_MIN (64 * ZC_KIB) /* limits the directories that share a sample's bytes */
#define OMISSIONS 2 /* samples of a group that must miss an omitted file before all get it */
#define STRIDE_LOOKBACK 128U /* groups */
#define LARGE_GAIN 4U
#define LARGE_REQUESTS 16U /* estimated maximum of requests in flight for one large file */
#define LARGE_IN_ORDER 3U  /* consecutive consumed files that make a reader an in-order reader */
#define LARGE_SHARE 4U     /* any other reader must have consumed 1/LARGE_SHARE of the group */

/* Access history of the small files of a group. */
struct small_files {
    uint32_t opened; /* one bit per entry that was opened since `fetched` last changed */
    /* Number of groups in the batch that fetched this one. 0: not fetched. GROUP_OVER: the
     * following groups were fetched too. */
    uint32_t fetched;
    bool deferred; /* its prefetch stopped at the limit on unread bytes */
};

/* Access history of the large files of a group, with one bit per entry. */
struct large_files {
    uint32_t consumed, prefetched;
};

struct vfs_group {
    struct small_files small;
    struct large_files large;
    /* Small files and directories, with one bit per entry. */
    uint32_t seen;    /* opened at any time */
    uint32_t unread;  /* prefetched, and not opened since */
    uint32_t skipped; /* omitted from the group's last prefetch */
    uint32_t lacking; /* directories in which a skipped file was opened */
    bool missed;      /* one of them was opened uncached */
};

static uint32_t group_bit(uint32_t index)
{
    return 1U << index % GROUP;
}

/* Returns the size of an entry's file, or 0 if it is not a file. */
static uint64_t entry_size(const struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    return e->flags & (VFS_DIR | VFS_GONE) ? 0 : e->size;
}

static bool size_is_large(const struct zc_vfs *v, uint64_t size)
{
    return size > zc_fetch_chunk_size(v->fetch);
}

static uint64_t entry_kind(const struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    return e->flags & (VFS_DIR | VFS_GONE) ? 0 : feedback_kind(vfs_entry_text(d, e));
}

/* Sets or clears an entry's bit in vfs_group.unread. Returns true if that changes it. */
static bool entry_set_unread(struct vfs_dir *d, uint32_t index, bool unread)
{
    zc_assert_locked(&d->lock);
    if (index / GROUP >= d->groups_n)
        return false;
    struct vfs_group *group = &d->groups[index / GROUP];
    bool changes = unread != ((group->unread & group_bit(index)) != 0);
    if (changes)
        group->unread ^= group_bit(index);
    return changes;
}

static bool prefetch_is_paused(struct zc_vfs *v, const struct zc_vfs_source *s)
{
    uint32_t until = atomic_load_explicit(&s->prefetch_paused_until_s, memory_order_relaxed);
    return until && vfs_now_s(v) < until;
}

/* ------------------------------------------------------------------ one file */

/* Resets the history of a run that will not be fetched after all. */
static void prefetch_reset(const struct engine_run *run)
{
    struct vfs_dir *d = run->d;
    pthread_mutex_lock(&d->lock);
    for (uint32_t g = run->from / GROUP; g * GROUP < run->to && g < d->groups_n; g++) {
        if (run->large)
            d->groups[g].large.prefetched &= ~group_bit(run->from);
        else
            d->groups[g].small = (struct small_files){0};
    }
    pthread_mutex_unlock(&d->lock);
}

/* Lets the groups of the entries [from, to) be fetched again when their reader has advanced. */
static void prefetch_defer(struct vfs_dir *d, uint32_t from, uint32_t to)
{
    pthread_mutex_lock(&d->lock);
    for (uint32_t g = from / GROUP; g * GROUP < to && g < d->groups_n; g++)
        d->groups[g].small = (struct small_files){.deferred = true};
    pthread_mutex_unlock(&d->lock);
}

/* Returns true if `size` more bytes are within the run's limit. Otherwise defers the run, and the
 * directory entries that led to it. */
static bool prefetch_admits_small(struct zc_vfs *v, const struct engine_run *run, uint64_t size)
{
    if (run->limit == FEEDBACK_UNLIMITED)
        return true;
    struct engine_run above = {.limit = run->limit};
    above.d = run->depth ? vfs_dir_pin_parent(v, run->d, &above.from) : NULL;
    bool admits = false;
    if (above.d) {
        above.to = above.from + 1;
        above.depth = run->depth - 1;
        admits = prefetch_admits_small(v, &above, size);
        vfs_dir_unpin(v, above.d);
    } else {
        struct prefetch_feedback feedback = feedback_of_data_set(v, run->d);
        admits = size <= feedback_headroom(&feedback, run->limit);
    }
    if (!admits && run->depth)
        prefetch_reset(run);
    else if (!admits)
        prefetch_defer(run->d, run->from, run->to);
    return admits;
}

/* Returns true if the run covers this file, and this node is the one to prefetch it. Ends a run
 * that has reached its limit. */
static bool prefetch_selects(struct engine_file *f, struct engine_run *run)
{
    struct zc_vfs *v = f->a->v;
    const struct zc_warm_part *part = &v->cfg.part;
    pthread_mutex_lock(&f->d->lock);
    uint64_t size = f->index < f->d->n ? entry_size(f->d, f->index) : 0;
    bool skipped = !run->large && f->d->groups[f->index / GROUP].skipped & group_bit(f->index);
    pthread_mutex_unlock(&f->d->lock);
    if (skipped || size_is_large(v, size) != run->large)
        return false;
    if (size && !prefetch_admits_small(v, run, size)) {
        run->to = run->from;
        return false;
    }
    if (!part->mine || (run->in_order && part->keeps_copies))
        return true;
    return vfs_entry_objid(v, f->d, f->index, &f->id) == 0 && part->mine(part->user, f->id, 0);
}

/* Returns true if a large file may start besides those in flight. They reserve cache space only as
 * they are downloaded, so their whole size is counted here. */
static bool prefetch_admits_large(struct prefetch_engine *a, uint64_t size)
{
    uint64_t in_flight = atomic_load(&a->large_bytes);
    return in_flight < engine_read_ahead(a->v) && zc_cache_fits(a->v->cache, in_flight + size);
}

/* Delays a large file while those in flight use the engine's share of the connections. Further
 * requests would queue in front of the read-ahead of the files that are being read. A file that
 * prefetch_admits_large refuses for its size does not wait, so it cannot block the queue. */
static enum engine_decision prefetch_turn(struct prefetch_engine *a, struct engine_run *run)
{
    uint64_t bytes = atomic_load(&a->large_bytes);
    uint64_t requests =
        ZC_MIN(bytes / zc_fetch_chunk_size(a->v->fetch), (uint64_t)a->in_flight * LARGE_REQUESTS);
    if (run->large && requests >= a->parallel && bytes < engine_read_ahead(a->v))
        return ENGINE_WAIT;
    return ENGINE_START;
}

/* Requests the beginning of a large file, which a reader may open at any moment. */
static void prefetch_start_large(struct engine_file *f)
{
    uint64_t size = zc_object_size(f->o), most = LARGE_REQUESTS * zc_object_chunk_size(f->o);
    atomic_fetch_add(&f->a->large_bytes, size);
    zc_object_prefetch_spread(f->o, 0, ZC_MIN(size, most), f->a->ops->prio);
}

static void prefetch_start_small(struct engine_file *f)
{
    pthread_mutex_lock(&f->d->lock);
    bool counts = entry_set_unread(f->d, f->index, true);
    pthread_mutex_unlock(&f->d->lock);
    if (counts)
        feedback_add_unread(f->a->v, f->d, (int64_t)zc_object_size(f->o));
}

static int prefetch_open(struct engine_file *f, struct engine_run *run)
{
    struct zc_vfs *v = f->a->v;
    int r = -ENOSPC;
    if (!prefetch_selects(f, run))
        return 1;
    if (!prefetch_is_paused(v, f->d->src) &&
        (!run->large || prefetch_admits_large(f->a, run->bytes)))
        r = vfs_entry_open_for_prefetch(v, f->d, f->index, run->bytes, &f->o);
    if (r == 0 && (zc_object_fd(f->o) < 0 || !zc_object_charge_prefetch(f->o)))
        r = -ENOSPC;
    if (r == 0)
        run->bytes -= zc_object_size(f->o);
    if (r == 0 && size_is_large(v, zc_object_size(f->o)))
        prefetch_start_large(f);
    else if (r == 0)
        prefetch_start_small(f);
    if (r == -ENOSPC || r == -ENOMEM) { /* the rest of the run would fail too */
        prefetch_reset(run);
        run->to = run->from;
    }
    return r < 0;
}

/* Abandons a large file between two windows if the cache has filled up or was handed over. */
static void prefetch_came(struct engine_file *f, uint64_t bytes)
{
    uint64_t rest = zc_object_size(f->o) - f->pos - bytes;
    if (rest && !zc_cache_fits(f->a->v->cache, zc_object_chunk_size(f->o)))
        f->bytes = 0;
}

static void prefetch_ended(struct engine_file *f, int err)
{
    struct zc_vfs *v = f->a->v;
    if (size_is_large(v, zc_object_size(f->o)))
        atomic_fetch_sub(&f->a->large_bytes, zc_object_size(f->o));
    if (err == 0 && f->bytes)
        zc_stat_count(&v->stats.prefetched, 1);
    else if (err < 0 && zc_error_is_retryable(err))
        atomic_store(&f->d->src->prefetch_paused_until_s, vfs_now_s(v) + PREFETCH_PAUSE_S);
}

void vfs_prefetch_init(struct zc_vfs *v)
{
    static const struct engine_ops ops = {
        .name = "zc-prefetch",
        .file_size = sizeof(struct engine_file),
        .prio = ZC_PRIO_AHEAD,
        .turn = prefetch_turn,
        .open = prefetch_open,
        .came = prefetch_came,
        .ended = prefetch_ended,
        .close = zc_object_close_background,
        .dropped = prefetch_reset,
    };
    /* The other half of the requests is left to the applications. */
    unsigned parallel = (engine_default_parallel(v) + 1) / 2;
    v->prefetch =
        (struct prefetch_engine){.v = v, .ops = &ops, .parallel = parallel, .cap = PREFETCH_RUNS};
    engine_init(&v->prefetch);
}

void vfs_prefetch_reset(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    pthread_mutex_lock(&d->lock);
    uint64_t unread = entry_set_unread(d, index, false) ? entry_size(d, index) : 0;
    if (index / GROUP < d->groups_n)
        d->groups[index / GROUP] = (struct vfs_group){.unread = d->groups[index / GROUP].unread};
    d->opened_files = 0;
    memset(d->feedback.credit, 0, sizeof(d->feedback.credit));
    pthread_mutex_unlock(&d->lock);
    if (unread)
        feedback_add_unread(v, d, -(int64_t)unread);
}

void vfs_prefetch_drain(struct zc_vfs *v)
{
    engine_drain(&v->prefetch, zc_now_ns() + PREFETCH_WAIT_NS);
}

/* ------------------------------------------------------------------ access tracking */

/* Grows the group array to cover all entries. Returns false without memory. */
static bool group_make(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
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
    if (d->grouped % GROUP) /* the last, partial group has gained entries */
        d->groups[d->grouped / GROUP].small = (struct small_files){0};
    d->grouped = d->n;
    return true;
}

/* Returns false if the run was dropped. */
static bool prefetch_submit(struct zc_vfs *v, const struct engine_run *run)
{
    bool queued = !prefetch_is_paused(v, run->d->src) &&
                  zc_cache_fits(v->cache, zc_fetch_chunk_size(v->fetch)) &&
                  engine_add(&v->prefetch, run);
    if (!queued)
        prefetch_reset(run);
    return queued;
}

/* ------------------------------------------------------------------ small files; under d->lock */

/* The entries that a reader picks periodically: bit i % period of `picks` stands for entry i. */
struct stride {
    uint32_t picks, period;
};

static const struct stride every_entry = {.picks = 1, .period = 1};

/* Returns the entries of group g that a stride picks. */
static uint32_t stride_mask(struct stride stride, uint32_t g)
{
    uint32_t mask = 0;
    for (uint32_t i = 0; i < GROUP; i++)
        mask |= (stride.picks >> (g * GROUP + i) % stride.period & 1) << i;
    return mask;
}

/* Returns the shortest stride that explains the opens in two earlier groups, and allows those in
 * groups g - 1 and g. The two lie well behind g, where concurrent workers have finished. */
static struct stride stride_find(const struct vfs_dir *d, uint32_t g)
{
    uint32_t first = d->feedback.lowest / GROUP;
    if (g < first + 2)
        return every_entry;
    uint32_t base = g - 2 - ZC_MIN((g - 2 - first) * 3 / 4, STRIDE_LOOKBACK);
    uint64_t seen = (uint64_t)d->groups[base + 1].seen << GROUP | d->groups[base].seen;
    for (uint32_t period = 1; seen && period <= GROUP; period++) {
        if ((seen ^ seen >> period) << period)
            continue;
        struct stride stride = {.period = period};
        for (uint32_t i = 0; i < period; i++)
            stride.picks |= (uint32_t)(seen >> i & 1) << (base * GROUP + i) % period;
        if (!(d->groups[g].seen & ~stride_mask(stride, g)) &&
            !(d->groups[g - 1].seen & ~stride_mask(stride, g - 1)))
            return stride;
    }
    return every_entry;
}

static uint32_t group_entries(const struct vfs_dir *d, uint32_t g)
{
    return ZC_MIN(GROUP, d->n - g * GROUP);
}

static bool group_is_fetched(const struct vfs_dir *d, uint32_t g, struct stride stride)
{
    return d->groups[g].small.fetched && !(d->groups[g].skipped & stride_mask(stride, g));
}

/* Among the n groups from `first` on, finds the first consecutive groups that are not fetched yet,
 * marks them as fetched, and returns their entries in *run. */
static void group_take(struct vfs_dir *d, uint32_t first, uint32_t n, struct stride stride,
                       struct engine_run *run)
{
    uint32_t g = first, end = ZC_MIN(first + n, d->groups_n);
    while (g < end && group_is_fetched(d, g, stride))
        g++;
    run->from = g * GROUP;
    for (; g < end && !group_is_fetched(d, g, stride); g++) {
        d->groups[g].small = (struct small_files){.fetched = n};
        d->groups[g].skipped = ~stride_mask(stride, g);
    }
    run->to = ZC_MIN(g * GROUP, d->n);
}

/* The prefetch that an open calls for. */
enum trigger {
    TRIGGER_NONE,
    TRIGGER_EARLY,     /* its own group, if the data set has credit */
    TRIGGER_GROUP,     /* its own group */
    TRIGGER_FOLLOWING, /* the following groups */
};

/* An open of a file, or of a directory that counts like one. */
struct open_event {
    uint32_t index;
    bool miss;       /* the file was not fully cached */
    bool prefetched; /* it is the first open since the entry's prefetch began */
    bool earns;      /* it is evidence that prefetching whole groups is right */
    bool omitted;    /* it is a miss that the prefetch of a small directory had skipped */
    enum trigger trigger;
    bool group_missed; /* vfs_group.missed, which makes a small directory a miss in its parent */
    unsigned others;   /* TRIGGER_EARLY: the entries of the group that were not opened */
};

/* Counts an open in its group. */
static enum trigger group_count(struct vfs_dir *d, const struct open_event *e)
{
    struct vfs_group *group = &d->groups[e->index / GROUP];
    struct small_files *at = &group->small;
    bool unforeseen = e->miss && !e->prefetched;
    if (unforeseen && at->fetched && group->skipped & group_bit(e->index))
        *at = (struct small_files){0};
    /* A hit counts only in a freshly prefetched group, where it shows that prefetching is useful. A
     * miss always counts. */
    if (!e->miss && !at->deferred && (at->fetched == 0 || at->fetched == GROUP_OVER))
        return TRIGGER_NONE;
    at->opened |= group_bit(e->index);
    unsigned files = (unsigned)__builtin_popcount(at->opened);
    if (at->fetched == GROUP_OVER) {
        if (files * 2 >= group_entries(d, e->index / GROUP))
            *at = (struct small_files){0};
        return TRIGGER_NONE;
    }
    if (files >= GROUP_FILES)
        return at->fetched ? TRIGGER_FOLLOWING : TRIGGER_GROUP;
    return unforeseen && !at->fetched ? TRIGGER_EARLY : TRIGGER_NONE;
}

/* Records that entry `index` was opened. */
static struct open_event group_note(struct vfs_dir *d, uint32_t index, bool miss)
{
    struct open_event e = {
        .index = index, .miss = miss, .prefetched = entry_set_unread(d, index, false)};
    if (d->state != VFS_LISTED || (!d->groups && !miss) || !group_make(d))
        return e;
    struct vfs_group *group = &d->groups[index / GROUP];
    uint32_t bit = group_bit(index);
    /* Among shuffled samples, adjacent files are likely to be parts of the same sample. */
    e.earns = e.prefetched && !(d->n > GROUP && group->seen & (bit << 1 | bit >> 1) &&
                                feedback_is_shuffled(&d->feedback));
    e.omitted = miss && d->n <= GROUP && group->skipped & ~group->seen & bit;
    group->seen |= bit;
    group->missed = group->missed || (miss && !e.prefetched);
    e.group_missed = group->missed;
    e.trigger = group_count(d, &e);
    e.others = group_entries(d, index / GROUP) - (unsigned)__builtin_popcount(group->small.opened);
    return e;
}

/* Returns the limit for a prefetch. Within the range that a shuffled reader visits, the misses that
 * a group needs are the only limit: an epoch and a random subset begin alike. */
static enum feedback_limit group_limit(const struct vfs_dir *d, const struct open_event *e,
                                       const struct prefetch_feedback *feedback)
{
    bool leaves_range =
        e->trigger == TRIGGER_FOLLOWING && e->index / GROUP >= d->feedback.highest / GROUP;
    return feedback_is_shuffled(feedback) && !leaves_range ? FEEDBACK_UNLIMITED : FEEDBACK_ORDERED;
}

/* Returns true if the opens that were counted in a group suggest a reader of every entry in turn. */
static bool group_is_in_order(const struct vfs_dir *d, const struct open_event *e)
{
    uint32_t opened = d->groups[e->index / GROUP].small.opened | group_bit(e->index);
    if (e->trigger != TRIGGER_EARLY)
        opened >>= __builtin_ctz(opened);
    else if (feedback_is_shuffled(&d->feedback))
        return false;
    return (opened & (opened + 1)) == 0;
}

/* Takes the entries that an open calls for into *run. Of its own group, only the files of these
 * `kinds` are taken. */
static void group_select(const struct zc_vfs *v, const struct open_event *e,
                         const struct prefetch_feedback *feedback, uint64_t kinds,
                         struct engine_run *run)
{
    struct vfs_dir *d = run->d;
    uint32_t g = e->index / GROUP;
    struct vfs_group *group = &d->groups[g];
    const struct small_files was = group->small;
    if (was.fetched == GROUP_OVER || (was.fetched != 0) != (e->trigger == TRIGGER_FOLLOWING))
        return; /* another thread was first */
    run->limit = group_limit(d, e, feedback);
    if (feedback_headroom(feedback, run->limit) == 0)
        return;
    /* Nodes that keep no copies prefetch for each other's readers. */
    bool narrows =
        feedback_is_wasteful(feedback) && (!v->cfg.part.mine || v->cfg.part.keeps_copies);
    struct stride stride = narrows ? stride_find(d, g) : every_entry;
    run->in_order = stride.period > 1 || group_is_in_order(d, e);
    if (was.fetched) {
        group->small = (struct small_files){.fetched = GROUP_OVER};
        group_take(d, g + 1, ZC_MIN(was.fetched * 2, GROUPS_MAX), stride, run);
        return;
    }
    /* A wide stride leaves too few opens in this group to trigger the next one. */
    group_take(d, g, stride.period > 1 ? 2 : 1, stride, run);
    if ((narrows || was.deferred) && run->limit == FEEDBACK_ORDERED && !d->feedback.backward &&
        e->trigger == TRIGGER_GROUP && !feedback_is_shuffled(&d->feedback))
        group->skipped |= (group_bit(e->index) - 1) & ~group->seen;
    for (uint32_t i = 0; i < group_entries(d, g); i++) {
        if (entry_kind(d, g * GROUP + i) & ~kinds)
            group->skipped |= group_bit(i);
    }
}

/* Applies the feedback to an open. Returns true if *run was queued. Called without d->lock. */
static bool group_prefetch(struct zc_vfs *v, const struct open_event *e, struct engine_run *run)
{
    uint64_t kinds = UINT64_MAX;
    if (e->earns)
        feedback_earn(v, run->d);
    if (e->trigger == TRIGGER_EARLY)
        kinds = e->others ? feedback_spend(v, run->d, e->others) : 0;
    if (e->trigger == TRIGGER_NONE || !kinds)
        return false;
    struct prefetch_feedback feedback = feedback_of_data_set(v, run->d);
    pthread_mutex_lock(&run->d->lock);
    group_select(v, e, &feedback, kinds, run);
    pthread_mutex_unlock(&run->d->lock);
    return run->from < run->to && prefetch_submit(v, run);
}

/* ------------------------------------------------------------------ large files; under d->lock */

/* Returns true if the large files just before entry `index` were consumed. Small files between
 * them, such as the index of each shard, are ignored. */
static bool large_is_in_order(const struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    unsigned files = 1;
    for (uint32_t back = 1; back <= ZC_MIN(index, GROUP) && files < LARGE_IN_ORDER; back++) {
        uint32_t i = index - back;
        if (!size_is_large(v, entry_size(d, i)))
            continue;
        if (!(d->groups[i / GROUP].large.consumed & group_bit(i)))
            return false;
        files++;
    }
    return files == LARGE_IN_ORDER;
}

/* Returns true if so many large files of group g were consumed that the others will probably be. */
static bool large_group_is_wanted(const struct zc_vfs *v, const struct vfs_dir *d, uint32_t g)
{
    unsigned files = 0, consumed = (unsigned)__builtin_popcount(d->groups[g].large.consumed);
    for (uint32_t i = g * GROUP; i < ZC_MIN((g + 1) * GROUP, d->n); i++)
        files += size_is_large(v, entry_size(d, i));
    return consumed >= GROUP_FILES && consumed * LARGE_SHARE >= files;
}

/* Marks entry i as prefetched and returns it in *run, unless it is small or was used before. */
static bool large_take(const struct zc_vfs *v, struct vfs_dir *d, uint32_t i,
                       struct engine_run *run)
{
    if (i >= d->n || !size_is_large(v, entry_size(d, i)))
        return false;
    struct large_files *at = &d->groups[i / GROUP].large;
    if ((at->consumed | at->prefetched) & group_bit(i))
        return false;
    at->prefetched |= group_bit(i);
    *run = (struct engine_run){
        .d = d, .from = i, .to = i + 1, .bytes = entry_size(d, i), .large = true};
    return true;
}

/* Records that a large file was consumed: read from the store if `miss`, or else opened while it
 * was cached. Returns the number of files to prefetch, which are stored in `runs`. */
static unsigned large_note(const struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss,
                           struct engine_run runs[LARGE_GAIN])
{
    if (d->state != VFS_LISTED || index >= d->n || !size_is_large(v, entry_size(d, index)) ||
        (!d->groups && !miss) || !group_make(d))
        return 0;
    struct large_files *at = &d->groups[index / GROUP].large;
    if (!miss && !(at->prefetched & ~at->consumed & group_bit(index)))
        return 0;
    at->consumed |= group_bit(index);
    bool in_order = large_is_in_order(v, d, index);
    bool whole_group = large_group_is_wanted(v, d, index / GROUP);
    unsigned n = 0;
    for (uint32_t i = index + 1; in_order && i <= index + GROUP && n < LARGE_GAIN; i++) {
        if (large_take(v, d, i, &runs[n]))
            runs[n++].in_order = true;
    }
    for (uint32_t step = 1; whole_group && step < GROUP && n < LARGE_GAIN; step++)
        n += large_take(v, d, index - index % GROUP + (index + step) % GROUP, &runs[n]);
    return n;
}

/* ------------------------------------------------------------------ sibling directories */

/* The entries of a directory of at most one group, with one bit each. */
struct sample {
    uint32_t files, dirs, opened;
};

/* Returns no entries for a directory that is larger or not listed. */
static struct sample sample_of(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    struct sample s = {0};
    for (uint32_t i = 0; d->state == VFS_LISTED && d->n <= GROUP && i < d->n; i++) {
        if (d->entries[i].flags & VFS_GONE)
            continue;
        if (d->entries[i].flags & VFS_DIR)
            s.dirs |= group_bit(i);
        else
            s.files |= group_bit(i);
    }
    s.opened = d->opened_files & (s.files | s.dirs);
    return s;
}

static bool sample_files_are_opened(struct sample s)
{
    return __builtin_popcount(s.opened & s.files) > __builtin_popcount(s.files) / 2;
}

static bool sample_is_opened(struct sample s)
{
    return s.opened & s.dirs || sample_files_are_opened(s);
}

/* Records that an entry was opened. Returns true if that makes its directory count as opened. */
static bool sample_note(const struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    if (d->state != VFS_LISTED || d->n > GROUP || d->opened_files & group_bit(index) ||
        size_is_large(v, entry_size(d, index)))
        return false;
    bool was_opened = sample_is_opened(sample_of(d));
    d->opened_files |= group_bit(index);
    return !was_opened && sample_is_opened(sample_of(d));
}

/* A directory that is prefetched as soon as it is listed. */
struct sibling {
    struct vfs_wait wait;
    struct zc_vfs *v;
    struct engine_run run;   /* its directory is pinned */
    struct vfs_dir *example; /* pinned */
    uint64_t kinds;          /* of the files that were read in any sample */
};

static void sibling_listed(struct vfs_wait *w, int err);

/* Prefetches entry `index` of the run's directory if it is a directory, like the inode `example`. */
static void sibling_prefetch(struct zc_vfs *v, const struct engine_run *run, uint32_t index,
                             uint64_t example, uint64_t kinds)
{
    struct vfs_dir *d = vfs_dir_of_node(v, vfs_node(run->d->id, index));
    if (!d)
        return;
    struct sibling *s = malloc(sizeof(*s));
    struct vfs_dir *example_dir = s ? vfs_dir_of_node(v, example) : NULL;
    if (!example_dir) {
        free(s);
        vfs_dir_unpin(v, d);
        return;
    }
    *s = (struct sibling){.wait = {.first = true, .done = sibling_listed},
                          .v = v,
                          .run = {.d = d,
                                  .bytes = run->bytes,
                                  .in_order = run->in_order,
                                  .depth = run->depth + 1,
                                  .limit = run->limit},
                          .kinds = kinds,
                          .example = example_dir};
    vfs_list(v, d, &s->wait);
}

/* Returns the inode of the example's subdirectory that corresponds to entry `index` of the sibling, or
 * 0 if that was not opened. Names that differ between samples, such as IDs, correspond by position. */
static uint64_t sibling_counterpart(const struct sibling *s, struct sample example, uint32_t index)
{
    char name[ZC_NAME_BYTES] = "";
    struct vfs_dir *d = s->run.d;
    uint32_t opened = example.opened & example.dirs;
    if (!opened)
        return 0;
    pthread_mutex_lock(&d->lock);
    if (index < d->n && !(d->entries[index].flags & VFS_GONE))
        snprintf(name, sizeof(name), "%s", vfs_entry_text(d, &d->entries[index]));
    pthread_mutex_unlock(&d->lock);
    pthread_mutex_lock(&s->example->lock);
    uint32_t found = vfs_dir_find(s->example, name);
    pthread_mutex_unlock(&s->example->lock);
    if (found >= GROUP)
        found = index;
    if (opened == example.dirs && !(opened & group_bit(found))) /* the job reads all of them */
        found = (uint32_t)__builtin_ctz(opened);
    return opened & group_bit(found) ? vfs_node(s->example->id, found) : 0;
}

/* Takes a sibling's files, except for the n kinds in `unused`. */
static void sibling_take_files(struct sibling *s, const uint64_t *unused, unsigned n)
{
    struct vfs_dir *d = s->run.d;
    zc_assert_locked(&d->lock);
    struct stride wanted = {.picks = UINT32_MAX, .period = GROUP};
    for (uint32_t i = 0; n && i < d->n; i++) {
        uint64_t kind = entry_kind(d, i);
        for (unsigned k = 0; k < n; k++) {
            if (unused[k] == kind)
                wanted.picks &= ~group_bit(i);
        }
    }
    group_take(d, 0, 1, wanted, &s->run);
}

/* Prefetches the parts of a listed sibling that were opened of its example. They share its bytes. */
static void sibling_imitate(struct sibling *s)
{
    struct vfs_dir *d = s->run.d;
    uint64_t counterparts[GROUP] = {0}, unused[GROUP] = {0};
    unsigned n_unused = 0;
    pthread_mutex_lock(&s->example->lock);
    struct sample example = sample_of(s->example);
    for (uint32_t i = 0; i < GROUP; i++) {
        if (example.files & ~example.opened & group_bit(i) && entry_kind(s->example, i) & ~s->kinds)
            unused[n_unused++] = entry_kind(s->example, i);
    }
    pthread_mutex_unlock(&s->example->lock);
    pthread_mutex_lock(&d->lock);
    struct sample sample = sample_of(d);
    if (sample.files && (!example.files || sample_files_are_opened(example)) && group_make(d))
        sibling_take_files(s, unused, n_unused);
    pthread_mutex_unlock(&d->lock);

    bool has_files = s->run.from < s->run.to;
    unsigned parts = has_files;
    for (uint32_t i = 0; i < GROUP; i++) {
        if (sample.dirs & group_bit(i))
            counterparts[i] = sibling_counterpart(s, example, i);
        parts += counterparts[i] != 0;
    }
    s->run.bytes /= ZC_MAX(parts, 1U);
    if (has_files && !prefetch_submit(s->v, &s->run))
        return;
    for (uint32_t i = 0; i < GROUP && s->run.bytes >= SIBLING_BYTES_MIN; i++) {
        if (counterparts[i])
            sibling_prefetch(s->v, &s->run, i, counterparts[i], s->kinds);
    }
}

static void sibling_listed(struct vfs_wait *w, int err)
{
    struct sibling *s = zc_container_of(w, struct sibling, wait);
    if (err == 0)
        sibling_imitate(s);
    vfs_dir_unpin(s->v, s->example);
    vfs_dir_unpin(s->v, s->run.d);
    free(s);
}

/* Returns how many further directories like the inode `example` the run's limit admits. */
static uint64_t sibling_quota(struct zc_vfs *v, const struct engine_run *run, uint64_t example)
{
    struct vfs_dir *d = vfs_dir_of_node(v, example);
    if (!d)
        return UINT64_MAX;
    pthread_mutex_lock(&d->lock);
    uint64_t bytes = ZC_MIN(d->feedback.read, run->bytes);
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    struct prefetch_feedback feedback = feedback_of_data_set(v, run->d);
    return feedback_headroom(&feedback, run->limit) / ZC_MAX(bytes, 1U);
}

/* Prefetches the directories of a run. Their listings arrive in any order, so the quota reserves the
 * headroom for those that the reader reaches first. */
static void sibling_prefetch_run(struct zc_vfs *v, const struct engine_run *run, uint64_t example)
{
    struct vfs_dir *d = run->d;
    uint64_t quota = sibling_quota(v, run, example);
    uint32_t i = run->from;
    for (; i < run->to && quota; i++) {
        pthread_mutex_lock(&d->lock);
        const struct vfs_group *group = &d->groups[i / GROUP];
        bool wanted = i < d->n && d->entries[i].flags & VFS_DIR && !(group->skipped & group_bit(i));
        if (wanted && !(group->seen & group_bit(i)))
            quota -= entry_set_unread(d, i, true);
        uint64_t kinds = d->feedback.kinds;
        pthread_mutex_unlock(&d->lock);
        if (wanted)
            sibling_prefetch(v, run, i, example, kinds);
    }
    if (i < run->to)
        prefetch_defer(d, i, run->to);
}

/* Records in its parent that the directory was opened, and so on upward. */
static void sibling_note_dir(struct zc_vfs *v, struct vfs_dir *d, bool miss)
{
    uint32_t index = 0;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    struct engine_run run = {.d = parent, .bytes = RUN_BYTES};
    if (!parent)
        return;
    pthread_mutex_lock(&parent->lock);
    struct open_event e = group_note(parent, index, miss);
    bool opens_parent = sample_note(v, parent, index);
    /* The reader has only begun this directory, so it becomes the example of the next batch. */
    uint64_t example = vfs_node(parent->id, parent->example ? parent->example - 1 : index);
    if (e.trigger == TRIGGER_EARLY && !parent->example)
        e.trigger = TRIGGER_NONE;
    if (e.trigger == TRIGGER_GROUP || e.trigger == TRIGGER_FOLLOWING || !parent->example)
        parent->example = index + 1;
    pthread_mutex_unlock(&parent->lock);
    if (group_prefetch(v, &e, &run)) {
        run.bytes /= GROUP;
        sibling_prefetch_run(v, &run, example);
    }
    if (opens_parent)
        sibling_note_dir(v, parent, miss || e.group_missed);
    vfs_dir_unpin(v, parent);
}

/* Records that a file was needed which the prefetch of d had omitted. A job may read the labels of
 * all samples before their images, and a directory counts as opened only once. */
static void sibling_note_omission(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t index = 0, siblings = 0;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    if (!parent)
        return;
    struct engine_run run = {.d = parent, .bytes = RUN_BYTES / GROUP};
    pthread_mutex_lock(&parent->lock);
    if (index / GROUP < parent->groups_n) {
        struct vfs_group *group = &parent->groups[index / GROUP];
        group->lacking |= group_bit(index);
        if (__builtin_popcount(group->lacking) >= OMISSIONS) {
            siblings = group->seen | group->unread;
            run.in_order = group->lacking & group->lacking >> 1;
            group->lacking = 0;
        }
    }
    bool is_sample = parent->n <= GROUP;
    uint64_t kinds = parent->feedback.kinds;
    pthread_mutex_unlock(&parent->lock);
    for (uint32_t i = 0; i < GROUP; i++) {
        if (siblings & group_bit(i))
            sibling_prefetch(v, &run, index - index % GROUP + i, vfs_node(parent->id, index),
                             kinds);
    }
    if (is_sample)
        sibling_note_omission(v, parent);
    vfs_dir_unpin(v, parent);
}

/* ------------------------------------------------------------------ events */

void vfs_prefetch_note(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss)
{
    struct engine_run small = {.d = d, .bytes = RUN_BYTES}, large[LARGE_GAIN];
    pthread_mutex_lock(&d->lock);
    struct open_event e = group_note(d, index, miss);
    uint64_t size = entry_size(d, index);
    bool counts = (miss || e.prefetched) && !size_is_large(v, size);
    uint64_t kind = counts ? entry_kind(d, index) : 0;
    bool opens_dir = sample_note(v, d, index);
    unsigned n = miss ? 0 : large_note(v, d, index, false, large);
    pthread_mutex_unlock(&d->lock);
    if (counts)
        feedback_note_read(v, d, index, size, kind);
    else if (e.trigger == TRIGGER_EARLY)
        e.trigger = TRIGGER_NONE;
    if (e.prefetched)
        feedback_add_unread(v, d, -(int64_t)size);
    group_prefetch(v, &e, &small);
    if (opens_dir)
        sibling_note_dir(v, d, miss || e.group_missed);
    else if (counts && e.omitted)
        sibling_note_omission(v, d);
    for (unsigned i = 0; i < n; i++)
        prefetch_submit(v, &large[i]);
}

void zc_vfs_consumed(struct zc_vfs *v, uint64_t node)
{
    struct engine_run large[LARGE_GAIN];
    uint32_t index;
    struct vfs_dir *d = v->cfg.prefetch ? vfs_dir_containing(v, node, &index) : NULL;
    if (!d)
        return;
    pthread_mutex_lock(&d->lock);
    unsigned n = large_note(v, d, index, true, large);
    pthread_mutex_unlock(&d->lock);
    for (unsigned i = 0; i < n; i++)
        prefetch_submit(v, &large[i]);
    vfs_dir_unpin(v, d);
}
