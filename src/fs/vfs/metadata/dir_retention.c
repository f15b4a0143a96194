/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retention of directories that exist on this mount but have no key in the store (S3).
 *
 * The store does not report a directory whose last file is being removed, whose marker is not
 * written yet, or whose only files are staged. It does not report the ancestors of such a directory
 * either, unless they have other keys. Listings and lookups keep these entries in the directory
 * cache, although the store's response lacks them.
 */
#include "fs/vfs/metadata/listings/listing_age.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#include "base/text.h"
#include "fs/vfs/metadata/current/recent.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

#include <string.h>

bool vfs_marker_is_pending(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                           bool inclusive)
{
    size_t n = strlen(path);
    bool pending = false;
    pthread_mutex_lock(&v->ops_lock);
    zc_list_each (const struct vfs_pending_marker, one, &v->emptied, link) {
        const char *at = one->d->path;
        if (one->d->src != s || atomic_load(&one->cancelled) || vfs_dir_dead(one->d))
            continue;
        if (strncmp(at, path, n) == 0 && (at[n] == '/' || (inclusive && !at[n])))
            pending = true;
    }
    pthread_mutex_unlock(&v->ops_lock);
    return pending;
}

void vfs_marker_cancel(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path)
{
    pthread_mutex_lock(&v->ops_lock);
    zc_list_each (struct vfs_pending_marker, one, &v->emptied, link) {
        if (one->d->src == s && strcmp(one->d->path, path) == 0)
            atomic_store(&one->cancelled, true);
    }
    pthread_mutex_unlock(&v->ops_lock);
}

static void note_staged_file(void *user, struct zc_staged *f)
{
    *(bool *)user = true;
}

bool vfs_has_pending_work(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path)
{
    bool staged = false;
    /* In this order, because a removal queues the marker before it releases its name lock. */
    vfs_staged_each_below(v, s, path, note_staged_file, &staged);
    return staged || vfs_is_locked_below(v, s, path) || vfs_marker_is_pending(v, s, path, true);
}

bool vfs_entry_is_retained(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    if ((e->flags & (VFS_DIR | VFS_GONE)) != VFS_DIR || !e->child || !d->src->keys_only)
        return false;
    const char *parent = d->path;
    zc_autofree char *path =
        zc_text_format("%s%s%s", parent, *parent ? "/" : "", vfs_entry_text(d, e));
    return path && vfs_has_pending_work(v, d->src, path);
}

void vfs_dir_confirm_ancestors(struct zc_vfs *v, struct vfs_dir *d)
{
    vfs_list_require_new(d); /* for a recursive listing that has not claimed the ancestors yet */
    vfs_recent_note_key(v, d);
    pthread_rwlock_rdlock(&v->lock);
    for (; vfs_dir_is_implicit(d); d = v->dirs[d->parent]) {
        struct vfs_dir *parent = v->dirs[d->parent];
        pthread_mutex_lock(&parent->lock);
        struct vfs_entry *e = &parent->entries[d->parent_index];
        vfs_bookmark_drop(parent);
        if (parent->listing && !(e->flags & VFS_GONE))
            e->flags |= VFS_SEEN;
        if (!zc_list_empty(&parent->queries) && !(e->flags & VFS_GONE))
            vfs_changed(parent, vfs_entry_text(parent, e));
        pthread_mutex_unlock(&parent->lock);
    }
    pthread_rwlock_unlock(&v->lock);
}
