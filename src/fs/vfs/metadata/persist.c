/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listings in the index. Nobody keeps them up to date. So they serve where nothing changes, which is in a
 * frozen source, whose names must stay as this mount has seen them; and with --keep-cache while the store does
 * not answer.
 *
 * A source that was given a snapshot has its names from that file, and its store is asked for none.
 */
#include "base/log.h"
#include "fs/vfs/metadata/listings/listing_codec.h"

#include <string.h>

#define PERSIST_CLOCK (((int64_t)1 << 30) * ZC_NS_PER_S) /* what the vfs's clock begins with */

static struct zc_digest listing_key(const char *identity, const char *path)
{
    /* Object IDs resist constructed collisions between scopes, and no object has this size. */
    if (zc_identity_has_scope(identity))
        return zc_objid_of(identity, path, "", UINT64_MAX).id;
    uint64_t source = zc_hash64(1, identity, strlen(identity));
    return zc_digest_of(source, path, strlen(path));
}

struct zc_digest vfs_listing_key(const struct vfs_dir *d)
{
    return listing_key(d->src->identity, d->path);
}

/* Those of a frozen source also for this mount alone, which may have to give them back. */
bool vfs_keeps_listing(const struct zc_vfs *v, const struct vfs_dir *d)
{
    return d->src && d->src->cfg.ttl_ns != 0 && (v->cfg.keep_listings || d->src->cfg.frozen);
}

struct persist {
    struct zc_cache *cache;
    struct zc_digest key;
};

static int persist_page(void *user, uint32_t page, const void *p, size_t n)
{
    struct persist *t = user;
    return zc_cache_put_listing(t->cache, t->key, page, p, n);
}

void vfs_persist(struct zc_vfs *v, struct vfs_dir *d)
{
    if (!vfs_keeps_listing(v, d))
        return;
    struct persist t = {v->cache, vfs_listing_key(d)};
    zc_cache_drop_listing(v->cache, t.key);
    pthread_mutex_lock(&d->lock);
    uint32_t changes = d->edits + d->uploads;
    pthread_mutex_unlock(&d->lock);
    if (vfs_pages_make(v, d, persist_page, &t) < 0)
        return;
    pthread_mutex_lock(&d->lock);
    d->kept_changes = changes;
    pthread_mutex_unlock(&d->lock);
}

bool vfs_restore(struct zc_vfs *v, struct vfs_dir *d, bool any)
{
    struct vfs_pages r = {.v = v, .d = d};
    /* An older listing could hide this mount's files, or show those that it deleted or overwrote. */
    if (d->edits + d->uploads != d->kept_changes)
        return false;
    /* The directory's lock is held over the index's read transaction: a page cache look-up, seldom
     * more. */
    int err = zc_cache_get_listing(v->cache, vfs_listing_key(d), vfs_pages_take, &r);
    if (err == 0 && r.next == 0 && d->src->former) /* as an earlier release kept it */
        err = zc_cache_get_listing(v->cache, listing_key(d->src->former, d->path), vfs_pages_take,
                                   &r);
    int64_t age = zc_wall_ns() - r.wall_ns, mounted = zc_now_ns() - v->start_ns - PERSIST_CLOCK;
    bool good = err == 0 && r.whole && (any || (age >= 0 && age < mounted));
    vfs_pages_end(&r, good, any ? 0 : vfs_now_s(v)); /* 0: out of date from the start */
    return good;
}

int vfs_snapshot_list(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_pages r = {.v = v, .d = d};
    int err = 0;
    pthread_mutex_lock(&d->lock);
    if (d->state == VFS_UNLISTED) {
        err = zc_snapshot_read(d->src->cfg.snapshot, vfs_listing_key(d), vfs_pages_take, &r);
        if (err == 0 && !r.whole)
            err = -EBADMSG;
        vfs_pages_end(&r, err == 0, vfs_now_s(v));
    }
    pthread_mutex_unlock(&d->lock);
    if (err < 0)
        zc_warn(
            "%s/%s: this directory is incomplete in the snapshot (%s); copy it or save it again",
            d->src->cfg.be->url, d->path, strerror(-err));
    return err == 0 || err == -ENOMEM ? err : -EIO;
}
