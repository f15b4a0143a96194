/* SPDX-License-Identifier: Apache-2.0 */
/* Callbacks from the staging layer. They update a file's directory entry when the staged file is
 * promoted to the cache, quarantined or discarded. */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"
#include "fs/vfs/metadata/staged/staged_table.h"

static struct zc_vfs_source *source_of(struct zc_stage_source *src)
{
    return zc_container_of(src, struct zc_vfs_source, stage);
}

/* Returns the directory that contains the staged file, pinned, or NULL if the file has no name. */
static struct vfs_dir *pin_parent(struct zc_vfs *v, struct zc_staged *f)
{
    pthread_mutex_lock(&v->staged_lock);
    struct vfs_dir *d = zc_staged_name(f)->d;
    if (d)
        vfs_dir_pin(d);
    pthread_mutex_unlock(&v->staged_lock);
    return d;
}

/* Returns the directory that contains the staged file, pinned and locked, or NULL if the file has
 * no name. */
static struct vfs_dir *lock_parent(struct zc_vfs *v, struct zc_staged *f)
{
    const struct zc_staged_name *n = zc_staged_name(f);
    struct vfs_dir *d = pin_parent(v, f);
    if (!d)
        return NULL;
    pthread_mutex_lock(&d->lock);
    /* Only a rename moves the file to another directory. The file is paused then, so it cannot be
     * promoted or quarantined at the same time. */
    if (n->d == d)
        return d;
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    return NULL;
}

/* Turns the entry of a staged file back into an ordinary entry with these attributes. If attr is
 * NULL, the entry is dropped and the next lookup queries the store. */
static void entry_unstage(struct zc_vfs *v, struct vfs_dir *d, const struct zc_staged_name *n,
                          const struct zc_attr *attr)
{
    zc_assert_locked(&d->lock);
    struct vfs_entry *e = &d->entries[n->index];
    if (!attr || vfs_entry_set(v, d, n->index, attr) < 0) {
        vfs_dir_mark_gone(v, d, n->index);
        vfs_dir_mark_incomplete(d);
    }
    /* If another node has written the name too, only the store knows whose version is the current
     * one. */
    vfs_invalidate_if_raced(v, d, n->index, n->since_ns);
    vfs_changed(d, vfs_entry_text(d, e));
    if (d->listing)
        e->flags |= VFS_SEEN;
}

/* Records attributes that the file's upload lacked, such as a mode that was set while it was in
 * flight. A record from another mount is newer than the upload, and stays. Returns the file's path,
 * which the caller frees, or NULL if there is no new record. */
static char *entry_amend_record(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                                const char *version, char record[ZC_ATTRS_TEXT])
{
    struct zc_attrs *table = d->src->cfg.attrs;
    const char *name = vfs_entry_text(d, &d->entries[index]);
    if (!table || zc_attrs_is_foreign(table, zc_attrs_key(d->path, name)))
        return NULL;
    return vfs_attrs_record(v, d, index, version, record) ? vfs_entry_path(d, name) : NULL;
}

bool vfs_staged_promoted(struct zc_stage_source *src, struct zc_staged *f,
                         const struct zc_attr *attr)
{
    struct zc_vfs *v = source_of(src)->v;
    const struct zc_staged_name *n = zc_staged_name(f);
    struct vfs_dir *d = pin_parent(v, f);
    if (!d)
        return false;
    vfs_dir_confirm_ancestors(v, d); /* while the staged file still retains them */
    vfs_dir_unpin(v, d);
    d = lock_parent(v, f);
    if (!d)
        return false;
    vfs_staged_detach(v, f, NULL);
    struct zc_attr stored = *attr;
    if (d->src->keys_only) /* the staged file's mode may predate a chmod that needed no upload */
        stored.mode = ZC_ID_UNSET;
    if (!(d->entries[n->index].flags & VFS_GONE))
        entry_unstage(v, d, n, &stored);
    char record[ZC_ATTRS_TEXT];
    zc_autofree char *path = entry_amend_record(v, d, n->index, attr->version, record);
    pthread_mutex_unlock(&d->lock);
    if (path)
        zc_attrs_announce(d->src->cfg.attrs,
                          (struct zc_attrs_notice){.record = record, .path = path});
    vfs_dir_unpin(v, d);
    return true;
}

void vfs_staged_unnamed(struct zc_stage_source *src, struct zc_staged *f, struct zc_staged *former)
{
    struct zc_vfs *v = source_of(src)->v;
    const struct zc_staged_name *n = zc_staged_name(f);
    struct vfs_dir *d = lock_parent(v, f);
    if (!d)
        return;
    bool named = !(d->entries[n->index].flags & VFS_GONE);
    bool back = vfs_staged_detach(v, f, named ? former : NULL);
    if (back) /* the kernel's pages belong to f, so the earlier staged file needs a new inode */
        vfs_entry_replace_inode(v, d, n->index);
    else if (named)
        entry_unstage(v, d, n, NULL);
    if (named && vfs_kernel_caches(d, false))
        zc_vfs_invalidate_dentry(v, vfs_dir_node(v, d), vfs_entry_text(d, &d->entries[n->index]),
                                 false);
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    if (back)
        zc_staged_close(former);
}

void vfs_staged_appeared(struct zc_stage_source *src, const char *path)
{
    struct zc_vfs_source *s = source_of(src);
    zc_vfs_invalidate(s->v, s, path, ZC_CHANGED_NAME);
}
