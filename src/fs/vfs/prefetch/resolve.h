/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Path resolution for commands, which name files without the kernel's help. It follows symbolic
 * links as the kernel would, as long as they stay in the mount. All functions block for the store.
 */
#ifndef ZC_VFS_RESOLVE_H
#define ZC_VFS_RESOLVE_H

#include "fs/vfs/internal.h"

#define VFS_LINKS_MAX 40 /* in one resolution, as in Linux */

/* The file at entry `index` of d, or with VFS_PLACE_DIR the directory d itself. d is pinned. */
#define VFS_PLACE_DIR UINT32_MAX
struct vfs_place {
    struct vfs_dir *d;
    uint32_t index;
};

/* Called before a name is looked up in d. A negative result ends the resolution. */
typedef int vfs_enter_fn(void *user, struct vfs_dir *d);

/* The caller sets the first three members, and calls vfs_resolution_free even after a failure. */
struct vfs_resolution {
    struct zc_vfs *v;
    vfs_enter_fn *enter; /* may be NULL */
    void *user;

    struct vfs_place at;                   /* the result */
    struct vfs_place links[VFS_LINKS_MAX]; /* the links that were followed */
    unsigned n_links;
    bool ends_in_link; /* the last component of the path is a link */
    unsigned end_link; /* with ends_in_link: the index of that link in `links` */
    size_t floor; /* for a tenant: the length of the directory's path that links must not leave */
    size_t above; /* above the mount: the bytes of the mount point that lie below the position */
};

/* Resolves a path relative to the mount. The stored name of a link, with its suffix, stands for the
 * file that stores the link. -EXDEV: a link leaves the mount, or the source of a tenant. -ELOOP.
 * -EINVAL: a link is malformed. Other errors come from lookups and downloads. In a tenant's source,
 * a component "." of `path` confines links to the directory before it. */
int vfs_resolve(struct vfs_resolution *r, const char *path);
/* Like vfs_resolve, for the link at r->at, whose directory the caller has pinned for r. */
int vfs_resolve_link(struct vfs_resolution *r);
void vfs_resolution_free(struct vfs_resolution *r);
/* Like strerror, for the result of a resolution. */
const char *vfs_resolve_error(int err);

/* Looks up one name in d, without following a link. The caller unpins out->d. */
int vfs_place_lookup(struct zc_vfs *v, struct vfs_dir *d, const char *name, struct vfs_place *out);
bool vfs_place_is_link(struct vfs_place p);
/* Returns the path in the mount, which the caller frees, or NULL without memory. */
char *vfs_place_path(struct vfs_place p);

#endif
