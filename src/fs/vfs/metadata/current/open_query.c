/* SPDX-License-Identifier: Apache-2.0 */
/* The query of a file that is being opened after a scan has answered its lookup (scan.h). */
#include "fs/vfs/metadata/current/scan.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <errno.h>
#include <string.h>

struct open_query {
    struct zc_vfs *v;
    uint64_t node;
    struct zc_timed_wait wait; /* the FUSE layer charges no wait of an open */
    zc_vfs_done_fn *fn;
    void *user;
};

bool zc_vfs_was_scanned(struct zc_vfs *v, uint64_t node)
{
    struct vfs_dir *d;
    const struct vfs_entry *e =
        atomic_load(&v->has_close_to_open) ? vfs_entry_enter(v, node, &d) : NULL;
    if (!e)
        return false;
    bool scanned = vfs_scan_is_marked(d, (uint32_t)(e - d->entries)) && !(e->flags & VFS_GONE) &&
                   !vfs_entry_is_staged(e);
    vfs_dir_leave(v, d);
    return scanned;
}

static void open_queried(void *user, int err, const struct zc_node *node)
{
    zc_autofree struct open_query *q = user;
    zc_wait_charge(&q->wait, NULL);
    if (err == 0)
        zc_vfs_forget(q->v, node->id, 1);
    bool replaced = err == -ENOENT || (err == 0 && node->id != q->node);
    q->fn(q->user, replaced ? -ESTALE : err);
}

void zc_vfs_revalidate_open(struct zc_vfs *v, uint64_t node, zc_vfs_done_fn *fn, void *user)
{
    char name[ZC_NAME_BYTES];
    struct vfs_dir *d;
    struct open_query *q = malloc(sizeof(*q));
    const struct vfs_entry *e = q ? vfs_entry_enter(v, node, &d) : NULL;
    if (!e) {
        int err = q ? -ESTALE : -ENOMEM;
        free(q);
        fn(user, err);
        return;
    }
    memcpy(name, vfs_entry_text(d, e), (size_t)e->name_len + 1);
    pthread_mutex_unlock(&d->lock);
    *q = (struct open_query){.v = v, .node = node, .fn = fn, .user = user};
    zc_wait_charge(&q->wait, &zc_fetch_waits(v->fetch)->listings);
    zc_vfs_lookup_current(v, vfs_dir_node(v, d), name, VFS_NO_THREAD, open_queried, q);
    vfs_dir_unpin(v, d);
}
