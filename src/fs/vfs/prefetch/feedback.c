/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Feedback for directory prefetch.
 *
 * Nothing marks the root of a data set, so every directory keeps the totals of its subtree. Jobs in
 * different trees therefore neither slow nor encourage each other's prefetch.
 *
 * A reader in listing order uses prefetched files soon, so unread bytes mean a wrong guess. A
 * shuffled epoch leaves them unread for half an epoch, and needs a higher limit.
 *
 * Each hit earns credit, with which a group is prefetched at its first miss. Credit applies only to
 * directories of the depth at which it was earned: reading all files of one sample says nothing
 * about the other samples. The misses of a shuffled reader cost credit, because even a sparse random
 * subset has some hits.
 */
#include "fs/vfs/prefetch/feedback.h"

#include "base/digest.h"
#include "fs/vfs/internal.h"

#define UNREAD_ALLOWANCE (48 * ZC_MIB)
#define SHUFFLED_GAIN 7U /* unread bytes per byte read, as when 4 misses fetch a group of 32 */
#define DATA_SET_VISITS 9U
#define JUMP_SHARE 8U /* a long jump crosses more than this fraction of the visited range */
#define ADVANCES_EARLY 12
#define ADVANCES_LATE 3
#define WASTE_SHARE 4U
#define SIZE_SAMPLES 256U /* entries from which the size of a directory is estimated */
#define STAY_OPENS 32U /* opens of large files until a directory counts as a data set of its own */
#define KINDS_BITS_MAX 12 /* four kinds */
#define HIT_CREDIT 64
#define MISS_DIVISOR 4 /* a shuffled reader's miss costs this fraction of its group's entries */
#define DEBT_MAX 256
#define CREDIT_MAX 512 /* bounds what a finished job can make the next one download */

/* A position on the way from a directory up to the root of its source. */
struct ascent {
    struct zc_vfs *v;
    struct vfs_dir *d; /* pinned and locked; NULL at the end */
    uint32_t index;    /* the entry of d that leads back down */
    unsigned level;
};

static struct ascent ascent_begin(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    vfs_dir_pin(d);
    pthread_mutex_lock(&d->lock);
    return (struct ascent){.v = v, .d = d, .index = index};
}

/* Releases the current directory, and moves to its parent if `more` is true. */
static void ascent_next(struct ascent *a, bool more)
{
    struct vfs_dir *child = a->d;
    pthread_mutex_unlock(&child->lock);
    a->d = more ? vfs_dir_pin_parent(a->v, child, &a->index) : NULL;
    a->level++;
    vfs_dir_unpin(a->v, child);
    if (a->d)
        pthread_mutex_lock(&a->d->lock);
}

uint64_t feedback_kind(const char *name)
{
    char letters[ZC_NAME_BYTES] = "";
    size_t n = 0;
    for (; *name && n < sizeof(letters); name++) {
        if (*name < '0' || *name > '9')
            letters[n++] = *name;
    }
    uint64_t hash = zc_hash64(0, letters, n);
    return 1ULL << hash % 64 | 1ULL << (hash >> 8) % 64 | 1ULL << (hash >> 16) % 64;
}

static void feedback_visit(struct prefetch_feedback *f, uint32_t index)
{
    if (f->visits == 0)
        f->last = f->lowest = f->highest = index;
    else if (index == f->last)
        return;
    f->lowest = ZC_MIN(f->lowest, index);
    f->advances = f->advances << 1 | (index > f->highest);
    f->highest = ZC_MAX(f->highest, index);
    bool backward = index < f->last;
    uint32_t distance = backward ? f->last - index : index - f->last;
    bool turns = backward != f->backward && distance > (f->highest - f->lowest) / JUMP_SHARE;
    f->turns = f->turns << 1 | turns;
    f->backward = backward;
    f->last = index;
    f->visits += f->visits < UINT8_MAX;
}

void feedback_note_read(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, uint64_t size,
                        uint64_t kind)
{
    for (struct ascent a = ascent_begin(v, d, index); a.d; ascent_next(&a, true)) {
        struct prefetch_feedback *f = &a.d->feedback;
        /* A reader in listing order need not make up for what a shuffled one has left unread. */
        if (f->visits >= DATA_SET_VISITS && !feedback_is_shuffled(f))
            f->unread = ZC_MIN(f->unread, UNREAD_ALLOWANCE + f->read);
        f->read += size;
        f->kinds |= kind;
        feedback_visit(f, a.index);
    }
}

void feedback_add_unread(struct zc_vfs *v, struct vfs_dir *d, int64_t bytes)
{
    /* After a rename, an ancestor may lose bytes that it has never counted. */
    for (struct ascent a = ascent_begin(v, d, 0); a.d; ascent_next(&a, true))
        a.d->feedback.unread = (uint64_t)ZC_MAX((int64_t)a.d->feedback.unread + bytes, 0);
}

struct prefetch_feedback feedback_of_data_set(struct zc_vfs *v, struct vfs_dir *d)
{
    struct prefetch_feedback f = {0};
    for (struct ascent a = ascent_begin(v, d, 0); a.d;
         ascent_next(&a, f.visits < DATA_SET_VISITS)) {
        if (a.level == 0 || a.d->feedback.visits >= DATA_SET_VISITS)
            f = a.d->feedback;
    }
    return f;
}

