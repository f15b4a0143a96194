/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of a kernel view. Every open that the daemon handles leaves a note, as does
 * `zcache warm`. A worker links the noted files in batches. A lost note costs one more open through
 * the daemon.
 */
#include "base/buf.h"
#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/symlinks/link_check.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#define NOTES_MAX ((size_t)4 << 20)
/* Files may be cached without a note, by an earlier mount or for another node. Once this fraction
 * of a directory turns out to be such files, all its entries are examined. */
#define SWEEP_SHARE 256

void vfs_view_note(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index, unsigned causes)
{
    struct view_notes *notes = &v->views.notes;
    if (!vfs_view_of(v, d))
        return;
    pthread_mutex_lock(&v->views.lock);
    if (notes->n < NOTES_MAX && zc_grow(notes->at, notes->cap, notes->n + 1))
        notes->at[notes->n++] = (struct view_note){d->id, index, causes};
    pthread_mutex_unlock(&v->views.lock);
}

bool vfs_view_serves(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    struct zc_objid id;
    if (!vfs_view_of(v, d) || vfs_entry_objid(v, d, index, &id) < 0)
        return false;
    pthread_mutex_lock(&d->lock);
    bool empty = d->entries[index].size == 0;
    pthread_mutex_unlock(&d->lock);
    return empty || zc_cache_view_has(v->cache, id);
}

/* ------------------------------------------------------------------ one file */

/* Copies a symbolic link in d from its backing file, unless the daemon must check each use. */
static int link_symlink(const struct vfs_dir *d, struct zc_objid id, const struct zc_view_entry *e,
                        uint64_t size)
{
    struct zc_cache *cache = d->src->v->cache;
    char target[VFS_LINK_TARGET_MAX + 1] = "";
    struct zc_cobj *o;
    if (zc_cache_pin_complete(cache, id, &o) != 1)
        return -EPERM;
    bool valid = !zc_cobj_unverified(o) &&
                 pread(zc_cobj_fd(o), target, VFS_LINK_TARGET_MAX, 0) > 0 && strlen(target) == size;
    zc_cobj_release(cache, o);
    return valid && vfs_link_suits_view(d, target) ? zc_cache_view_create(cache, e, target)
                                                   : -EPERM;
}

/* Returns the same as zc_cache_view_link. */
static int link_entry(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool requested)
{
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    struct zc_objid id;
    if (vfs_entry_objid(v, d, index, &id) < 0)
        return -EPERM;
    pthread_mutex_lock(&d->lock);
    const struct vfs_entry *entry = &d->entries[index];
    vfs_entry_node(v, d, index, &node);
    memcpy(name, vfs_entry_text(d, entry), (size_t)entry->name_len + 1);
    vfs_link_visible_name(d, entry, name);
    pthread_mutex_unlock(&d->lock);
    zc_autofree char *path = vfs_mount_path(d, name);
    if (!path)
        return -ENOMEM;
    const struct zc_view_entry e = view_entry(path, &node);
    if (node.link)
        return link_symlink(d, id, &e, node.size);
    if (node.size == 0)
        return zc_cache_view_create(v->cache, &e, NULL);
    return zc_cache_view_link(v->cache, id, &e, requested);
}

static int link_file(struct zc_vfs_view *w, struct vfs_dir *d, uint32_t index, unsigned causes)
{
    struct zc_vfs *v = w->v;
    int r = -EBUSY;
    pthread_mutex_lock(&w->changing);
    if (w->active && !v->views.stopped)
        r = link_entry(v, d, index, causes & VIEW_REQUESTED);
    if (r == -ENOENT && d != v->root && (r = view_mkdir(w, ZC_VIEW_LINKS, d)) == 0)
        r = link_entry(v, d, index, causes & VIEW_REQUESTED);
    pthread_mutex_unlock(&w->changing);
    /* A lookup that was in use survives a flush, and then leads further opens to the daemon. */
    if (r == 0 || (r == -EEXIST && causes & VIEW_OPENED))
        v->views.stale = true;
    else if (r == -EBUSY || r == -EINPROGRESS)
        vfs_view_note(v, d, index, causes);
    else if (r != -EPERM && r != -EEXIST)
        zc_debug("kernel view: cannot link a file in '%s': %s", d->path, strerror(-r));
    return r;
}

/* ------------------------------------------------------------------ batches */

/* Handles the sorted notes of one directory. Returns the same as view_link_noted. */
static bool link_directory(struct zc_vfs_view *w, struct vfs_dir *d, const struct view_note *notes,
                           size_t n)
{
    bool settled = true;
    size_t unexpected = 0;
    for (size_t i = 0; i < n;) {
        uint32_t index = notes[i].index;
        unsigned causes = 0;
        while (i < n && notes[i].index == index)
            causes |= notes[i++].causes;
        int r = link_file(w, d, index, causes);
        unexpected += r == 0 && causes == VIEW_OPENED;
        settled = settled && !(r == -EINPROGRESS && causes & VIEW_REQUESTED);
    }
    pthread_mutex_lock(&d->lock);
    uint32_t entries = d->n;
    pthread_mutex_unlock(&d->lock);
    /* Prefetch must see the first open of its files. In a full cache, a sweep would undo the aging
     * of links. */
    bool sweep = unexpected > entries / SWEEP_SHARE && !d->prefetched &&
                 !zc_cache_under_pressure(w->v->cache);
    for (uint32_t index = 0; sweep && index < entries && !w->v->views.stopped; index++)
        link_file(w, d, index, VIEW_FETCHED);
    return settled;
}

static int note_compare(const void *a, const void *b)
{
    const struct view_note *x = a, *y = b;
    uint64_t left = vfs_node(x->dir, x->index), right = vfs_node(y->dir, y->index);
    return (left > right) - (left < right);
}

bool view_link_noted(struct zc_vfs *v)
{
    bool settled = true;
    pthread_mutex_lock(&v->views.lock);
    const struct view_notes notes = v->views.notes;
    v->views.notes = (struct view_notes){0};
    pthread_mutex_unlock(&v->views.lock);
    if (notes.n)
        qsort(notes.at, notes.n, sizeof(*notes.at), note_compare);
    for (size_t first = 0, end = 0; first < notes.n; first = end) {
        while (end < notes.n && notes.at[end].dir == notes.at[first].dir)
            end++;
        /* The number may belong to another directory by now, whose files are as good to link. */
        struct vfs_dir *d = vfs_dir_by_id(v, notes.at[first].dir);
        struct zc_vfs_view *w = d && !vfs_dir_dead(d) ? vfs_view_of(v, d) : NULL;
        if (w)
            settled = link_directory(w, d, notes.at + first, end - first) && settled;
        if (d)
            vfs_dir_unpin(v, d);
    }
    free(notes.at);
    return settled;
}
