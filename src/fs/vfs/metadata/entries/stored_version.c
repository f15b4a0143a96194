/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access to the stored versions of files, for the gateways, which serve versions and not open
 * files. For a staged file, that is the version of its last commit.
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>

/* The stored version of an inode, and its local state. */
struct stored {
    struct zc_stored is;
    struct zc_fetch_src *src;
    bool written; /* the file is staged */
    bool settles; /* it is fully uploaded and about to be promoted to the cache */
};

/* Overrides *s with the last commit of a staged file. Before the first commit, the entry's version
 * stays. -ENOENT: the store has no version. */
static int stored_from_staged(struct zc_staged *f, struct stored *s)
{
    const struct zc_staged_status is = zc_staged_status(f);
    s->written = true;
    s->settles = !is.writing && !is.unsent;
    if (is.sent) {
        s->is.size = is.attr.size;
        s->is.mtime_ns = is.attr.mtime_ns;
    }
    if (is.sent || (is.version[0] && s->is.version[0]))
        strcpy(s->is.version, is.version);
    return s->is.version[0] ? 0 : -ENOENT;
}

/* Looks up the stored version of an inode. If `path` is not NULL, also returns the file's path,
 * which the caller frees. */
static int stored_lookup(struct zc_vfs *v, uint64_t node, struct stored *s, char **path)
{
    uint32_t index;
    struct vfs_dir *d = node == ZC_NODE_ROOT ? NULL : vfs_dir_containing(v, node, &index);
    if (!d)
        return node == ZC_NODE_ROOT ? -EISDIR : -ESTALE;
    pthread_mutex_lock(&d->lock);
    const struct vfs_entry *e = index < d->n ? &d->entries[index] : NULL;
    bool gone = !e || vfs_dir_removed(d) || (e->flags & VFS_GONE && !vfs_entry_is_unlinked(e));
    int r = 0;
    if (gone)
        r = -ESTALE;
    else if (e->flags & VFS_DIR)
        r = -EISDIR;
    if (r == 0) {
        *s = (struct stored){.is = {e->size, vfs_entry_mtime(d, e)}, .src = d->src->fetch};
        vfs_entry_version(d, e, s->is.version);
        if (path && !(*path = vfs_entry_path(d, vfs_entry_text(d, e))))
            r = -ENOMEM;
        else if (vfs_entry_is_staged(e))
            r = stored_from_staged(vfs_staged_at(v, d, index), s);
    }
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    return r;
}

int zc_vfs_stored(struct zc_vfs *v, uint64_t node, struct zc_stored *out)
{
    struct stored s;
    int r = stored_lookup(v, node, &s, NULL);
    if (r == 0)
        *out = s.is;
    return r;
}

int zc_vfs_open_stored(struct zc_vfs *v, uint64_t node, bool quick, struct zc_stored *out,
                       struct zc_object **o)
{
    struct stored s, now;
    zc_autofree char *path = NULL;
    int r = stored_lookup(v, node, &s, &path);
    if (r < 0)
        return r;
    *out = s.is;
    if (s.written && (quick || s.settles))
        return -EAGAIN;
    if (s.written)
        return zc_object_open(v->fetch, s.src, path, s.is.version, s.is.size, o);
    r = quick ? zc_vfs_open_nowait(v, node, o) : zc_vfs_open(v, node, o);
    if (r != 0)
        return r == -EBUSY ? -EAGAIN : r; /* -EBUSY: the file has just been opened for writing */
    /* The entry may have changed before the open. Check that the object is still the version that
     * is reported in *out. */
    if (stored_lookup(v, node, &now, NULL) == 0 && !now.written &&
        strcmp(now.is.version, s.is.version) == 0)
        return 0;
    zc_object_close(zc_steal_ptr(o));
    return -EAGAIN;
}

/* ------------------------------------------------------------------ object metadata */

char *zc_vfs_object_metadata(struct zc_vfs *v, uint64_t node, const struct zc_stored *of)
{
    struct stored s;
    struct zc_object *o;
    zc_autofree char *path = NULL;
    if (stored_lookup(v, node, &s, &path) < 0 ||
        !zc_object_is_known(v->fetch, s.src, path, of->version, of->size) ||
        zc_object_open_background(v->fetch, s.src, path, of->version, of->size, &o) != 0)
        return NULL;
    char *lines = zc_object_metadata_read(zc_object_fd(o), of->version);
    zc_object_close_background(o);
    return lines;
}

/* ------------------------------------------------------------------ caching a gateway's upload */

/* Links the unnamed file into `folder`, so that the cache can rename it into place. */
static int keep_adopt(struct zc_vfs *v, struct zc_cache_file *f, int fd, const char *folder)
{
    char from[40], name[64];
    zc_autoclose int dir = open(folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
    snprintf(from, sizeof(from), "/proc/self/fd/%d", fd);
    snprintf(name, sizeof(name), "written-%016llx%016llx", (unsigned long long)f->id.id.hi,
             (unsigned long long)f->id.id.lo);
    if (dir < 0 || linkat(AT_FDCWD, from, dir, name, AT_SYMLINK_FOLLOW) < 0)
        return -errno;
    f->dir = dir;
    f->name = name;
    int r = zc_cache_adopt(v->cache, f);
    if (r < 0)
        unlinkat(dir, name, 0);
    return r;
}

/* For an upload whose bytes are cached already: copies only the object metadata, which may have
 * changed, from fd to the cached object. */
static void keep_metadata(struct zc_vfs *v, struct zc_fetch_src *src, const char *path,
                          const struct zc_stored *of, int fd)
{
    struct zc_object *o;
    zc_autofree char *lines = zc_object_metadata_read(fd, of->version);
    if (!lines || zc_object_open_background(v->fetch, src, path, of->version, of->size, &o) != 0)
        return;
    zc_object_metadata_write(zc_object_fd(o), of->version, lines);
    zc_object_close_background(o);
}

int zc_vfs_cache_upload(struct zc_vfs *v, uint64_t root, const char *path,
                        const struct zc_stored *of, const struct zc_uploaded_file *file)
{
    struct vfs_dir *d = vfs_dir_of_node(v, root);
    uint64_t chunk = zc_fetch_chunk_size(v->fetch), n = (of->size + chunk - 1) / chunk;
    if (!d || !d->src || !of->version[0] || of->size == 0) {
        if (d)
            vfs_dir_unpin(v, d);
        return -EINVAL;
    }
    zc_autofree struct zc_digest *sums = calloc(n, sizeof(*sums));
    struct zc_cache_file f = {.id = zc_fetch_objid(d->src->fetch, path, of->version, of->size),
                              .source = d->src->identity,
                              .path = path,
                              .size = of->size,
                              .sums = sums,
                              .taken = file->taken,
                              .links = zc_fetch_src_links(d->src->fetch)};
    int r = sums ? 0 : -ENOMEM;
    if (r == 0 && zc_cache_has(v->cache, f.id))
        r = -EEXIST;
    for (uint32_t i = 0; i < n && r == 0; i++)
        r = zc_cache_checksum(v->cache, file->fd, of->size, i, &sums[i]);
    if (r == 0)
        r = keep_adopt(v, &f, file->fd, file->folder);
    if (r == 0)
        zc_fetch_offer(d->src->fetch, path, of->version, of->size);
    if (r == -EEXIST)
        keep_metadata(v, d->src->fetch, path, of, file->fd);
    vfs_dir_unpin(v, d);
    return r;
}
