/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renames in the directory cache, after the store has renamed a file or directory. The inode stays
 * the same, because the kernel only moves the name and keeps the inode's pages, locks and size.
 */
#include "fs/vfs/metadata/staged/staged_table.h"

#include "base/buf.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/listings/change_log.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

int vfs_dir_put(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                struct zc_staged *f, uint64_t ino, uint32_t *index)
{
    uint32_t there = vfs_dir_find(d, name);
    if (there != UINT32_MAX)
        vfs_dir_mark_unlinked(v, d, there);
    int r = vfs_dir_merge(v, d, name, a, index);
    vfs_changed(d, name);
    if (r < 0)
        return r;
    if (!d->listing)
        d->entries[*index].flags &= (uint8_t)~VFS_SEEN;
    if (d->src->keys_only && a->mode != ZC_ID_UNSET && !a->archived)
        vfs_entry_set_local(v, d, *index, &(struct zc_set){.mode_set = true, .mode = a->mode});
    if (ino)
        vfs_entry_set_ino(d, *index, ino);
    else /* the previous file of this name may live on under another name, with its st_ino */
        vfs_entry_new_ino(d, *index);
    if (f)
        vfs_staged_attach(v, f, d, *index);
    return 0;
}

void vfs_entry_replace_inode(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    char name[ZC_NAME_BYTES], version[ZC_VERSION_MAX + 1];
    const struct zc_attr a = vfs_entry_attr(v, d, &d->entries[index], version);
    strcpy(name, vfs_entry_text(d, &d->entries[index]));
    const struct zc_set local = vfs_entry_local(v, d, index);
    if (vfs_dir_put(v, d, name, &a, vfs_staged_at(v, d, index), 0, &index) < 0)
        return;
    if (d->src->keys_only)
        vfs_entry_set_local(v, d, index, &local);
    uint64_t node = vfs_node(d->id, index);
    struct vfs_awaited *at = &v->awaited[node % VFS_AWAITED];
    atomic_store(&at->until_ns, zc_now_ns() + VFS_AWAITED_NS);
    atomic_store(&at->node, node);
}

/* Locks two directories, the lower number first. No other code holds two directory locks. */
static void rename_lock(struct vfs_dir *a, struct vfs_dir *b)
{
    pthread_mutex_lock(&(a->id < b->id ? a : b)->lock);
    if (a != b)
        pthread_mutex_lock(&(a->id < b->id ? b : a)->lock);
}

static void rename_unlock(struct vfs_dir *a, struct vfs_dir *b)
{
    pthread_mutex_unlock(&a->lock);
    if (a != b)
        pthread_mutex_unlock(&b->lock);
}

/* Returns the index of the entry that has the source name now. A writer may have given the name a
 * new inode (zc_vfs_replace_inode) while the request was in flight. */
static uint32_t rename_from(struct vfs_dir *d, uint32_t from, struct zc_staged *f)
{
    if (f) /* a staged file changes its entry only under d->lock */
        return zc_staged_name(f)->index;
    uint32_t now = vfs_entry_is_unlinked(&d->entries[from])
                       ? vfs_dir_find(d, vfs_entry_text(d, &d->entries[from]))
                       : UINT32_MAX;
    return now == UINT32_MAX ? from : now;
}

int vfs_entry_rename(struct zc_vfs *v, struct vfs_dir *d, uint32_t from, struct vfs_dir *to,
                     const char *name, const struct zc_attr *a, struct zc_staged *f,
                     uint32_t *index)
{
    rename_lock(d, to);
    from = rename_from(d, from, f);
    int r = vfs_dir_put(v, to, name, a, f, vfs_entry_ino(d, &d->entries[from]), index);
    if (r == 0) {
        const struct zc_set local = vfs_entry_local(v, d, from);
        const struct zc_set creator = {.uid_set = true,
                                       .uid = vfs_entry_owner(v, &d->entries[from]).uid};
        if (to->src->keys_only) {
            vfs_entry_set_local(v, to, *index, &local);
            vfs_entry_set_owner(v, to, *index, &creator);
        }
        if (a->kind == ZC_KIND_DIR)
            to->entries[*index].watch = d->entries[from].watch;
        vfs_moved_to(v, d, from, to, *index);
        to->entries[*index].flags |= d->entries[from].flags & VFS_KERNEL_REF;
        to->entries[*index].owner |= d->entries[from].owner & VFS_LOCAL_MTIME;
        vfs_dir_mark_gone(v, d, from);
    }
    vfs_changed(d, vfs_entry_text(d, &d->entries[from]));
    rename_unlock(d, to);
    return r;
}

void vfs_dir_unlinked(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index)
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *top = vfs_dir_at(v, parent, index);
    for (struct vfs_dir *d = top; d; d = vfs_dir_next(v, top, d))
        atomic_store(&d->unlinked, true);
    pthread_rwlock_unlock(&v->lock);
}

/* Replaces the first n bytes of the directory's path by `to`. If memory is short, the directory is
 * marked as removed, which forces a new lookup. Under v->lock, held for writing. */
