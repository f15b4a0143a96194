/* SPDX-License-Identifier: Apache-2.0 */
/* The state and functions that the files of directory prefetch share; prefetch.c has the overview.
 * Directories are pinned by the caller. Any thread may call the functions, which do not block. */
#ifndef ZC_VFS_GROUP_H
#define ZC_VFS_GROUP_H

#include "fs/vfs/metadata/entries/entries.h"

#define GROUP 32U
#define GROUP_FILES 4U
#define RUN_BYTES (256 * ZC_MIB) /* maximum number of bytes fetched at once */
#define LARGE_GAIN 4U

/* Access history of the small files of a group. */
struct small_files {
    uint32_t opened;  /* one bit per entry that was opened since `fetched` last changed */
    uint32_t fetched; /* the number of groups in the batch that fetched this one; 0: none did */
    bool followed;    /* the following groups were fetched too */
    bool deferred;    /* its prefetch stopped at the limit on unread bytes */
    /* One bit per entry that was fetched as a part of a pattern (stride.c), and per entry among
     * these whose open continues the pattern. */
    uint32_t picked, marked;
};

/* Access history of the large files of a group, with one bit per entry. */
struct large_files {
    uint32_t consumed, prefetched;
    uint32_t announced; /* its last open was foreseen by a follow job */
};

struct vfs_group {
    struct small_files small;
    struct large_files large;
    /* Small files and directories, with one bit per entry. */
    uint32_t seen;    /* opened at any time */
    uint32_t unread;  /* prefetched, and not opened since */
    uint32_t skipped; /* omitted from the group's last prefetch */
    bool missed;      /* one of them was opened uncached */
};

enum span_type { SPAN_SMALL_FILES, SPAN_LARGE_FILES };

/* A change of a tally on behalf of a directory entry. Callers embed it as their first member. */
struct span_report {
    struct zc_vfs *v;
    uint64_t key;
    uint64_t node; /* the entry's inode */
    /* Receives the tally's bits. The entry's directory is pinned, and its source stays in place. */
    void (*counted)(const struct span_report *r, struct vfs_dir *d, uint32_t index, uint64_t bits);
};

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
    bool marked;     /* see small_files.marked */
    bool picked;     /* see small_files.picked */
    bool strays;     /* a pattern has picked other entries of its group, but not this one */
    bool omitted;    /* it is a miss that the prefetch of a small directory had skipped */
    bool evicted;    /* the entry was opened before, and has been evicted since */
    enum trigger trigger;
    bool group_missed; /* vfs_group.missed, which makes a small directory a miss in its parent */
    unsigned passed; /* the prefetched entries that a reader of a sorted subset has just skipped */
    unsigned others; /* TRIGGER_EARLY: the entries of the group that were not opened */
};

static inline uint32_t group_bit(uint32_t index)
{
    return 1U << index % GROUP;
}

/* Returns the size of an entry's file, or 0 if it is not a file. */
static inline uint64_t entry_size(const struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    return e->flags & (VFS_DIR | VFS_GONE) ? 0 : e->size;
}

static inline bool size_is_large(const struct zc_vfs *v, uint64_t size)
{
    return size > zc_fetch_chunk_size(v->fetch);
}

static inline bool prefetch_reads_alone(const struct zc_vfs *v)
{
    return v->cfg.reads_alone && v->cfg.reads_alone(v->cfg.part.user);
}

static inline uint64_t entry_kind(const struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    return e->flags & (VFS_DIR | VFS_GONE) ? 0 : feedback_kind(vfs_entry_text(d, e));
}

/* Sets or clears an entry's bit in vfs_group.unread. Returns true if that changes it. */
static inline bool entry_set_unread(struct vfs_dir *d, uint32_t index, bool unread)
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

/* ------------------------------------------------------------------ under vfs_dir.lock */

/* Grows the group array to cover all entries. Returns false without memory. */
bool group_make(struct vfs_dir *d);
/* Among the n groups from `first` on, finds the first consecutive groups that lack some of the entries
 * `wanted`, marks these as fetched, and returns the groups' entries in *run. */
void group_take(struct vfs_dir *d, uint32_t first, uint32_t n, uint32_t wanted,
                struct engine_run *run);
