/* SPDX-License-Identifier: Apache-2.0 */
/* The start of a listing, which chooses its origin: a snapshot, the cache index, a recursive
 * listing shared with sibling directories, or a request for this directory alone. */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/listings/contradiction.h"
#include "fs/vfs/metadata/listings/listing_codec.h"

/* Accounts for a listing that was read from disk, which takes as much memory as one from the
 * store. */
static void list_read(struct zc_vfs *v, struct vfs_dir *d)
{
    vfs_dir_use(v, d);
    if (vfs_cached_entries(v) > v->keep)
        vfs_trim_wake(v);
}

static bool list_is_cached(struct zc_vfs *v, struct vfs_dir *d, const struct vfs_wait *w)
{
    zc_assert_locked(&d->lock);
    if (w->since_ns)
        return vfs_dir_is_complete(d) && d->listed_ns >= w->since_ns;
    if (w->name)
        return vfs_dir_can_answer(v, d, w->name);
    return vfs_dir_fresh(v, d) && !vfs_listing_is_outdated(v, d, w->contradiction);
}

/* Returns the number of entries after which a listing without waiters stops. */
static uint32_t list_background_limit(const struct vfs_dir *d)
{
    return ZC_MAX(VFS_BIG_DIR, 2 * d->live);
}

void vfs_list(struct zc_vfs *v, struct vfs_dir *d, struct vfs_wait *w)
{
    if (d->src && d->src->cfg.snapshot) {
        int r = vfs_snapshot_list(v, d);
        list_read(v, d);
        if (w)
            w->done(w, r);
        return;
    }
    pthread_mutex_lock(&d->lock);
    bool away = d->src && vfs_is_unreachable(v, d->src);
    bool restored = !vfs_dir_is_complete(d) && !d->listing && vfs_keeps_listing(d) &&
                    (away || (d->src->cfg.frozen && !d->tried_index)) && vfs_restore(v, d, away);
    d->tried_index = true;
    pthread_mutex_unlock(&d->lock);
    if (restored)
        list_read(v, d);

    pthread_mutex_lock(&d->lock);
    if (w && !d->listing && list_is_cached(v, d, w)) {
        pthread_mutex_unlock(&d->lock);
        w->done(w, 0);
        return;
    }
    if (w && d->listing && d->list_asked_ns < w->since_ns) {
        w->relist = vfs_list;
        zc_list_push_back(&d->next_waiters, &w->link);
        d->awaited = true;
        pthread_mutex_unlock(&d->lock);
        return;
    }
    /* A reader must not follow a listing that may lack a change from before its opendir. */
    if (w && d->listing && (d->torn || d->contradiction.before_listing < w->contradiction))
        w->first = false;
    if (w)
        zc_list_push_back(&d->waiters, &w->link);
    bool start = !d->listing;
    uint32_t most = w ? VFS_BIG_DIR : list_background_limit(d);
    if (w && w->brief)
        most = VFS_LOOKUP_LISTS_DIR;
    bool alone = w && w->since_ns; /* no later call could use the listings of its siblings */
    d->wanted = (w && !w->name && !w->first) || (d->listing && d->wanted);
    d->awaited = (w && !w->background) || (d->listing && d->awaited);
    if (start) {
        vfs_bookmark_drop(d);
        d->torn = false;
        d->list_asked_ns = zc_now_ns();
        d->list_log_position = vfs_changes_now(d);
        d->contradiction.before_listing = atomic_load(&v->contradictions);
    }
    d->listing = true;
    pthread_mutex_unlock(&d->lock);
    if (start && (alone || !vfs_tree_list(v, d, w && w->tree)))
        vfs_list_single(v, d, most);
}

void vfs_list_more(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_list_position at;
    pthread_mutex_lock(&d->lock);
    uint32_t most = list_background_limit(d);
    bool continues = vfs_bookmark_take(v, d, &at);
    if (continues) {
        d->listing = true;
        d->wanted = false;
        d->awaited = false;
        d->list_log_position = vfs_changes_now(d);
    }
    pthread_mutex_unlock(&d->lock);
    if (continues)
        vfs_list_continue(v, d, most, at, vfs_list);
    else
        vfs_list(v, d, NULL);
}
