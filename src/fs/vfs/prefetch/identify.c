/* SPDX-License-Identifier: Apache-2.0 */
/* Identification of files by inode or path, without opening them. */
#include "fs/vfs/identify.h"

#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/prefetch/resolve.h"

#include <errno.h>

#define IDENTIFY_TRIES 3 /* in case the file is replaced between its lookup and its use */

static int identify_object(void *user, const struct zc_vfs_object *o)
{
    struct zc_vfs_identity *out = user;
    if (!o)
        return -EBUSY;
    *out = (struct zc_vfs_identity){.id = o->id, .size = o->size};
    return 1;
}

static int identify_place(struct zc_vfs *v, struct vfs_place file, struct zc_vfs_identity *out)
{
    if (file.index == VFS_PLACE_DIR)
        return -EISDIR;
    int r = vfs_entry_report(v, file.d, file.index, identify_object, out);
    if (r <= 0)
        return r < 0 ? r : -ESTALE; /* a removed entry is not reported */
    out->cached = zc_cache_has(v->cache, out->id);
    return 0;
}

int zc_vfs_identify(struct zc_vfs *v, uint64_t node, struct zc_vfs_identity *out)
{
    if (node == ZC_NODE_ROOT)
        return -EISDIR;
    struct vfs_place file;
    file.d = vfs_dir_containing(v, node, &file.index);
    if (!file.d)
        return -ESTALE;
    int r = identify_place(v, file, out);
    vfs_dir_unpin(v, file.d);
    return r;
}

int zc_vfs_identify_path(struct zc_vfs *v, const char *path, struct zc_vfs_identity *out)
{
    int r = -ESTALE;
    for (unsigned i = 0; r == -ESTALE && i < IDENTIFY_TRIES; i++) {
        struct vfs_resolution found = {.v = v};
        r = vfs_resolve(&found, path);
        if (r == 0)
            r = identify_place(v, found.at, out);
        vfs_resolution_free(&found);
    }
    return r;
}
