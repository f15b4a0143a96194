/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory prefetch of sibling directories.
 *
 * A directory of at most one group, such as one sample of a data set, counts like a small file of its
 * parent. It is opened when more than half of its files are, or one of its subdirectories. Fetching
 * the parent's group then lists the sibling directories, and fetches of each what was opened of an
 * earlier one, the "example". A job that reads only some subdirectories of each sample therefore
 * gets only those, at any depth.
 */
#include "fs/vfs/prefetch/group.h"

#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"

#include <stdio.h>

#define SIBLING_BYTES_MIN (64 * ZC_KIB) /* limits the directories that share a sample's bytes */

/* The entries of a directory of at most one group, with one bit each. */
struct sample {
    uint32_t files, dirs, opened;
};

/* A reader can open the entries of a listing before its end, and nothing would repeat that event. */
static bool sample_is_known(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    return (d->state == VFS_LISTED || d->listing) && d->n <= GROUP;
}

/* Returns no entries for a directory that is larger or not listed. */
static struct sample sample_of(const struct vfs_dir *d)
{
    struct sample s = {0};
    for (uint32_t i = 0; sample_is_known(d) && i < d->n; i++) {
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

bool sample_counts_as_opened(struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    bool opened = sample_is_opened(sample_of(d));
    pthread_mutex_unlock(&d->lock);
    return opened;
}

bool sample_note(const struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    if (!sample_is_known(d) || d->opened_files & group_bit(index) ||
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
    *s = (struct sibling){.wait = {.first = true, .background = true, .done = sibling_listed},
                          .v = v,
                          .run = {.d = d,
                                  .bytes = run->bytes,
                                  .for_reader = run->for_reader,
                                  .imminent = run->imminent,
                                  .depth = run->depth + 1,
                                  .limited = run->limited},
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
    uint32_t wanted = UINT32_MAX;
    for (uint32_t i = 0; n && i < d->n; i++) {
        uint64_t kind = entry_kind(d, i);
        for (unsigned k = 0; k < n; k++) {
            if (unused[k] == kind)
                wanted &= ~group_bit(i);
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

uint64_t sample_bytes(struct zc_vfs *v, uint64_t example)
{
    struct vfs_dir *d = vfs_dir_of_node(v, example);
    if (!d)
        return 0;
    pthread_mutex_lock(&d->lock);
    uint64_t bytes = d->feedback.read;
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    return bytes;
}

/* Returns how many further directories like the inode `example` the run's limit admits. */
static uint64_t sibling_quota(struct zc_vfs *v, const struct engine_run *run, uint64_t example)
{
    if (!run->limited)
        return UINT64_MAX;
    uint64_t bytes = ZC_MIN(sample_bytes(v, example), run->bytes);
    return feedback_of_data_set(v, run->d).headroom / ZC_MAX(bytes, 1U);
}

/* The listings arrive in any order, so the quota reserves the headroom for the directories that the
 * reader reaches first. */
void sibling_prefetch_run(struct zc_vfs *v, const struct engine_run *run, uint64_t example)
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

void sibling_note_omission(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t index = 0, siblings = 0, seen = 0;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    if (!parent)
        return;
    struct engine_run run = {.d = parent, .bytes = RUN_BYTES / GROUP};
    bool shuffled = feedback_of_data_set(v, parent).shuffled;
    pthread_mutex_lock(&parent->lock);
    if (index / GROUP < parent->groups_n) {
        seen = parent->groups[index / GROUP].seen;
        siblings = seen | parent->groups[index / GROUP].unread;
    }
    run.for_reader = !feedback_jumps(&parent->feedback);
    bool is_sample = parent->n <= GROUP;
    uint64_t kinds = parent->feedback.kinds;
    pthread_mutex_unlock(&parent->lock);
    for (uint32_t i = 0; i < GROUP; i++) {
        /* The limit spares samples that the job has used, because nothing would resume them. */
        run.limited = !shuffled && !(seen & group_bit(i));
        if (siblings & group_bit(i))
            sibling_prefetch(v, &run, index - index % GROUP + i, vfs_node(parent->id, index),
                             kinds);
    }
    if (is_sample)
        sibling_note_omission(v, parent);
    vfs_dir_unpin(v, parent);
}