bool feedback_is_shuffled(const struct prefetch_feedback *f)
{
    /* Workers that take batches in listing order jump too, but keep advancing. Only about ln(n) of
     * the first n random visits do. */
    if (__builtin_popcountll(f->advances) >=
        (f->visits < UINT8_MAX ? ADVANCES_EARLY : ADVANCES_LATE))
        return false;
    /* A reader in listing order turns once or twice when it starts again. */
    return __builtin_popcount(f->turns) > (f->visits < DATA_SET_VISITS ? 1 : 2);
}

bool feedback_is_wasteful(const struct prefetch_feedback *f)
{
    return f->visits >= DATA_SET_VISITS && !feedback_is_shuffled(f) &&
           f->unread > f->read / WASTE_SHARE;
}

uint64_t feedback_headroom(const struct prefetch_feedback *f, enum feedback_limit limit)
{
    if (limit == FEEDBACK_UNLIMITED)
        return UINT64_MAX;
    uint64_t most = UNREAD_ALLOWANCE + f->read * (limit == FEEDBACK_SHUFFLED ? SHUFFLED_GAIN : 1);
    return most - ZC_MIN(f->unread, most);
}

void feedback_earn(struct zc_vfs *v, struct vfs_dir *d)
{
    for (struct ascent a = ascent_begin(v, d, 0); a.d;
         ascent_next(&a, a.level + 1 < FEEDBACK_LEVELS)) {
        struct prefetch_feedback *f = &a.d->feedback;
        uint16_t by = (uint16_t)(a.index + 1), before = f->earned_by[a.level];
        f->earned_by[a.level] = by;
        /* Hits within a single subdirectory prove nothing about the others. */
        if (a.level == 0 || (before && before != by))
            f->credit[a.level] = (int16_t)ZC_MIN(f->credit[a.level] + HIT_CREDIT, CREDIT_MAX);
    }
}

uint64_t feedback_spend(struct zc_vfs *v, struct vfs_dir *d, unsigned entries)
{
    uint64_t kinds = 0;
    bool affordable = true;
    /* A hit has earned credit at several levels, so each of them pays. */
    for (struct ascent a = ascent_begin(v, d, 0); a.d;
         ascent_next(&a, affordable && a.level + 1 < FEEDBACK_LEVELS)) {
        struct prefetch_feedback *f = &a.d->feedback;
        if (f->visits >= DATA_SET_VISITS)
            affordable = feedback_headroom(f, feedback_is_shuffled(f) ? FEEDBACK_SHUFFLED
                                                                      : FEEDBACK_ORDERED) > 0;
        int16_t *credit = &f->credit[a.level];
        if (!affordable || *credit < (int)entries) {
            if (feedback_is_shuffled(f))
                *credit = (int16_t)ZC_MAX(*credit - (int)entries / MISS_DIVISOR, -DEBT_MAX);
            else if (*credit < 0)
                *credit = 0;
            continue;
        }
        *credit = (int16_t)(*credit - (int)entries);
        if (!kinds)
            kinds = f->kinds;
    }
    /* Names that are words or hashes say nothing about the files that have not been read. */
    if (__builtin_popcountll(kinds) > KINDS_BITS_MAX)
        kinds = UINT64_MAX;
    return affordable ? kinds : 0;
}

struct contents {
    double file_bytes, subdirectories;
};

static struct contents contents_estimate(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    struct contents c = {0};
    uint32_t step = d->n / SIZE_SAMPLES | 1; /* odd, because files often come in pairs */
    for (uint32_t i = 0; i < d->n; i += step) {
        const struct vfs_entry *e = &d->entries[i];
        if (e->flags & VFS_GONE)
            continue;
        if (e->flags & VFS_DIR)
            c.subdirectories += step;
        else
            c.file_bytes += (double)e->size * step;
    }
    return c;
}

/* Returns true if so many subdirectories are in use that they probably all belong to one data set.
 * Two may be a model and its data. */
static bool feedback_note_branch(struct prefetch_feedback *f, uint32_t index)
{
    for (unsigned i = 0; i < FEEDBACK_BRANCHES; i++) {
        if (!f->branches[i])
            f->branches[i] = index + 1;
        if (f->branches[i] == index + 1)
            break;
    }
    return f->branches[FEEDBACK_BRANCHES - 1] != 0;
}

uint64_t feedback_note_large(struct zc_vfs *v, struct vfs_dir *d)
{
    double bytes = 0;
    bool stays = false; /* the job has stayed in the subdirectory, so may never use its siblings */
    for (struct ascent a = ascent_begin(v, d, 0); a.d;
         ascent_next(&a, a.level + 1 < FEEDBACK_LEVELS)) {
        struct prefetch_feedback *f = &a.d->feedback;
        if (a.level == 0)
            bytes = contents_estimate(d).file_bytes;
        else if (feedback_note_branch(f, a.index) || !stays)
            bytes *= ZC_MAX(contents_estimate(a.d).subdirectories, 1.0);
        stays = f->large_opens == STAY_OPENS;
        f->large_opens += !stays;
    }
    return (uint64_t)ZC_MIN(bytes, (double)INT64_MAX);
}
