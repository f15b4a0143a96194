/* SPDX-License-Identifier: Apache-2.0 */
/* The readers of a directory, and the marks of the entries that have answered their lookups. */
#include "fs/vfs/metadata/current/scan.h"

#include "base/buf.h"
#include "fs/vfs/metadata/current/recent.h"
#include "fs/vfs/metadata/listing.h"

#include <errno.h>
#include <string.h>

static bool scan_covers(const struct vfs_dir *d, uint32_t index, pid_t thread)
{
    zc_assert_locked(&d->lock);
    zc_list_each (const struct vfs_scan, scan, &d->scan.readers, link) {
        if (scan->thread == thread && index < scan->end)
            return true;
    }
    return false;
}

/* Makes space for the marks of all entries. */
static bool marks_grow(struct vfs_dir *d)
{
    uint32_t size = d->n / 8 + 1;
    if (size <= d->scan.marks_size)
        return true;
    if (!zc_resize(d->scan.marks, size))
        return false;
    memset(d->scan.marks + d->scan.marks_size, 0, size - d->scan.marks_size);
    d->scan.marks_size = size;
    return true;
}

/* A listing ages from its last page on, because `du` and `find` read all names before they look up
 * the first. Times have a resolution of one second, so the limit is two seconds at most. */
static bool scan_is_recent(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e)
{
    bool listed = e->checked_s >= d->scan.first_page_s;
    uint32_t answered_s = listed ? ZC_MAX(e->checked_s, d->scan.last_page_s) : e->checked_s;
    return e->checked_s && vfs_now_s(v) - 1 <= answered_s &&
           (d->src->cfg.ttl_ns != 0 || vfs_recent_may_reuse(d->src, d->first_page_ns));
}

bool vfs_scan_answers(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, pid_t thread)
{
    if (!scan_covers(d, index, thread) || !scan_is_recent(v, d, &d->entries[index]) ||
        !marks_grow(d))
        return false;
    d->scan.marks[index / 8] |= (uint8_t)(1U << index % 8);
    d->scan.names += !d->scan.names || index != d->scan.last;
    d->scan.last = index;
    d->scan.answered_ns = zc_now_ns();
    return true;
}

bool vfs_scan_needs_listing(const struct vfs_dir *d, uint32_t index, pid_t thread)
{
    return scan_covers(d, index, thread) && !d->listing &&
           d->scan.names > 1 + d->live / VFS_ENTRIES_PER_SINGLE_LOOKUP;
}

bool vfs_scan_is_marked(const struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    return index / 8 < d->scan.marks_size && d->scan.marks[index / 8] & 1U << index % 8;
}

void vfs_scan_unmark(struct vfs_dir *d, uint32_t index, int64_t began_ns)
{
    if (vfs_scan_is_marked(d, index) && began_ns > d->scan.answered_ns)
        d->scan.marks[index / 8] &= (uint8_t)~(1U << index % 8);
}

int vfs_scan_mark_all(struct vfs_dir *d)
{
    if (!marks_grow(d))
        return -ENOMEM;
    memset(d->scan.marks, 0xff, d->scan.marks_size);
    return 0;
}
