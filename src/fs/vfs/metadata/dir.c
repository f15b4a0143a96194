/* SPDX-License-Identifier: Apache-2.0 */
/* Which directories are in memory, and how nodes lead to them. */
#include "fs/vfs/metadata/entries/inode_map.h"

#include "base/buf.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/bookmark.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ the table of directories */

static uint64_t dir_hash(const struct zc_vfs_source *src, const char *path)
{
    return zc_hash64(src ? src->at_hash : 0, path, strlen(path));
}

struct vfs_dir *vfs_dir_new(struct zc_vfs *v, uint32_t id, char *path, struct zc_vfs_source *src)
{
    struct vfs_dir *d = path ? calloc(1, sizeof(*d)) : NULL;
    if (!d) {
        free(path);
        return NULL;
    }
    d->id = id;
    d->path = path;
    d->src = src;
    d->path_hash = dir_hash(src, path);
    if (!src)
        d->state = VFS_LISTED; /* what is synthetic is all there is */
    pthread_mutex_init(&d->lock, NULL);
    zc_list_init(&d->waiters);
    zc_list_init(&d->next_waiters);
    zc_list_init(&d->queries);
    zc_list_init(&d->scan.readers);
    zc_list_init(&d->renamed_out);
    v->dirs[id] = d;
    atomic_fetch_add(&v->dirs_live, 1);
    return d;
}

void vfs_dir_forget_paths(struct vfs_dir *d)
{
    while (d->old_path_count)
        free(d->old_paths[--d->old_path_count]);
}

static void dir_free(struct zc_vfs *v, struct vfs_dir *d)
{
    atomic_fetch_sub(&v->entries, d->n);
    atomic_fetch_sub(&v->dirs_live, 1);
    vfs_bookmark_drop(d);
    vfs_table_free(d);
    free(d->groups);
    free(d->feedback.order);
    free(d->sweep);
    free(d->scan.marks);
    vfs_dir_forget_paths(d);
    free(d->old_paths);
    free(d->path);
    pthread_mutex_destroy(&d->lock);
    free(d);
}

int vfs_dirs_grow(struct zc_vfs *v, uint32_t cap)
{
    if (!zc_resize(v->dirs, cap) || !zc_resize(v->free_ids, cap))
        return -ENOMEM;
    while (v->dirs_cap < cap)
        v->dirs[v->dirs_cap++] = NULL;
    return 0;
}

/* A directory comes into memory, as entry `index` of its parent. Takes over the path. NULL without
   memory. Under v->lock, for writing, and the parent's. */
static struct vfs_dir *dir_add(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index, char *path,
                               struct zc_vfs_source *src)
{
    uint32_t id = v->free_n ? v->free_ids[v->free_n - 1] : v->dirs_n;
    if (id == VFS_DIRS_MAX || (id == v->dirs_cap && vfs_dirs_grow(v, 2 * id) < 0)) {
        free(path);
        return NULL;
    }
    struct vfs_dir *d = vfs_dir_new(v, id, path, src);
    if (!d)
        return NULL;
    if (v->free_n)
        v->free_n--;
    else
        v->dirs_n++;
    d->serial = ++v->serials;
    d->used = atomic_load(&v->round);
    d->parent = parent->id;
    d->parent_index = index;
    parent->entries[index].child = id;
    atomic_fetch_add(&parent->children, 1);
    atomic_fetch_add(&v->epoch, 1);
    return d;
}

int vfs_dirs_init(struct zc_vfs *v)
{
    if (vfs_dirs_grow(v, 64) < 0 || !(v->root = vfs_dir_new(v, VFS_ROOT_DIR, strdup(""), NULL)))
        return -ENOMEM;
    v->dirs_n = VFS_ROOT_DIR + 1; /* number 0 is nobody's */
    v->epoch = ++v->serials;
    v->root->serial = v->epoch;
    return 0;
}

void vfs_dirs_free(struct zc_vfs *v)
{
    for (uint32_t i = 0; i < v->dirs_n; i++) {
        if (v->dirs[i])
            dir_free(v, v->dirs[i]);
    }
    free(zc_steal_ptr(&v->dirs));
    free(zc_steal_ptr(&v->free_ids));
    v->root = NULL;
    v->dirs_n = v->dirs_cap = v->free_n = 0;
}

struct vfs_dir *vfs_dir_parent(struct zc_vfs *v, struct vfs_dir *d)
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *parent = v->dirs[d->parent];
    pthread_rwlock_unlock(&v->lock);
    return parent;
}

struct vfs_dir *vfs_dir_pin_parent(struct zc_vfs *v, struct vfs_dir *d, uint32_t *index)
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *parent = v->dirs[d->parent];
    if (parent && parent->src)
        vfs_dir_pin(parent);
    else
        parent = NULL;
    *index = d->parent_index;
    pthread_rwlock_unlock(&v->lock);
    return parent;
}

