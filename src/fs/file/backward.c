/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of backward copies out of a mapping, for page cache prefill (fs/fuse/prefill.c).
 *
 * memcpy copies backward on some CPUs, and the kernel reads ahead only forward. Each page fault then
 * waits for a request to the daemon. Once a handle's reads descend, the data below the reader is
 * therefore divided into windows, which are prefilled, and gaps of a few reads, which are not:
 *
 *     ... | next window | gap | window | gap | <- reader
 *
 * The last read of a gap waits until the adjoining window is filled, and starts the prefill of the
 * next one. The gaps thus keep the reader out of a window that is being filled. A wrong guess
 * prefills at most two windows, and downloads nothing.
 */
#include "fs/file/internal.h"

#define BACKWARD_DESCENTS 4U /* requests that are merely reordered do not descend this often */
/* The reader crosses a window faster than it is filled. Reading a gap takes up the difference. */
#define BACKWARD_GAP_READS 4U

/* Under h->lock. */
static enum zc_backward_step backward_record(struct backward *b, uint64_t off, size_t len)
{
    uint64_t end = off + len;
    if (end > b->last || end < b->covered) {
        bool copied = b->descents == BACKWARD_DESCENTS;
        *b = (struct backward){.last = off, .covered = off, .window_end = off};
        return copied ? ZC_BACKWARD_ENDS : ZC_BACKWARD_NONE;
    }
    b->skipped += b->last - end;
    b->last = off;
    b->covered = ZC_MIN(b->covered, off);
    b->longest = ZC_MAX(b->longest, len);
    b->descents += b->descents < BACKWARD_DESCENTS;
    bool reaches = b->descents == BACKWARD_DESCENTS && off <= b->window_end;
    return reaches ? ZC_BACKWARD_REACHES_WINDOW : ZC_BACKWARD_NONE;
}

/* Places the next window below the latest one, and returns its end. Under h->lock. */
static uint64_t backward_advance(struct backward *b)
{
    uint64_t gap = BACKWARD_GAP_READS * b->longest;
    b->window_end = b->covered - ZC_MIN(b->covered, gap);
    b->covered = b->window_end - ZC_MIN(b->window_end, ZC_FILE_BACKWARD_WINDOW);
    return b->window_end;
}

enum zc_backward_step zc_file_backward_step(struct zc_files *fs, uint64_t handle, uint64_t off,
                                            size_t len, uint64_t *next_end)
{
    struct handle *h = handle_get(fs, handle);
    if (!h)
        return ZC_BACKWARD_NONE;
    pthread_mutex_lock(&h->lock);
    enum zc_backward_step step =
        h->passthrough ? ZC_BACKWARD_NONE : backward_record(&h->backward, off, len);
    *next_end = step == ZC_BACKWARD_REACHES_WINDOW ? backward_advance(&h->backward) : 0;
    pthread_mutex_unlock(&h->lock);
    if (*next_end && inode_is_shared(h)) /* the gaps would not hold back the other readers */
        *next_end = 0;
    handle_unref(h);
    return step;
}

uint64_t backward_take_skipped(struct handle *h)
{
    pthread_mutex_lock(&h->lock);
    uint64_t skipped = h->backward.skipped;
    h->backward.skipped = 0;
    pthread_mutex_unlock(&h->lock);
    return skipped;
}
