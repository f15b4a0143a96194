/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ownership of new files in a source that a group shares, such as a Kubernetes volume with fsGroup.
 *
 * The kernel lets only a file's owner set its mode or times, which tools do right after creating
 * it. A store that has only keys records no owner, so the directory entry remembers the creator.
 */
#include "fs/vfs/metadata/entries/entries.h"

#include <sys/stat.h>

static bool creator_is_recorded(const struct zc_vfs_source *s)
{
    return s && s->keys_only && s->cfg.gid != ZC_ID_UNSET && s->cfg.file_mode != ZC_ID_UNSET &&
           s->cfg.file_mode & S_IWGRP;
}

void zc_vfs_set_creator(struct zc_vfs *v, struct zc_node *node, uint32_t uid)
{
    struct vfs_dir *d;
    if (uid == 0 || uid == ZC_ID_UNSET || uid == node->uid)
        return;
    const struct vfs_entry *e = vfs_entry_enter(v, node->id, &d);
    if (!e)
        return;
    if (creator_is_recorded(d->src)) {
        vfs_entry_set_owner(v, d, (uint32_t)(e - d->entries),
                            &(struct zc_set){.uid_set = true, .uid = uid});
        d->local_attrs_ns = zc_wall_ns();
        node->uid = uid;
    }
    vfs_dir_leave(v, d);
}
