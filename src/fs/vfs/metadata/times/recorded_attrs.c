/* SPDX-License-Identifier: Apache-2.0 */
/* Attribute records in the directory cache. They take effect when a response is merged, so the
 * kernel's requests never consult them. */
#include "fs/vfs/metadata/times/recorded_attrs.h"

#include "fs/vfs/metadata/entries/entries.h"

#include <sys/stat.h>

#define ATTRS_BATCH 256U /* entries that are updated without releasing the directory's lock */

bool vfs_attrs_record(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, const char *version,
                      char text[ZC_ATTRS_TEXT])
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    const struct zc_attr stored = {.version = version};
    if (!d->src->cfg.attrs || e->flags & (VFS_DIR | VFS_GONE) || !*version)
        return false;
    const struct zc_set local = vfs_entry_local(v, d, index);
    uint64_t key = zc_attrs_key(d->path, vfs_entry_text(d, e));
    const struct zc_attrs_value known = zc_attrs_find(d->src->cfg.attrs, key, &stored);
    struct zc_attrs_value value = {known.flags | ZC_ATTRS_TIME, local.mtime_ns, known.mode};
    bool executes = known.flags & ZC_ATTRS_EXECUTABLE;
    bool new_mode = local.mode_set && vfs_mode_executes(local.mode) != executes;
    bool new_time = local.mtime_set && (!known.flags || known.mtime_ns != local.mtime_ns);
    if (new_mode)
        value.flags ^= ZC_ATTRS_EXECUTABLE;
    if (local.mode_set)
        value.mode = S_IFREG | (local.mode & 0777);
    new_mode = new_mode || (known.flags & ZC_ATTRS_TIME_SET && value.mode != known.mode);
    if (new_time)
        value.flags |= ZC_ATTRS_TIME_SET;
    return (new_mode || new_time) && zc_attrs_set(d->src->cfg.attrs, key, &stored, value, text);
}

bool vfs_attrs_has_mode(const struct vfs_dir *d, const struct vfs_entry *e, uint32_t mode)
{
    char version[ZC_VERSION_MAX + 1];
    if (zc_attrs_is_empty(d->src->cfg.attrs) || vfs_entry_is_staged(e))
        return false;
    vfs_entry_version(d, e, version);
    uint64_t key = zc_attrs_key(d->path, vfs_entry_text(d, e));
    const struct zc_attrs_value known =
        zc_attrs_find(d->src->cfg.attrs, key, &(struct zc_attr){.version = version});
    /* The entry has another time if a client has uploaded the same bytes again. */
    return known.mode == (S_IFREG | (mode & 0777)) && known.mtime_ns == vfs_entry_mtime(d, e);
}

/* ------------------------------------------------------------------ records that arrive late */

/* Updates a batch of entries, and returns true if more follow. */
static bool attrs_apply_batch(struct zc_vfs *v, struct vfs_dir *d, uint32_t first)
{
    char version[ZC_VERSION_MAX + 1];
    pthread_rwlock_rdlock(&v->lock);
    pthread_mutex_lock(&d->lock);
    for (uint32_t i = first; i < d->n && i < first + ATTRS_BATCH; i++) {
        const struct vfs_entry *e = &d->entries[i];
        if (e->flags & (VFS_DIR | VFS_GONE) || vfs_entry_is_staged(e))
            continue;
        const struct zc_attr stored = vfs_entry_attr(v, d, e, version);
        if (vfs_attrs_apply(v, d, i, &stored) && e->flags & VFS_KERNEL_REF)
            zc_vfs_invalidate_dentry(v, vfs_dir_node(v, d), vfs_entry_text(d, e), false);
    }
    bool more = first + ATTRS_BATCH < d->n;
    pthread_mutex_unlock(&d->lock);
    pthread_rwlock_unlock(&v->lock);
    return more;
}

void vfs_attrs_run(struct zc_job *job, bool ending)
{
    struct zc_vfs_source *s = zc_container_of(job, struct zc_vfs_source, attrs_job);
    struct zc_vfs *v = s->v;
    struct vfs_op op;
    if (ending || vfs_op_begin(v, &op, s, NULL) < 0)
        return;
    pthread_rwlock_rdlock(&v->lock);
    uint32_t end = v->dirs_n;
    pthread_rwlock_unlock(&v->lock);
    for (uint32_t id = VFS_ROOT_DIR; id < end && !v->ending; id++) {
        struct vfs_dir *d = vfs_dir_by_id(v, id);
        if (!d)
            continue;
        for (uint32_t first = 0; d->src == s && attrs_apply_batch(v, d, first);)
            first += ATTRS_BATCH;
        vfs_dir_unpin(v, d);
    }
    vfs_op_end(v, &op);
}

void zc_vfs_apply_attrs(struct zc_vfs_source *s)
{
    if (!zc_attrs_is_empty(s->cfg.attrs))
        zc_worker_post(&s->v->trimmer, &s->attrs_job, 0);
}
