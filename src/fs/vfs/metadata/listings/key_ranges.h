/* SPDX-License-Identifier: Apache-2.0 */
/* The parallel listing of a large directory by key ranges. Its user receives the same entries as
 * from a sequential listing, page by page and in order. Threads: any. Nothing blocks. */
#ifndef ZC_VFS_KEY_RANGES_H
#define ZC_VFS_KEY_RANGES_H

#include "fs/vfs/internal.h"

struct vfs_ranges;

/* Takes over a listing of `path` at the continuation token `token`. The store must list in readdir
 * order. Returns NULL without memory. */
struct vfs_ranges *vfs_ranges_new(struct zc_vfs *v, struct zc_vfs_source *src, const char *path,
                                  const char *token);
/* Completes the LIST request `req` with the next page, as a backend would, possibly during this
 * call. Only req->deadline_ns is read. Do not call it after the last page or an error. */
void vfs_ranges_next(struct vfs_ranges *all, struct zc_req *req);
/* Ends the listing, either from the callback of a request or while none is pending. Requests to the
 * store that are in flight complete in the background. `all` may be NULL. */
void vfs_ranges_close(struct vfs_ranges *all);

#endif
