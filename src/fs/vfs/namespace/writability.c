/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checks of whether an inode may be changed, which do not depend on where its source is mounted.
 *
 * The root of a source is either the mount's root or an entry of a synthetic directory. In both
 * cases it belongs to the source, unlike the directory that contains it.
 */
#include "fs/vfs/writability.h"
#include "fs/vfs/metadata/entries/entries.h"

#include "base/log.h"

struct zc_vfs_source *vfs_source_with_root(struct zc_vfs *v, uint64_t node)
{
    if (node == ZC_NODE_ROOT)
        return v->root->src;
    uint32_t index;
    struct vfs_dir *parent = vfs_dir_containing(v, node, &index);
    if (!parent)
        return NULL;
    struct zc_vfs_source *s = vfs_source_at(v, parent, index);
    vfs_dir_unpin(v, parent);
    return s;
}

/* Returns the source of a file or directory, or NULL if it is synthetic or unknown. */
static struct zc_vfs_source *source_of(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    struct vfs_dir *parent = vfs_dir_containing(v, node, &index);
    struct zc_vfs_source *s = parent ? parent->src : NULL;
    if (parent)
        vfs_dir_unpin(v, parent);
    return s ? s : vfs_source_with_root(v, node);
}

int vfs_refuse_write(struct zc_vfs_source *s)
{
    if (!s || atomic_load(&s->removed))
        return -EROFS;
    zc_stat_count(&s->stats.refused_writes, 1);
    if (!atomic_exchange(&s->refusal_logged, true))
        zc_warn("a write was refused, because the source at /%s is read-only: to save files there, "
                "mount it with --writable; for an application that writes caches or locks beside "
                "its data, mount an overlay above the source, as docs/guide/applications.md shows",
                s->at);
    return -EROFS;
}

bool zc_vfs_is_writable(struct zc_vfs *v, uint64_t node)
{
    const struct zc_vfs_source *s = source_of(v, node);
    return s && s->cfg.writable;
}

int zc_vfs_admit_write(struct zc_vfs *v, uint64_t node)
{
    struct zc_vfs_source *s = source_of(v, node);
    return s && s->cfg.writable ? 0 : vfs_refuse_write(s);
}

bool zc_vfs_is_source_root(struct zc_vfs *v, uint64_t parent, const char *name)
{
    struct vfs_dir *d = vfs_dir_of_node(v, parent);
    if (!d)
        return false;
    uint32_t index = UINT32_MAX;
    if (!d->src) {
        pthread_mutex_lock(&d->lock);
        index = vfs_dir_find(d, name);
        pthread_mutex_unlock(&d->lock);
    }
    bool is_root = index != UINT32_MAX && vfs_source_at(v, d, index);
    vfs_dir_unpin(v, d);
    return is_root;
}
