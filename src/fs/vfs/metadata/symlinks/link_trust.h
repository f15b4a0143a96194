/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trusted symbolic links, which may lead out of the mount: those that this mount has created,
 * and all links of a source that allows external links.
 *
 * Paths are relative to the source, and end in stored names. Threads: any. Nothing blocks.
 */
#ifndef ZC_VFS_LINK_TRUST_H
#define ZC_VFS_LINK_TRUST_H

#include "fs/vfs/internal.h"

/* An operation reports its change with these functions while it holds the name lock. `path` and
 * `from` may name a file of any type, except in vfs_links_created. */
void vfs_links_created(struct zc_vfs_source *s, const char *path, const char *target);
void vfs_links_copied(struct zc_vfs_source *s, const char *from, const char *to);
void vfs_links_renamed(struct zc_vfs_source *s, const char *from, const char *to);
void vfs_links_removed(struct zc_vfs_source *s, const char *path);
void vfs_links_removed_entry(const struct vfs_dir *d, const char *name);

static inline bool vfs_source_trusts_links(const struct zc_vfs_source *s)
{
    return s->cfg.allow_external_links || s->links_unrecorded;
}
bool vfs_link_is_own(struct zc_vfs_source *s, const char *path, const char *target);
/* Returns false only if a lookup of `names`, a relative path below the directory of a checked
 * source, cannot meet a trusted link. `s` is the source of the link that has led there. */
bool vfs_links_may_meet_trusted(const struct zc_vfs_source *s, const char *names);

#endif
