/* SPDX-License-Identifier: Apache-2.0 */
/* Mapping of directory entries to their paths and to the objects that they stand for. */
#include "fs/vfs/metadata/current/raced_open.h"
#include "fs/vfs/metadata/current/scan.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/remote_renames.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#include <string.h>

char *zc_vfs_path(struct zc_vfs *v, uint64_t node)
{
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return node == ZC_NODE_ROOT ? strdup("") : NULL;
    char *path = vfs_mount_path(d, vfs_entry_text(d, e));
    vfs_dir_leave(v, d);
    return path;
}

int zc_vfs_name(struct zc_vfs *v, uint64_t node, char name[ZC_NAME_BYTES], enum zc_kind *kind)
{
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return -ESTALE;
    memcpy(name, vfs_entry_text(d, e), (size_t)e->name_len + 1);
    *kind = e->flags & VFS_DIR ? ZC_KIND_DIR : ZC_KIND_FILE;
    vfs_dir_leave(v, d);
    return 0;
}

/* The key of an entry's object: path, version and size. */
struct vfs_name {
    char *path;
    char version[ZC_VERSION_MAX + 1];
    uint64_t size;
    bool archived;
    struct zc_staged **staged; /* if not NULL, receives a reference to the file if it is staged */
};

static void vfs_name_free(struct vfs_name *n)
{
    free(n->path);
}

/* Returns true for a replaced version that the opener's own lookup has returned. If the file changes
 * often, another reader's lookup may have found the next one before the open arrives. */
static bool entry_was_just_found(const struct vfs_dir *d, const struct vfs_entry *e)
{
    return !(e->flags & VFS_STALE) && vfs_is_raced(d, vfs_entry_text(d, e)) &&
           !vfs_scan_is_marked(d, (uint32_t)(e - d->entries));
}

static int vfs_entry_name(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct vfs_name *out)
{
    int r = 0;
    pthread_mutex_lock(&d->lock);
    struct vfs_entry *e = index < d->n ? &d->entries[index] : NULL;
    if (!e || (e->flags & VFS_GONE && !vfs_entry_is_unlinked(e) && !entry_was_just_found(d, e))) {
        r = -ESTALE; /* the kernel then repeats the lookup */
    } else if (e->flags & VFS_DIR) {
        r = -EISDIR;
    } else if (vfs_entry_is_staged(e)) {
        r = -EBUSY; /* a staged file has no stored version to open */
        if (out->staged)
            zc_staged_ref(*out->staged = vfs_staged_at(v, d, index));
    } else {
        out->path = vfs_entry_path(d, vfs_entry_text(d, e));
        vfs_entry_version(d, e, out->version);
        out->size = e->size;
        out->archived = vfs_entry_owner(v, e).archived;
        if (!out->path)
            r = -ENOMEM;
    }
    pthread_mutex_unlock(&d->lock);
    return r;
}

int vfs_entry_open(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, enum zc_opener who,
                   struct zc_object **out, struct zc_staged **f)
{
    __attribute__((cleanup(vfs_name_free))) struct vfs_name name = {.staged = f};
    int r = vfs_entry_name(v, d, index, &name);
    if (r < 0)
        return r;
    if (vfs_is_rename_target(d)) /* after ESTALE, the kernel's new lookup waits for the rename */
        return vfs_rename_error(d, -ESTALE);
    struct zc_fetch_src *src = d->src->fetch;
    if (who == ZC_FOR_WARM && name.archived)
        return -EACCES;
    r = zc_object_open_for(v->fetch, src, name.path, name.version, name.size, who, out);
    return r == 1 ? zc_object_open(v->fetch, src, name.path, name.version, name.size, out) : r;
}

int vfs_entry_open_for_prefetch(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, uint64_t most,
                                unsigned spaces, struct zc_object **out)
{
    __attribute__((cleanup(vfs_name_free))) struct vfs_name name = {.path = NULL};
    int r = vfs_entry_name(v, d, index, &name);
    if (r < 0)
        return r;
    if (name.archived)
        return -EACCES;
    if (name.size == 0)
        return -EEXIST;
    /* A large file may be known because only a part of it, such as its header, was read. */
    struct zc_objid id = zc_fetch_objid(d->src->fetch, name.path, name.version, name.size);
    if (name.size > zc_fetch_chunk_size(v->fetch)
            ? zc_cache_has(v->cache, id)
            : zc_object_is_known(v->fetch, d->src->fetch, name.path, name.version, name.size))
        return -EEXIST;
    if (name.size > most || !zc_cache_fits(v->cache, name.size, spaces))
        return -ENOSPC;
    d->prefetched = true;
    return zc_object_open_background(v->fetch, d->src->fetch, name.path, name.version, name.size,
                                     out);
}

int vfs_entry_objid(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_objid *out)
{
    __attribute__((cleanup(vfs_name_free))) struct vfs_name name = {.path = NULL};
    int r = vfs_entry_name(v, d, index, &name);
    if (r == 0)
        *out = zc_fetch_objid(d->src->fetch, name.path, name.version, name.size);
    return r;
}

int vfs_entry_report(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, zc_vfs_object_fn *fn,
                     void *user)
{
    __attribute__((cleanup(vfs_name_free))) struct vfs_name name = {.path = NULL};
    int r = vfs_entry_name(v, d, index, &name);
    if (r == -EBUSY)
        return fn(user, NULL);
    if (r < 0)
        return r == -ESTALE ? 0 : r;
    struct zc_vfs_object o = {.id =
                                  zc_fetch_objid(d->src->fetch, name.path, name.version, name.size),
                              .source = d->src->identity,
                              .path = name.path,
                              .size = name.size};
    return fn(user, &o);
}

int vfs_entry_progress(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_loading *out)
{
    __attribute__((cleanup(vfs_name_free))) struct vfs_name name = {.path = NULL};
    int r = vfs_entry_name(v, d, index, &name);
    if (r == 0)
        zc_fetch_progress(v->fetch, d->src->fetch, name.path, name.version, name.size, out);
    return r;
}
