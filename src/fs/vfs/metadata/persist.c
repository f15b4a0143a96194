/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listings in the index. Nobody keeps them up to date. So they serve where nothing changes, which is in a
 * frozen source, whose names must stay as this mount has seen them; and with --keep-cache while the store does
 * not answer.
 *
 * A source that was given a snapshot has its names from that file, and its store is asked for none.
 */
#include "base/log.h"
#include "fs/vfs/metadata/listings/change_stamps.h"
#include "fs/vfs/metadata/listings/listing_codec.h"

#include <errno.h>
#include <string.h>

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
    atomic_store(&d->persisted_entries, d->n);
    pthread_mutex_unlock(&d->lock);
    vfs_pages_make(v, d, persist_page, &t);
}

/* Returns true if d may use a listing that was persisted at wall_ns. */
static bool persist_is_usable(const struct vfs_dir *d, int64_t wall_ns, bool in_outage)
{
    if (wall_ns > zc_wall_ns()) /* the clock was set back, so its order with changes is unknown */
        return false;
    /* A source that is added again, as for a new pod, is a new mount. */
    if (d->src->cfg.frozen && wall_ns >= d->src->since_ns)
        return true;
    /* A source that a new daemon has restored after a crash is the same mount. */
    bool inherits = vfs_inherits_listings(d->src->v) || d->src->cfg.recovers_in_background;
    return in_outage && inherits && wall_ns > vfs_last_stamp_ns(d);
}

/* Reads only the time, because loading an unusable listing would replace newer entries. */
static int persist_peek(void *user, uint32_t page, const void *p, size_t n)
{
    return vfs_page_time(p, n, user) < 0 ? -EBADMSG : 1;
}

bool vfs_restore(struct zc_vfs *v, struct vfs_dir *d, bool any)
{
    struct vfs_pages r = {.v = v, .d = d};
    struct zc_digest key = vfs_listing_key(d);
    int64_t wall_ns = 0;
    /* The directory's lock is held over the index's read transaction: a page cache look-up, seldom
     * more. */
    int found = zc_cache_get_listing(v->cache, key, persist_peek, &wall_ns);
    if (found == 0 && d->src->former) { /* as an earlier release kept it */
        key = listing_key(d->src->former, d->path);
        found = zc_cache_get_listing(v->cache, key, persist_peek, &wall_ns);
    }
    if (found <= 0 || !persist_is_usable(d, wall_ns, any))
        return false;
    int err = zc_cache_get_listing(v->cache, key, vfs_pages_take, &r);
    bool good = err == 0 && r.whole && r.wall_ns >= wall_ns;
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