static void dir_repath(struct vfs_dir *d, size_t n, const char *to)
{
    char *was = d->path, *now = malloc(strlen(to) + strlen(was + n) + 1);
    if (!now || !zc_resize(d->old_paths, d->old_path_count + 1)) {
        free(now);
        atomic_store(&d->unlinked, true);
        return;
    }
    strcpy(stpcpy(now, to), was + n);
    d->old_paths[d->old_path_count++] = was;
    d->path = now;
    if (atomic_load(&d->pins) == 0)
        vfs_dir_forget_paths(d);
}

int vfs_dir_rename(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct vfs_dir *to,
                   const char *to_name, const struct zc_attr *a)
{
    uint32_t there;
    pthread_mutex_lock(&to->lock);
    there = vfs_dir_find(to, to_name);
    pthread_mutex_unlock(&to->lock);
    if (there != UINT32_MAX) /* the rename replaces an empty directory */
        vfs_dir_unlinked(v, to, there);
    pthread_rwlock_wrlock(&v->lock);
    struct vfs_dir *moved = vfs_dir_at(v, d, index);
    pthread_mutex_lock(&d->lock);
    size_t n = strlen(d->path) + (*d->path != '\0') + d->entries[index].name_len;
    pthread_mutex_unlock(&d->lock);
    zc_autofree char *to_path = vfs_entry_path(to, to_name);
    int r = to_path ? vfs_entry_rename(v, d, index, to, to_name, a, NULL, &there) : -ENOMEM;
    if (r == 0 && moved) {
        pthread_mutex_lock(&d->lock);
        d->entries[index].child = 0;
        pthread_mutex_unlock(&d->lock);
        pthread_mutex_lock(&to->lock);
        to->entries[there].child = moved->id;
        pthread_mutex_unlock(&to->lock);
        moved->parent = to->id;
        moved->parent_index = there;
        atomic_fetch_sub(&d->children, 1);
        atomic_fetch_add(&to->children, 1);
        for (struct vfs_dir *one = moved; one; one = vfs_dir_next(v, moved, one)) {
            /* the path of a removed directory no longer refers to it */
            if (!atomic_load(&one->unlinked))
                dir_repath(one, n, to_path);
        }
    }
    pthread_rwlock_unlock(&v->lock);
    return r;
}

/* ------------------------------------------------------------------ cached objects */

/* Moves the cached object of the file at entry `index` of d to its new path. The old path is
 * `from`, followed by the new path without its first `skip` bytes. */
static void recache_file(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, const char *from,
                         size_t skip)
{
    char version[ZC_VERSION_MAX + 1];
    zc_autofree char *path = NULL, *was = NULL;
    pthread_mutex_lock(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    uint64_t size = e->size;
    bool invalidated = e->checked_s == 0;
    if (!(e->flags & (VFS_DIR | VFS_GONE)) && !vfs_entry_is_staged(e)) {
        path = vfs_entry_path(d, vfs_entry_text(d, e));
        vfs_entry_version(d, e, version);
    }
    pthread_mutex_unlock(&d->lock);
    if (!path || asprintf(&was, "%s%s", from, path + skip) < 0)
        return;
    /* Another node may have renamed the file earlier, and then nobody asks for the new path. */
    if (invalidated && zc_fetch_may_have_moved(d->src->fetch, was, 0))
        return;
    const struct zc_fetch_file old = {was, version, size}, now = {path, version, size};
    zc_fetch_renamed(v->fetch, d->src->fetch, &old, &now);
}

void vfs_file_copied(struct zc_vfs *v, struct zc_vfs_source *s, const struct zc_fetch_file *from,
                     const struct zc_fetch_file *to)
{
    char name[ZC_NAME_BYTES], version[ZC_VERSION_MAX + 1];
    zc_fetch_renamed(v->fetch, s->fetch, from, to);
    struct vfs_dir *d = vfs_path_pin(v, s, to->path, name);
    if (!d)
        return;
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    if (i != UINT32_MAX && !(d->entries[i].flags & VFS_DIR) &&
        !vfs_entry_is_staged(&d->entries[i])) {
        struct zc_attr a = vfs_entry_attr(v, d, &d->entries[i], version);
        a.version = to->version;
        if (strcmp(version, from->version) == 0)
            vfs_entry_set(v, d, i, &a);
    }
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
}

void vfs_dirs_recache(struct zc_vfs *v, struct zc_vfs_source *s, const char *from, const char *to)
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *top = vfs_path_dir(v, s, to), *next;
    if (top)
        vfs_dir_pin(top);
    pthread_rwlock_unlock(&v->lock);
    for (struct vfs_dir *d = top; d; d = next) {
        pthread_mutex_lock(&d->lock);
        uint32_t files = d->n;
        pthread_mutex_unlock(&d->lock);
        for (uint32_t i = 0; i < files; i++)
            recache_file(v, d, i, from, strlen(to));
        pthread_rwlock_rdlock(&v->lock);
        next = vfs_dir_next(v, top, d);
        if (next)
            vfs_dir_pin(next);
        pthread_rwlock_unlock(&v->lock);
        if (d != top)
            vfs_dir_unpin(v, d);
    }
    if (top)
        vfs_dir_unpin(v, top);
}
