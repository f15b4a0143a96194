/* SPDX-License-Identifier: Apache-2.0 */
/* The bookmark of a listing that has stopped early. All functions require d->lock. */
#ifndef ZC_VFS_BOOKMARK_H
#define ZC_VFS_BOOKMARK_H

#include "fs/vfs/internal.h"

/* How far a listing has come. */
struct vfs_list_position {
    char *token;      /* for the next page; NULL before the first */
    uint32_t entries; /* received so far */
    int64_t began_ns; /* when the store made the oldest page, relative to zc_vfs.start_ns */
};

/* Saves a copy of `at` and the entries' marks for the listing of `path` that is about to stop, and
 * takes over d->partial_order. Without memory, there is no bookmark. */
void vfs_bookmark_set(struct vfs_dir *d, const char *path, const struct vfs_list_position *at);
/* Notes that a lookup has found an entry, which must stay even if the earlier pages lack it. */
void vfs_bookmark_confirm(struct vfs_dir *d, uint32_t index);
/* Removes d's bookmark. If a listing may continue there, restores the marks and the order, and
 * returns true. The caller then owns at->token. */
bool vfs_bookmark_take(struct zc_vfs *v, struct vfs_dir *d, struct vfs_list_position *at);
/* Frees d's bookmark, if any. Call it when the pages so far may have become wrong. */
void vfs_bookmark_drop(struct vfs_dir *d);

#endif
