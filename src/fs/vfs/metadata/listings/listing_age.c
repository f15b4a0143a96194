/* SPDX-License-Identifier: Apache-2.0 */
/* The age of shared listings. It counts toward the TTL, so that the TTLs of nodes do not add up. */
#include "fs/vfs/metadata/listings/listing_age.h"

#include "backend/change_times.h"

int64_t vfs_list_max_age_ns(const struct zc_vfs_source *s)
{
    int64_t ttl_ns = s->cfg.close_to_open && s->cfg.clustered ? 0 : s->cfg.ttl_ns;
    if (s->cfg.negative_ttl_ns >= 0)
        ttl_ns = ZC_MIN(ttl_ns, s->cfg.negative_ttl_ns);
    /* A refresh starts after three quarters of the TTL, in whole seconds, and must not get the
     * listing that it replaces. */
    return ZC_MAX(ttl_ns / 4 * 3 - ZC_NS_PER_S, (int64_t)0);
}

void vfs_list_require_new(const struct vfs_dir *d)
{
    if (d->src)
        zc_change_times_note(d->src->cfg.changes, d->src->identity, d->path, ZC_CHANGED_DIRECTORY);
}

void vfs_list_note_page(struct vfs_dir *d, int64_t listed_ns)
{
    if (!listed_ns)
        return;
    /* listed_ns errs on the early side by up to the round trip, even for a page listed just now. */
    int64_t round_trip_ns = zc_now_ns() - d->list_asked_ns;
    d->list_asked_ns = ZC_MIN(d->list_asked_ns, listed_ns + round_trip_ns);
    d->list_age_ns = ZC_MAX(d->list_age_ns, zc_now_ns() - listed_ns);
    if (!d->list_oldest_ns || listed_ns < d->list_oldest_ns)
        d->list_oldest_ns = listed_ns;
}

static uint32_t age_to_vfs_time(const struct zc_vfs *v, int64_t ns)
{
    return (uint32_t)(ZC_MAX(ns - v->start_ns, (int64_t)0) / ZC_NS_PER_S) + 1;
}

uint32_t vfs_list_time_s(const struct zc_vfs *v, const struct vfs_dir *d)
{
    return age_to_vfs_time(v, zc_now_ns() - d->list_age_ns);
}

bool vfs_list_predates(const struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e)
{
    return d->list_oldest_ns && d->looked_up_ns > d->list_oldest_ns && !(e->flags & VFS_GONE) &&
           e->checked_s >= age_to_vfs_time(v, d->list_oldest_ns);
}
