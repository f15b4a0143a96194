/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The identity of a file's current version, from which a cluster computes where its data belongs.
 * It comes from the directory cache. The file is not opened, so the query neither starts prefetch
 * nor counts as a use.
 *
 * Threads: any.
 */
#ifndef ZC_VFS_IDENTIFY_H
#define ZC_VFS_IDENTIFY_H

#include "fs/vfs/vfs.h"

struct zc_vfs_identity {
    struct zc_objid id;
    uint64_t size;
    bool cached; /* this node has the whole file; only a hint */
};

/* Identifies an inode, and does not block. -EBUSY: the file is staged, so only this node has its
 * content. -EISDIR, -ESTALE, -ENOMEM. */
int zc_vfs_identify(struct zc_vfs *v, uint64_t node, struct zc_vfs_identity *out);
/* Identifies the file at a path of the mount, following symbolic links. Blocks, because a lookup
 * may query the store. Also fails with the error of a lookup, or with -EXDEV if a link leaves the
 * mount. */
int zc_vfs_identify_path(struct zc_vfs *v, const char *path, struct zc_vfs_identity *out);

#endif
