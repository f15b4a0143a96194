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
};

/* Access history of the large files of a group, with one bit per entry. */
struct large_files {
    uint32_t consumed, prefetched;
};

struct vfs_group {
    struct small_files small;
    struct large_files large;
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

/* Returns true if the run covers this file, and this node is the one to prefetch it. */
static bool prefetch_selects(struct engine_file *f, const struct engine_run *run)
{
    struct zc_vfs *v = f->a->v;
    const struct zc_warm_part *part = &v->cfg.part;
    pthread_mutex_lock(&f->d->lock);
    uint64_t size = f->index < f->d->n ? entry_size(f->d, f->index) : 0;
    pthread_mutex_unlock(&f->d->lock);
    if (size_is_large(v, size) != run->large)
        return false;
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

void vfs_prefetch_reset(struct vfs_dir *d, uint32_t index)
{
    pthread_mutex_lock(&d->lock);
    if (index / GROUP < d->groups_n)
        d->groups[index / GROUP] = (struct vfs_group){0};
    d->opened_files = 0;
    pthread_mutex_unlock(&d->lock);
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

/* Among the n groups from `first` on, finds the first consecutive groups that are not fetched yet,
 * marks them as fetched, and returns their entries in *run. */
static void group_take(struct vfs_dir *d, uint32_t first, uint32_t n, struct engine_run *run)
{
    uint32_t g = first, end = ZC_MIN(first + n, d->groups_n);
    while (g < end && d->groups[g].small.fetched)
        g++;
    run->from = g * GROUP;
    for (; g < end && !d->groups[g].small.fetched; g++)
        d->groups[g].small = (struct small_files){.fetched = n};
    run->to = ZC_MIN(g * GROUP, d->n);
}

/* Records that entry `index` was opened. Returns true if *run should now be fetched. */
static bool group_note(struct vfs_dir *d, uint32_t index, bool miss, struct engine_run *run)
{
    if (d->state != VFS_LISTED || (!d->groups && !miss) || !group_make(d))
        return false;
    struct small_files *at = &d->groups[index / GROUP].small;
    /* A hit counts only in a freshly prefetched group, where it shows that prefetching is useful. A
     * miss always counts. */
    if (!miss && (at->fetched == 0 || at->fetched == GROUP_OVER))
        return false;
    at->opened |= group_bit(index);
    unsigned files = (unsigned)__builtin_popcount(at->opened);
    if (at->fetched == GROUP_OVER) {
        if (files * 2 >= ZC_MIN(GROUP, d->n - index / GROUP * GROUP))
            *at = (struct small_files){0};
        return false;
    }
    if (files < GROUP_FILES)
        return false;
    run->in_order = at->opened >> __builtin_ctz(at->opened) == (1U << GROUP_FILES) - 1;
    if (at->fetched) {
        uint32_t n = ZC_MIN(at->fetched * 2, GROUPS_MAX);
        *at = (struct small_files){.fetched = GROUP_OVER};
        group_take(d, index / GROUP + 1, n, run);
    } else {
        group_take(d, index / GROUP, 1, run);
    }
    return run->from < run->to;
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
};

static void sibling_listed(struct vfs_wait *w, int err);

/* Prefetches entry `index` of the run's directory if it is a directory, like the inode `example`. */
static void sibling_prefetch(struct zc_vfs *v, const struct engine_run *run, uint32_t index,
                             uint64_t example)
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
                          .run = {.d = d, .bytes = run->bytes, .in_order = run->in_order},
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

/* Prefetches the parts of a listed sibling that were opened of its example. They share its bytes. */
static void sibling_imitate(struct sibling *s)
{
    struct vfs_dir *d = s->run.d;
    uint64_t counterparts[GROUP] = {0};
    pthread_mutex_lock(&s->example->lock);
    struct sample example = sample_of(s->example);
    pthread_mutex_unlock(&s->example->lock);
    pthread_mutex_lock(&d->lock);
    struct sample sample = sample_of(d);
    if (sample.files && (!example.files || sample_files_are_opened(example)) && group_make(d))
        group_take(d, 0, 1, &s->run);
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
            sibling_prefetch(s->v, &s->run, i, counterparts[i]);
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

/* Records in its parent that the directory was opened, and so on upward. */
static void sibling_note_dir(struct zc_vfs *v, struct vfs_dir *d, bool miss)
{
    uint32_t index = 0;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    struct engine_run run = {.d = parent, .bytes = RUN_BYTES};
    if (!parent)
        return;
    pthread_mutex_lock(&parent->lock);
    bool more = group_note(parent, index, miss, &run);
    bool opens_parent = sample_note(v, parent, index);
    /* The reader has only begun this directory, so it becomes the example of the next batch. */
    uint64_t example = vfs_node(parent->id, parent->example ? parent->example - 1 : index);
    if (more || !parent->example)
        parent->example = index + 1;
    pthread_mutex_unlock(&parent->lock);
    if (more && prefetch_submit(v, &run)) {
        run.bytes /= GROUP;
        for (uint32_t i = run.from; i < run.to; i++)
            sibling_prefetch(v, &run, i, example);
    }
    if (opens_parent)
        sibling_note_dir(v, parent, miss);
    vfs_dir_unpin(v, parent);
}

/* ------------------------------------------------------------------ events */

void vfs_prefetch_note(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss)
{
    struct engine_run small = {.d = d, .bytes = RUN_BYTES}, large[LARGE_GAIN];
    pthread_mutex_lock(&d->lock);
    bool more = group_note(d, index, miss, &small);
    bool opens_dir = sample_note(v, d, index);
    unsigned n = miss ? 0 : large_note(v, d, index, false, large);
    pthread_mutex_unlock(&d->lock);
    if (more)
        prefetch_submit(v, &small);
    if (opens_dir)
        sibling_note_dir(v, d, miss);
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
