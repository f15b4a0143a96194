/* SPDX-License-Identifier: Apache-2.0 */
/* Listings as they are kept on a disk. */
#ifndef ZC_VFS_PAGES_H
#define ZC_VFS_PAGES_H

#include "vfs/internal.h"

/* pages.c */
typedef int vfs_page_fn(void *user, uint32_t page, const void *p, size_t n);
/* Calls fn with each page of what is listed; stops on a non-zero return and returns it. -EAGAIN: it
   is not listed any more, or a file in it is written. */
int vfs_pages_make(struct zc_vfs *v, struct vfs_dir *d, vfs_page_fn *fn, void *user);
/* Fills a directory from pages: a vfs_page_fn for each, then the end. All under d->lock. */
struct vfs_pages {
    struct zc_vfs *v;
    struct vfs_dir *d;
    int64_t wall_ns; /* when it was kept, of all pages */
    uint32_t next;   /* page */
    bool whole;      /* the last page was there */
};
int vfs_pages_take(void *user, uint32_t page, const void *p, size_t n);
/* good: it is listed, since listed_s; else it is as if nothing had come. */
void vfs_pages_end(struct vfs_pages *r, bool good, uint32_t listed_s);
/* One page into entries; for the fuzzer. */
int vfs_page_decode(const uint8_t *p, size_t n, int64_t *wall_ns,
                    int (*fn)(void *user, const char *name, const struct zc_attr *a), void *user);

/* persist.c: listings in the index, and in snapshots. */
struct zc_digest vfs_listing_key(const struct vfs_dir *d); /* where one is */
bool vfs_keeps_listing(const struct zc_vfs *v, const struct vfs_dir *d);
void vfs_persist(struct zc_vfs *v, struct vfs_dir *d); /* called without locks, by a pinned user */
/* Fills d from there; any: also with what an earlier mount has kept. False: there is nothing. Under d->lock. */
bool vfs_restore(struct zc_vfs *v, struct vfs_dir *d, bool any);
/* Lists a directory of a source with a snapshot. 0, -ENOMEM, or -EIO when that is damaged. */
int vfs_snapshot_list(struct zc_vfs *v, struct vfs_dir *d);

#endif