char *vfs_mount_path(const struct vfs_dir *d, const char *name)
{
    const char *part[3] = {d->src ? d->src->at : "", d->path, name ? name : ""};
    char *path = malloc(strlen(part[0]) + strlen(part[1]) + strlen(part[2]) + 3), *p = path;
    for (size_t i = 0; path && i < ZC_ARRAY_SIZE(part); i++) {
        if (*part[i] && p != path)
            *p++ = '/';
        p = stpcpy(p, part[i]);
    }
    return path;
}

/* ------------------------------------------------------------------ synthetic ones */

struct vfs_dir *vfs_dir_make(struct zc_vfs *v, struct vfs_dir *parent, const char *name,
                             const struct zc_attr *attr, struct zc_vfs_source *src)
{
    struct vfs_dir *d = NULL;
    pthread_rwlock_wrlock(&v->lock);
    pthread_mutex_lock(&parent->lock);
    uint32_t index = vfs_dir_find(parent, name);
    if (index != UINT32_MAX) {
        d = v->dirs[parent->entries[index].child];
    } else if (vfs_dir_merge(v, parent, name, attr, &index) == 0) {
        d = dir_add(v, parent, index, src ? strdup("") : vfs_entry_path(parent, name), src);
        if (d)
            vfs_dir_pin(d);
        else
            vfs_dir_mark_gone(v, parent, index);
    }
    pthread_mutex_unlock(&parent->lock);
    pthread_rwlock_unlock(&v->lock);
    return d;
}

bool vfs_dir_unmake(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_dir *parent = vfs_dir_parent(v, d);
    pthread_mutex_lock(&parent->lock);
    vfs_dir_mark_gone(v, parent, d->parent_index);
    bool empty = parent->live == 0;
    pthread_mutex_unlock(&parent->lock);
    vfs_dir_unpin(v, d);
    return empty;
}

/* ------------------------------------------------------------------ nodes to directories */

struct vfs_dir *vfs_dir_by_id(struct zc_vfs *v, uint32_t id)
{
    struct vfs_dir *d = NULL;
    pthread_rwlock_rdlock(&v->lock);
    if (id < v->dirs_n && v->dirs[id]) {
        d = v->dirs[id];
        vfs_dir_pin(d);
    }
    pthread_rwlock_unlock(&v->lock);
    return d;
}

struct vfs_dir *vfs_dir_containing(struct zc_vfs *v, uint64_t node, uint32_t *index)
{
    uint64_t place = vfs_position_of(v, node), now;
    struct vfs_dir *d = vfs_dir_by_id(v, (uint32_t)(place >> 32));
    while ((now = vfs_position_of(v, node)) != place) { /* it was renamed at this moment */
        if (d)
            vfs_dir_unpin(v, d);
        place = now;
        d = vfs_dir_by_id(v, (uint32_t)(place >> 32));
    }
    *index = (uint32_t)place;
    return d;
}

struct vfs_entry *vfs_entry_enter(struct zc_vfs *v, uint64_t node, struct vfs_dir **d)
{
    uint32_t index;
    if (!(*d = vfs_dir_containing(v, node, &index)))
        return NULL;
    pthread_mutex_lock(&(*d)->lock);
    if (index < (*d)->n)
        return &(*d)->entries[index];
    vfs_dir_leave(v, *d);
    return NULL;
}

void vfs_dir_leave(struct zc_vfs *v, struct vfs_dir *d)
{
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
}

uint64_t vfs_dir_node(struct zc_vfs *v, const struct vfs_dir *d)
{
    return d->id == VFS_ROOT_DIR ? ZC_NODE_ROOT
                                 : vfs_number_of(v, vfs_node(d->parent, d->parent_index), NULL);
}

struct vfs_dir *vfs_dir_load(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index)
{
    struct vfs_dir *d = NULL;
    pthread_mutex_lock(&parent->lock);
    const struct vfs_entry *e = index < parent->n ? &parent->entries[index] : NULL;
    if (e && e->flags & VFS_DIR && parent->src)
        d = dir_add(v, parent, index, vfs_entry_path(parent, vfs_entry_text(parent, e)),
                    parent->src);
    /* One that was renamed has taken the numbers of its files along. */
    if (d &&
        (e->owner & VFS_EXPLICIT_INO || parent->path_hash != dir_hash(parent->src, parent->path)))
        d->path_hash = vfs_entry_ino(parent, e);
    /* The kernel may still know it, and its path is another one's. */
    if (d)
        atomic_store(&d->unlinked, atomic_load(&parent->unlinked) || vfs_entry_is_unlinked(e));
    pthread_mutex_unlock(&parent->lock);
    return d;
}

/* The directory that a node is, pinned. Directories move only under v->lock, for writing. */
static struct vfs_dir *dir_find(struct zc_vfs *v, uint64_t node, bool loads)
{
    (loads ? pthread_rwlock_wrlock : pthread_rwlock_rdlock)(&v->lock);
    uint64_t place = vfs_position_of(v, node);
    struct vfs_dir *parent = place >> 32 < v->dirs_n ? v->dirs[place >> 32] : NULL;
    struct vfs_dir *d = parent ? vfs_dir_at(v, parent, (uint32_t)place) : NULL;
    if (parent && !d && loads)
        d = vfs_dir_load(v, parent, (uint32_t)place);
    if (d)
        vfs_dir_pin(d);
    pthread_rwlock_unlock(&v->lock);
    return d;
}

