/* SPDX-License-Identifier: Apache-2.0 */
/* Handling of stale entries: a read or write has found that the store no longer has an entry's
 * version. */
#include "fs/vfs/metadata/current/raced_open.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/listing_age.h"

#include "base/log.h"

/* Logs, once per source, that a frozen source has lost a version. The entry stays and its reads
 * fail with -ESTALE, because a pinned data set must not change in part. */
static void stale_frozen(const struct vfs_dir *d, const struct vfs_entry *e)
{
    if (!vfs_dir_removed(d) && !atomic_exchange(&d->src->outdated, true))
        zc_warn("%s/%s%s%s: the store does not have the version %s any more; such files cannot be "
                "read, unless they are cached",
                d->src->cfg.be->url, d->path, *d->path ? "/" : "", vfs_entry_text(d, e),
                d->src->cfg.snapshot ? "of the snapshot" : "that this mount saw first");
}

void zc_vfs_stale(struct zc_vfs *v, uint64_t node)
{
    struct vfs_dir *d;
    struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return;
    vfs_raced_note(d, vfs_entry_text(d, e));
    if (d->src->cfg.frozen) {
        stale_frozen(d, e);
    } else if (!(e->flags & (VFS_DIR | VFS_GONE)) && !vfs_entry_is_staged(e)) {
        vfs_dir_mark_gone(v, d, (uint32_t)(e - d->entries));
        e->flags |= VFS_STALE;
        /* The listing that returned this version is out of date, so invalidate it too. */
        vfs_list_require_new(d);
        vfs_bookmark_drop(d);
        if (d->listing) {
            d->torn = true;
        } else {
            d->state = VFS_UNLISTED;
            d->single_lookups = 0;
        }
    }
    vfs_dir_leave(v, d);
}
