/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The estimate of the disk's free space, and the file systems on which space needs special care.
 *
 * Btrfs reports writes and deletions only once they are committed, up to 30 seconds later. Its
 * statvfs therefore never replaces the estimate, which follows this cache's own reservations. If the
 * two disagree, a worker syncs the file system and measures again.
 *
 * XFS allocates up to a file's size again when a write extends the file's last extent. A "fence",
 * one block far beyond the end of the file, prevents that. An extent size hint would too, but it
 * also disables delayed allocation, which keeps the files of concurrent writers contiguous.
 */
#include "data/cache/cache_priv.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>

#define TOLERANCE_SHARE 16 /* of the free space; a smaller disagreement is not worth a sync */
#define TOLERANCE_MIN ((int64_t)ZC_MIB)
#define SYNC_PAUSE_NS (250 * ZC_NS_PER_MS)
#define FENCE_OFFSET ((off_t)1 << 50)
#define FENCE_BYTES ((off_t)(64 * ZC_KIB)) /* the largest block size */
#define PREALLOCATION_MIN (64 * ZC_KIB)    /* XFS allocates nothing ahead of a smaller file */

static void free_space_adapt_floor(struct zc_cache *c)
{
    int64_t unused = c->free_bytes + (int64_t)c->floor;
    uint64_t available = (uint64_t)ZC_MAX(unused + (int64_t)c->used, 0);
    c->floor = zc_cache_floor(c->full_floor, available, c->adaptive_floor);
    c->free_bytes = unused - (int64_t)c->floor;
}

static void free_space_sync(struct zc_job *job, bool ending)
{
    struct zc_cache *c = zc_container_of(job, struct zc_cache, sync.job);
    struct store_free_space space;
    if (ending)
        return;
    pthread_mutex_lock(&c->lock);
    int64_t expected = c->free_bytes + (int64_t)(c->floor + c->unwritten);
    pthread_mutex_unlock(&c->lock);
    syncfs(c->store->dirfd); /* its error may be about any file on the disk */
    int r = store_space(c->store, &space);
    pthread_mutex_lock(&c->lock);
    if (r == 0)
        c->free_bytes += (int64_t)space.bytes - expected;
    c->sync.next_ns = zc_now_ns() + SYNC_PAUSE_NS;
    pthread_mutex_unlock(&c->lock);
}

void free_space_init(struct zc_cache *c)
{
    struct statfs fs;
    c->sync.job.run = free_space_sync;
    if (fstatfs(c->store->dirfd, &fs) < 0)
        return;
    c->statvfs_lags = fs.f_type == BTRFS_SUPER_MAGIC;
    c->preallocates = fs.f_type == XFS_SUPER_MAGIC;
}

void free_space_refresh(struct zc_cache *c, bool reserves)
{
    struct store_free_space space;
    pthread_mutex_unlock(&c->lock);
    int r = store_space(c->store, &space);
    pthread_mutex_lock(&c->lock);
    if (r < 0) /* the probe reports a failed disk */
        return;
    int64_t now = zc_now_ns();
    int64_t bytes = (int64_t)space.bytes - (int64_t)(c->floor + c->unwritten);
    int64_t tolerance = ZC_MAX((int64_t)space.bytes / TOLERANCE_SHARE, TOLERANCE_MIN);
    if (!c->statvfs_lags || !c->statvfs_ns)
        c->free_bytes = bytes;
    else if (llabs(bytes - c->free_bytes) > tolerance && now >= c->sync.next_ns &&
             zc_worker_post(&c->sync.worker, &c->sync.job, 0))
        c->sync.next_ns = INT64_MAX;
    free_space_adapt_floor(c);
    int64_t files = (int64_t)space.files - (int64_t)c->files_floor;
    c->free_files = reserves ? files : ZC_MIN(c->free_files, files);
    c->statvfs_ns = now;
    c->reserved_since_statvfs = 0;
}

uint64_t free_space_share(const struct zc_cache *c, uint64_t available)
{
    uint64_t floor = zc_cache_floor(c->full_floor, available, c->adaptive_floor);
    return available > floor ? (available - floor) / 10 * 9 : 0;
}

uint64_t free_space_current_share(const struct zc_cache *c, uint64_t extra)
{
    int64_t available = c->free_bytes + (int64_t)(c->floor + c->used + extra);
    return free_space_share(c, (uint64_t)ZC_MAX(available, 0));
}

uint64_t free_space_limit(const struct zc_cache *c)
{
    return (uint64_t)ZC_MAX((int64_t)(c->used + c->siblings.expected) + c->free_bytes, 0);
}

bool free_space_preallocates(const struct zc_cache *c, uint64_t size)
{
    return c->preallocates && size >= PREALLOCATION_MIN;
}

bool zc_cache_fence_file(const struct zc_cache *c, int fd, uint64_t size)
{
    return free_space_preallocates(c, size) &&
           fallocate(fd, FALLOC_FL_KEEP_SIZE, FENCE_OFFSET, 1) == 0;
}

void free_space_remove_fence(const struct zc_cache *c, const struct zc_cache_file *f)
{
    if (!free_space_preallocates(c, f->size) || f->size > FENCE_OFFSET)
        return;
    zc_autoclose int fd = openat(f->dir, f->name, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0)
        fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, FENCE_OFFSET, FENCE_BYTES);
}
