/* SPDX-License-Identifier: Apache-2.0 */
/* Expiry of staged files that are uploaded and closed, but stay staged for an unused descriptor or
 * until their promotion. Their names are revalidated like any other, so that they do not hide later versions. */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/staged/staged_table.h"

static struct zc_staged *staged_named(struct zc_vfs *v, struct vfs_dir *d, const char *name)
{
    uint32_t i = atomic_load(&v->staged_count) ? vfs_dir_find(d, name) : UINT32_MAX;
    return i != UINT32_MAX && vfs_entry_is_staged(&d->entries[i]) ? vfs_staged_at(v, d, i) : NULL;
}

bool vfs_staged_is_expired(struct zc_vfs *v, struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    struct zc_staged *f = staged_named(v, d, name);
    return f &&
           zc_staged_is_idle(f, zc_now_ns() - (vfs_is_close_to_open(d) ? 0 : d->src->cfg.ttl_ns));
}

static void staged_expire(struct zc_vfs *v, struct vfs_dir *d, struct zc_staged *f,
                          const char *version, int64_t asked_ns)
{
    if (!f || !zc_staged_expire(f, version, asked_ns))
        return;
    uint32_t index = zc_staged_name(f)->index;
    zc_staged_ref(f);
    vfs_staged_detach(v, f, NULL);
    vfs_dir_mark_gone(v, d, index);
    zc_staged_unref(f);
}

void vfs_staged_revalidated(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                            const char *version, int64_t asked_ns)
{
    staged_expire(v, d, staged_named(v, d, name), version, asked_ns);
}

void vfs_staged_listed(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (!vfs_is_close_to_open(d) || d->torn || !atomic_load(&v->staged_count))
        return;
    for (uint32_t i = 0; i < d->n; i++) {
        const struct vfs_entry *e = &d->entries[i];
        if (vfs_entry_is_staged(e) && !(e->flags & VFS_SEEN) &&
            !vfs_changed_since(d, vfs_entry_text(d, e), d->list_log_position))
            staged_expire(v, d, vfs_staged_at(v, d, i), "", d->list_asked_ns);
    }
}