/* Records that a tally has called for group g, so that hits in it can call for the following ones. */
void group_set_fetched(struct vfs_dir *d, uint32_t g);
/* Records that entry `index` was opened. */
struct open_event group_note(struct vfs_dir *d, uint32_t index, bool miss);
/* Records that a large file was consumed: read from the store if `miss`, or else opened while it
 * was cached. Returns the number of files to prefetch, which are stored in `runs`. */
unsigned large_note(const struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss,
                    struct engine_run runs[LARGE_GAIN]);
/* Records that an entry was opened. Returns true if that makes its directory count as opened. */
bool sample_note(const struct zc_vfs *v, struct vfs_dir *d, uint32_t index);

/* ------------------------------------------------------------------ without locks */

/* Applies the feedback to an open. Returns true if *run was queued. */
bool group_prefetch(struct zc_vfs *v, const struct open_event *e, struct engine_run *run);
/* Fetches the entries that continue a pattern of opens up to this one. Returns false if there is
 * none. `example` is 0 for a file, and for a directory as in sibling_prefetch_run. */
bool stride_prefetch(struct zc_vfs *v, struct vfs_dir *d, const struct open_event *e,
                     uint64_t example);
/* Counts a miss of an entry in its span, and fetches the span if that completes the count. */
void span_note_miss(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* The same for a zc_fetch_miss_fn, whose tag is an inode. It also counts the file's directory. */
void span_note_store_miss(void *vfs, uint64_t node);
/* Returns true if this node of a cluster owns the first piece of an entry's file. */
bool entry_is_owned(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Records in a cluster whether this node owns the file of a miss. */
void span_note_owner(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Returns true if nearly all recent misses in the source of d were files that this node owns. */
bool prefetch_reads_own_files(const struct vfs_dir *d);
/* Returns the key of a span's tally, which is the same on all nodes. */
uint64_t span_key(const struct vfs_dir *d, enum span_type type, uint32_t first, uint32_t rows);
/* Changes a tally, in the cluster if there is one. */
void span_tally(struct zc_vfs *v, struct zc_tally_change change);
/* Likewise sets bits, and passes the result to a copy of the `size` bytes that begin with r. That
 * may happen during the call, and does not happen if the directory or its source is gone by
 * then. */
void span_report(const struct span_report *r, size_t size, uint64_t set);
/* Waits until no report awaits its result. */
void span_await_reports(struct zc_vfs *v);
/* Sets or clears the bit of an entry in large_files.announced. */
void large_set_announced(struct vfs_dir *d, uint32_t index, bool announced);
/* Reports the consumption of a large file to the cluster, and fetches what the job's other nodes
 * have made likely. */
void large_share(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Returns true if d has at most one group, and counts as opened in its parent. */
bool sample_counts_as_opened(struct vfs_dir *d);
/* Prefetches the directories of a run like the inode `example`. */
void sibling_prefetch_run(struct zc_vfs *v, const struct engine_run *run, uint64_t example);
/* Returns the bytes that were read below the directory with the inode `example`. */
uint64_t sample_bytes(struct zc_vfs *v, uint64_t example);
/* Records that a file was needed which the prefetch of d had omitted. A job may read the labels of
 * all samples before their images, and a directory counts as opened only once. */
void sibling_note_omission(struct zc_vfs *v, struct vfs_dir *d);
/* Initializes zc_vfs.prefetch. */
void prefetch_engine_init(struct zc_vfs *v);
/* Returns true if any node of a cluster may read the run's files, so that one copy of each is enough. */
bool prefetch_is_for_cluster(const struct zc_vfs *v, const struct engine_run *run);
/* Returns false if the run was dropped. */
bool prefetch_submit(struct zc_vfs *v, struct engine_run *run);
/* Returns false if the run's directory is listed. Otherwise lists it, and after the first page
 * calls `resume` with a copy of the `size` bytes that begin with the run. */
bool prefetch_after_listing(struct zc_vfs *v, const struct engine_run *run, size_t size,
                            void (*resume)(struct zc_vfs *v, struct engine_run *run));
/* Lets the groups of the entries [from, to) be fetched again when their reader has advanced. */
void prefetch_defer(struct vfs_dir *d, uint32_t from, uint32_t to);

#endif
