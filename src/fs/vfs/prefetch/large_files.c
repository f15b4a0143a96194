/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory prefetch of large files. All functions are called under vfs_dir.lock.
 *
 * A large file counts as consumed when more than half of it was read, or when it is opened after it
 * was prefetched; reading only headers therefore prefetches nothing. Each consumed file prefetches
 * at most LARGE_GAIN others: its successors if the reader goes in listing order, or other files of
 * its group if the reader has consumed a good share of that.
 */
#include "fs/vfs/prefetch/group.h"

#define LARGE_IN_ORDER 3U /* consecutive consumed files that make a reader an in-order reader */
#define LARGE_SHARE 4U    /* any other reader must have consumed 1/LARGE_SHARE of the group */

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

unsigned large_note(const struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss,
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
        if (large_take(v, d, i, &runs[n])) {
            runs[n].in_order = runs[n].imminent = true;
            n++;
        }
    }
    for (uint32_t step = 1; whole_group && step < GROUP && n < LARGE_GAIN; step++)
        n += large_take(v, d, index - index % GROUP + (index + step) % GROUP, &runs[n]);
    return n;
}
