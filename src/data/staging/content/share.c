/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limit on the cache space that one tenant's staged files may take.
 *
 * Staged files cannot be evicted, and those that the store never gets stay until an operator acts.
 * A tenant may therefore take only half of the space that the other tenants' staged files leave,
 * so some space always remains for the next one. The files of its removed sources count too.
 */
#include "data/staging/internal.h"

#include <errno.h>
#include <string.h>
#include <sys/statvfs.h>

#define SHARE_RECOUNT_BYTES (64 * ZC_MIB) /* most space that is reserved between two counts */

static bool share_is_same_tenant(const struct zc_staged *f, const struct zc_staged *other)
{
    return strncmp(f->identity, other->identity, f->source->tenant_len) == 0;
}

bool share_competes(const struct zc_staged *f, const struct zc_staged *other)
{
    return !atomic_load(&f->space.over_share) || share_is_same_tenant(f, other);
}

/* Returns the space that all staged files together can get. */
static uint64_t share_capacity(struct zc_stage *s)
{
    struct zc_cache_stats cache;
    struct statvfs disk;
    zc_cache_get_stats(s->cfg.cache, &cache);
    uint64_t capacity = cache.capacity_bytes;
    if (fstatvfs(s->dirfd, &disk) == 0)
        capacity = ZC_MIN(capacity, cache.used_bytes + (uint64_t)disk.f_bavail * disk.f_frsize);
    return capacity > cache.pinned_bytes ? capacity - cache.pinned_bytes : 0;
}

/* Counts all staged files, and returns true if f's tenant is within its share. */
static bool share_count(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    uint64_t capacity = share_capacity(s), own = 0, others = 0;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, other, &s->files, link) {
        pthread_mutex_lock(&other->lock);
        if (share_is_same_tenant(f, other))
            own += other->space.reserved + atomic_load(&other->space.requested);
        else
            others += other->space.reserved;
        pthread_mutex_unlock(&other->lock);
    }
    uint64_t slack = capacity / 2 - ZC_MIN(capacity / 2, own + others);
    atomic_store(&s->share_slack, (int64_t)ZC_MIN(slack, (uint64_t)SHARE_RECOUNT_BYTES));
    pthread_mutex_unlock(&s->lock);
    return own <= (capacity - ZC_MIN(capacity, others)) / 2;
}

int share_reserve(struct zc_staged *f, uint64_t bytes)
{
    struct zc_stage *s = f->stage;
    if (!f->source || !f->source->tenant_len)
        return zc_cache_reserve_external(s->cfg.cache, bytes);
    atomic_fetch_add(&f->space.requested, bytes);
    bool fits =
        atomic_fetch_sub(&s->share_slack, (int64_t)bytes) >= (int64_t)bytes || share_count(f);
    atomic_store(&f->space.over_share, !fits);
    int r = fits ? zc_cache_reserve_external(s->cfg.cache, bytes) : -ENOSPC;
    atomic_fetch_sub(&f->space.requested, bytes);
    return r;
}
