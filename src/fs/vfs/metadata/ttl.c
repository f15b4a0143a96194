/* SPDX-License-Identifier: Apache-2.0 */
/* TTLs of cached metadata, and deadlines of the requests that revalidate it. */
#include "fs/vfs/internal.h"
#include "fs/vfs/metadata/remote_renames.h"

/* While the store is unreachable: the seconds for which expired listings stay valid, and the
 * shortened deadline of the next request. */
#define UNREACHABLE_GRACE_S 10
#define UNREACHABLE_DEADLINE (2 * ZC_NS_PER_S)
#define UNREACHABLE_FULL_RETRY_EVERY                                                               \
    8 /* every 8th request gets the full deadline, in case the store is only slow */
/* Times have a resolution of one second, which is too coarse to refresh a shorter TTL early. */
#define REFRESH_MIN_TTL_NS (8 * ZC_NS_PER_S)

uint32_t vfs_now_s(struct zc_vfs *v)
{
    return (uint32_t)((zc_now_ns() - v->start_ns) / ZC_NS_PER_S) + 1;
}

int64_t vfs_valid_ns(struct zc_vfs *v, const struct vfs_dir *d, uint32_t checked_s)
{
    if (!d->src)
        return VFS_SYNTHETIC_NS;
    if (vfs_is_rename_target(d))
        return 0;
    if (d->src->cfg.ttl_ns == ZC_TTL_INDEFINITE && checked_s)
        return ZC_TTL_INDEFINITE;
    uint32_t now = vfs_now_s(v), away = atomic_load(&d->src->unreachable_until_s);
    int64_t left = checked_s ? d->src->cfg.ttl_ns - (int64_t)(now - checked_s) * ZC_NS_PER_S : 0;
    if (away > now && vfs_serves_expired(d->src))
        left = ZC_MAX(left, ZC_MIN((int64_t)(away - now) * ZC_NS_PER_S, d->src->cfg.ttl_ns));
    return ZC_MAX(left, (int64_t)0);
}

bool vfs_fresh(struct zc_vfs *v, const struct vfs_dir *d, uint32_t checked_s)
{
    return vfs_valid_ns(v, d, checked_s) > 0;
}

bool zc_vfs_source_is_close_to_open(const struct zc_vfs_source *s)
{
    return s->cfg.close_to_open;
}

bool vfs_dir_is_complete(const struct vfs_dir *d)
{
    return d->state == VFS_LISTED && !d->only_continued;
}

bool vfs_dir_fresh(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    return vfs_dir_is_complete(d) && vfs_fresh(v, d, d->listed_s);
}

bool vfs_dir_expires_soon(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (!d->src || d->state != VFS_LISTED || d->src->cfg.ttl_ns < REFRESH_MIN_TTL_NS ||
        atomic_load(&d->src->unreachable_until_s))
        return false;
    int64_t left = vfs_valid_ns(v, d, d->listed_s);
    return left > 0 && left <= d->src->cfg.ttl_ns / 4;
}

int64_t vfs_negative_ttl_ns(struct zc_vfs *v, const struct vfs_dir *d, uint32_t said_s)
{
    if (!d->src)
        return 0; /* a source may be added at that name at any time */
    int64_t valid = vfs_valid_ns(v, d, said_s), negative = d->src->cfg.negative_ttl_ns;
    if (negative < 0 || negative == ZC_TTL_INDEFINITE)
        return valid;
    negative -= (int64_t)(vfs_now_s(v) - said_s) * ZC_NS_PER_S;
    return ZC_MIN(valid, ZC_MAX(negative, (int64_t)0));
}

int64_t vfs_root_valid_ns(struct zc_vfs *v, struct zc_vfs_source *s)
{
    uint32_t checked = atomic_load(&s->root_checked_s), retry = atomic_load(&s->root_retry_s);
    uint32_t now = vfs_now_s(v);
    int64_t valid = 0;
    if (checked && s->cfg.ttl_ns == ZC_TTL_INDEFINITE)
        return ZC_TTL_INDEFINITE;
    if (checked)
        valid = s->cfg.ttl_ns - (int64_t)(now - checked) * ZC_NS_PER_S;
    if (retry > now)
        valid = ZC_MAX(valid, (int64_t)(retry - now) * ZC_NS_PER_S);
    return ZC_MAX(valid, (int64_t)0);
}

/* A job would overwrite the files that expired names hide from it. A read-only source with a TTL of 0
 * is close-to-open only while the store answers. */
bool vfs_serves_expired(const struct zc_vfs_source *s)
{
    return !s->cfg.writable && (!s->cfg.close_to_open || s->cfg.ttl_ns == 0);
}

bool vfs_is_unreachable(struct zc_vfs *v, const struct zc_vfs_source *s)
{
    return atomic_load(&s->unreachable_until_s) > vfs_now_s(v);
}

bool vfs_mark_unreachable(struct zc_vfs *v, struct zc_vfs_source *s)
{
    atomic_fetch_add(&s->unreachable_count, 1);
    return atomic_exchange(&s->unreachable_until_s, vfs_now_s(v) + UNREACHABLE_GRACE_S) == 0;
}

int64_t vfs_revalidate_deadline(struct zc_vfs_source *s)
{
    if (!vfs_serves_expired(s)) /* there is no cached answer to fall back on */
        return 0;
    bool brief = atomic_load(&s->unreachable_until_s) &&
                 atomic_load(&s->unreachable_count) % UNREACHABLE_FULL_RETRY_EVERY != 0;
    return zc_now_ns() + (brief ? UNREACHABLE_DEADLINE : VFS_REVALIDATE_DEADLINE);
}
