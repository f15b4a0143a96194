/* SPDX-License-Identifier: Apache-2.0 */
/* The age of listings that come from the cluster's cache instead of the store. */
#ifndef ZC_VFS_LISTING_AGE_H
#define ZC_VFS_LISTING_AGE_H

#include "fs/vfs/internal.h"

/* Returns zc_req.max_age_ns for the listings of a source. */
int64_t vfs_list_max_age_ns(const struct zc_vfs_source *s);
/* Makes later listings of the directory reject the pages that the cluster has cached so far, and
 * those of recursive listings that are in flight. */
void vfs_list_require_new(const struct vfs_dir *d);

/* The other functions concern the listing in progress, and require d->lock. */

/* Accounts for a page's zc_result.listed_ns, before its entries are merged. */
void vfs_list_note_page(struct vfs_dir *d, int64_t listed_ns);
/* Returns the vfs time at which the TTL of the listing and its entries starts. */
uint32_t vfs_list_time_s(const struct zc_vfs *v, const struct vfs_dir *d);
/* Returns true if a lookup may have confirmed the entry after the listing was made. The listing
 * must then neither replace nor remove it. */
bool vfs_list_predates(const struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e);

#endif
