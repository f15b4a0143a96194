/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bookmarks, at which a listing that has stopped early continues for later lookups.
 *
 * No changes are logged between the two parts, so every known change of the directory drops the
 * bookmark.
 *
 * Another client may have added names to the early pages during the stop, and an application may
 * know of them. So a continued listing serves only prefetch and the names that it contains, each
 * for the TTL of its page. It ends as an invalidated listing, and other waiters get a new one.
 */
#include "fs/vfs/metadata/listings/bookmark.h"

#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/listing_age.h"

#include <string.h>

struct vfs_bookmark {
    struct vfs_list_position at;
    char *path; /* the token is useless after a rename */
    struct vfs_order *order;
    int64_t oldest_ns; /* vfs_dir.list_oldest_ns */
    uint32_t n;
    uint8_t marks[]; /* VFS_SEEN and VFS_ORDERED of the first n entries */
};

void vfs_bookmark_drop(struct vfs_dir *d)
{
    struct vfs_bookmark *b = zc_steal_ptr(&d->bookmark);
    if (!b)
        return;
    vfs_order_unref(b->order);
    free(b->at.token);
    free(b->path);
    free(b);
}

void vfs_bookmark_set(struct vfs_dir *d, const char *path, const struct vfs_list_position *at)
{
    zc_assert_locked(&d->lock);
    struct vfs_bookmark *b = malloc(sizeof(*b) + d->n);
    if (!b)
        return;
    *b = (struct vfs_bookmark){.at = *at,
                               .path = strdup(path),
                               .order = zc_steal_ptr(&d->partial_order),
                               .oldest_ns = d->list_oldest_ns,
                               .n = d->n};
    b->at.token = strdup(at->token);
    for (uint32_t i = 0; i < d->n; i++)
        b->marks[i] = d->entries[i].flags & (VFS_SEEN | VFS_ORDERED);
    d->bookmark = b;
    if (!b->path || !b->at.token)
        vfs_bookmark_drop(d);
}

void vfs_bookmark_confirm(struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    if (d->bookmark && index < d->bookmark->n)
        d->bookmark->marks[index] |= VFS_SEEN;
}

bool vfs_bookmark_take(struct zc_vfs *v, struct vfs_dir *d, struct vfs_list_position *at)
{
    zc_assert_locked(&d->lock);
    struct vfs_bookmark *b = d->bookmark;
    bool usable = b && strcmp(b->path, d->path) == 0 &&
                  zc_now_ns() - v->start_ns - b->at.began_ns < vfs_list_max_age_ns(d->src);
    if (usable) {
        /* Lookups have added the later entries, which are thus newer than the pages. */
        for (uint32_t i = 0; i < d->n; i++)
            d->entries[i].flags |= i < b->n ? b->marks[i] : VFS_SEEN;
        d->partial_order = zc_steal_ptr(&b->order);
        d->list_oldest_ns = b->oldest_ns;
        *at = b->at;
        b->at.token = NULL;
    }
    vfs_bookmark_drop(d);
    return usable;
}
