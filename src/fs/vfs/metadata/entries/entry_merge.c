/* SPDX-License-Identifier: Apache-2.0 */
/* Merging of the store's responses into an entry table, and removal of the entries that they lack. */
#include "fs/vfs/metadata/entries/entry_table.h"

#include "backend/shared_mtimes.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/listings/listing_age.h"
#include "fs/vfs/metadata/times/dir_mtime.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"
#include "fs/vfs/metadata/staged/staged_table.h"

/* Counts a difference between the store and a cached listing in the statistics. */
static void merge_count_change(struct zc_vfs *v, const struct vfs_dir *d)
{
    if (d->state != VFS_LISTED)
        return;
    zc_stat_count(&v->stats.changes, 1);
    atomic_store(&v->changed_ns, zc_now_ns());
}

/* Replaces the store's mtime with the one that the file's writer shows, if the cluster knows it. */
static bool attr_use_shared_mtime(const struct vfs_dir *d, const char *name, struct zc_attr *a)
{
    if (a->kind != ZC_KIND_FILE || !d->src || zc_shared_mtimes_is_empty(d->src->cfg.mtimes))
        return false;
    uint64_t key = zc_shared_mtimes_key(d->src->identity, d->path, name);
    return zc_shared_mtimes_find(d->src->cfg.mtimes, key, a, &a->mtime_ns);
}

int vfs_dir_merge(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                  uint32_t *index)
{
    bool is_dir = a->kind == ZC_KIND_DIR;
    struct zc_attr shown = *a;
    bool shared = attr_use_shared_mtime(d, name, &shown);
    uint32_t i = vfs_dir_find(d, name);
    if (i != UINT32_MAX) {
        struct vfs_entry *e = &d->entries[i];
        bool was_dir = e->flags & VFS_DIR;
        /* The listing has both a directory and a file of this name: the directory hides the
         * file. */
        if (was_dir && !is_dir && (e->flags & VFS_SEEN)) {
            zc_stat_count(&v->stats.hidden, 1);
            *index = i;
            return 0;
        }
        if (was_dir == is_dir &&
            (is_dir || (e->size == a->size && vfs_entry_has_version(d, e, a->version)))) {
            /* Owner and mode can change without a new version, and a directory has no version at
             * all. */
            e->owner = vfs_owner_intern(v, d, a, e->owner);
            if ((shared && !(e->owner & VFS_LOCAL_MTIME)) ||
                vfs_entry_time_differs(d, e, shown.mtime_ns))
                vfs_entry_set_mtime(d, i, shown.mtime_ns);
            if (is_dir)
                vfs_entry_apply_shared_mtime(d, i);
            vfs_attrs_apply(v, d, i, a);
            e->checked_s = vfs_now_s(v);
            e->flags |= VFS_SEEN;
            *index = i;
            return 0;
        }
        if (!was_dir && is_dir && (e->flags & VFS_SEEN)) {
            zc_stat_count(&v->stats.hidden, 1);
            vfs_order_remove(d, i);
        }
        vfs_dir_mark_gone(v, d, i);
    }
    merge_count_change(v, d);
    int r = vfs_table_add(v, d, name, &shown);
    if (r < 0)
        return r;
    *index = d->n - 1;
    vfs_attrs_apply(v, d, *index, a);
    return 0;
}

/* Returns true if the current listing must neither replace nor remove the entry. In a frozen
 * source, the listing after a continued one only adds names, because applications have used the
 * others. */
static bool entry_outranks_listing(const struct zc_vfs *v, const struct vfs_dir *d,
                                   const struct vfs_entry *e)
{
    if (d->only_continued && d->src->cfg.frozen && e->checked_s && !(e->flags & VFS_GONE))
        return true;
    return vfs_list_predates(v, d, e);
}

int vfs_dir_merge_response(struct zc_vfs *v, struct vfs_dir *d, uint32_t asked, const char *name,
                           const struct zc_attr *a, uint32_t *index)
{
    if (vfs_attrs_reserve(d->src, d->path, name))
        return 1;
    uint32_t i = vfs_dir_find(d, name);
    /* A directory hides a file of the same name, however recent the file is. */
    bool newer = i != UINT32_MAX && entry_outranks_listing(v, d, &d->entries[i]) &&
                 (a->kind == ZC_KIND_FILE || d->entries[i].flags & VFS_DIR);
    if (!newer && !vfs_changed_since(d, name, asked) && !vfs_queried_since(d, name, asked) &&
        (i == UINT32_MAX || !vfs_entry_is_staged(&d->entries[i]))) {
        int r = vfs_dir_merge(v, d, name, a, index);
        if (r == 0 && vfs_changed_remotely_since(d, name, asked))
            d->entries[*index].checked_s = 0;
        else if (r == 0 && d->list_age_ns)
            d->entries[*index].checked_s = vfs_list_time_s(v, d);
        return r;
    }
    if (i == UINT32_MAX)
        return 1;
    d->entries[i].flags |= VFS_SEEN;
    *index = i;
    return 0;
}

void vfs_dir_mark_gone(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    struct vfs_entry *e = &d->entries[index];
    if (!(e->flags & VFS_GONE)) {
        vfs_entry_retire(v, d, e);
        if (e->flags & VFS_DIR)
            e->checked_s = VFS_VANISHED_S;
    }
    vfs_dir_forget(v, d, index);
}

void vfs_dir_retire(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    for (uint32_t i = 0; i < d->n; i++) {
        if (!(d->entries[i].flags & VFS_GONE))
            vfs_entry_retire(v, d, &d->entries[i]);
    }
}

void vfs_dir_mark_unlinked(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    struct vfs_entry *e = &d->entries[index];
    bool keeps = e->flags & VFS_DIR || !(e->flags & VFS_GONE || vfs_entry_is_staged(e));
    vfs_dir_mark_gone(v, d, index);
    if (keeps)
        e->checked_s = VFS_UNLINKED_S;
}

void vfs_dir_clear_seen(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    for (uint32_t i = 0; i < d->n; i++)
        d->entries[i].flags &= (uint8_t)~(VFS_SEEN | VFS_ORDERED);
}

bool vfs_dir_sweep(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    bool ordered = true;
    for (uint32_t i = 0; i < d->n; i++) {
        struct vfs_entry *e = &d->entries[i];
        bool missing = !(e->flags & VFS_SEEN) && !vfs_entry_is_staged(e) &&
                       !entry_outranks_listing(v, d, e) &&
                       !vfs_changed_since(d, vfs_entry_text(d, e), d->list_log_position);
        if (missing && vfs_entry_is_retained(v, d, i)) {
            e->checked_s = 0; /* the next lookup asks the store again */
            ordered = false;
        } else if (missing) {
            if (!(e->flags & VFS_GONE))
                merge_count_change(v, d);
            vfs_dir_mark_gone(v, d, i);
        } else if (!(e->flags & (VFS_GONE | VFS_ORDERED))) {
            ordered = false;
        }
        if (!d->torn)
            e->flags &= (uint8_t)~VFS_STALE;
        e->flags &= (uint8_t)~(VFS_SEEN | VFS_ORDERED);
    }
    return ordered;
}