struct vfs_dir *vfs_dir_of_node(struct zc_vfs *v, uint64_t node)
{
    if (node == ZC_NODE_ROOT)
        return vfs_dir_by_id(v, VFS_ROOT_DIR);
    struct vfs_dir *d = dir_find(v, node, false);
    return d ? d : dir_find(v, node, true);
}

/* The first directory in memory at entry `index` of d or behind it. Under v->lock. */
static struct vfs_dir *dir_from(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    uint32_t child = 0;
    if (atomic_load(&d->children) == 0)
        return NULL;
    pthread_mutex_lock(&d->lock);
    for (; !child && index < d->n; index++) {
        if (d->entries[index].flags & VFS_DIR)
            child = (uint32_t)d->entries[index].child;
    }
    pthread_mutex_unlock(&d->lock);
    return child ? v->dirs[child] : NULL;
}

struct vfs_dir *vfs_dir_next(struct zc_vfs *v, const struct vfs_dir *top, struct vfs_dir *d)
{
    struct vfs_dir *next = dir_from(v, d, 0);
    while (!next && d != top && d->parent) {
        uint32_t behind = d->parent_index + 1;
        d = v->dirs[d->parent];
        next = dir_from(v, d, behind);
    }
    return next;
}

struct vfs_dir *vfs_dir_at(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    pthread_mutex_lock(&d->lock);
    bool is_dir = index < d->n && d->entries[index].flags & VFS_DIR;
    uint32_t child = is_dir ? (uint32_t)d->entries[index].child : 0;
    pthread_mutex_unlock(&d->lock);
    return child ? v->dirs[child] : NULL;
}

int vfs_not_dir(struct zc_vfs *v, uint64_t node)
{
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return -ESTALE;
    int r = e->flags & VFS_DIR ? -ESTALE : -ENOTDIR; /* the root of a source that was removed */
    vfs_dir_leave(v, d);
    return r;
}

/* ------------------------------------------------------------------ the end of a directory */

/* Returns true if the directory still exists, and its table has modes or times that a listing would
   not restore. Under v->lock. */
static bool dir_has_local_attrs(struct zc_vfs *v, struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    bool has = d->local_attrs_ns && !vfs_dir_dead(d);
    pthread_mutex_unlock(&d->lock);
    for (; has && d->parent; d = v->dirs[d->parent]) {
        struct vfs_dir *parent = v->dirs[d->parent];
        pthread_mutex_lock(&parent->lock);
        has = !(parent->entries[d->parent_index].flags & VFS_GONE);
        pthread_mutex_unlock(&parent->lock);
    }
    return has;
}

static bool dir_unneeded(struct vfs_dir *d)
{
    return d->id != VFS_ROOT_DIR && atomic_load(&d->pins) == 0 && atomic_load(&d->krefs) == 0 &&
           atomic_load(&d->children) == 0 && atomic_load(&d->renamed_in) == 0;
}

bool vfs_dir_drop(struct zc_vfs *v, uint32_t id)
{
    pthread_rwlock_wrlock(&v->lock);
    struct vfs_dir *d = v->dirs[id];
    bool drop = d && dir_unneeded(d) && !dir_has_local_attrs(v, d);
    if (drop) {
        struct vfs_dir *parent = v->dirs[d->parent];
        pthread_mutex_lock(&parent->lock);
        parent->entries[d->parent_index].child = 0;
        pthread_mutex_unlock(&parent->lock);
        atomic_fetch_sub(&parent->children, 1);
        v->dirs[id] = NULL;
        v->free_ids[v->free_n++] = id;
    }
    pthread_rwlock_unlock(&v->lock);
    if (drop)
        dir_free(v, d);
    return drop;
}

/* Those of a removed source go at once, from the last one that somebody needed upwards. */
void vfs_dir_unpin(struct zc_vfs *v, struct vfs_dir *d)
{
    bool removed = vfs_dir_dead(d) && atomic_load(&d->krefs) == 0;
    uint32_t id = d->id, parent = d->parent;
    atomic_fetch_sub(&d->pins, 1);
    while (removed && vfs_dir_drop(v, id)) {
        id = parent;
        pthread_rwlock_rdlock(&v->lock);
        d = v->dirs[id];
        removed = d && vfs_dir_dead(d);
        parent = removed ? d->parent : 0;
        pthread_rwlock_unlock(&v->lock);
    }
}

void vfs_dirs_drop_source(struct zc_vfs *v, const struct zc_vfs_source *s)
{
    pthread_rwlock_rdlock(&v->lock);
    uint32_t id = v->dirs_n;
    pthread_rwlock_unlock(&v->lock);
    while (--id > VFS_ROOT_DIR) { /* most have higher numbers than those above them */
        pthread_rwlock_rdlock(&v->lock);
        bool its = v->dirs[id] && v->dirs[id]->src == s;
        pthread_rwlock_unlock(&v->lock);
        if (its)
            vfs_dir_drop(v, id);
    }
}
