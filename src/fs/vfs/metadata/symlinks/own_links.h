/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of the symbolic links that this mount has created, with the path and target of each. It
 * is mirrored in a memory file, which the next daemon inherits after an upgrade or a crash.
 *
 * Paths are those of vfs_mount_path, and end in a link's stored name. A change that fails for lack
 * of memory forgets the links concerned.
 *
 * Threads: any. The table's lock is a leaf lock, and nothing blocks.
 */
#ifndef ZC_VFS_OWN_LINKS_H
#define ZC_VFS_OWN_LINKS_H

#include "base/base.h"

struct own_links;

/* Takes a previous daemon's file, even on failure, or creates one if `fd` is -1. Returns 0,
 * -EBADMSG if the file is corrupt, or another negative errno. */
int own_links_open(int fd, struct own_links **out);
void own_links_close(struct own_links *t); /* NULL is allowed */
int own_links_fd(const struct own_links *t);

/* These functions first remove all links at or below `path` or `to`. */
void own_links_add(struct own_links *t, const char *path, const char *target);
void own_links_remove(struct own_links *t, const char *path);
void own_links_copy(struct own_links *t, const char *from, const char *to); /* one link */
void own_links_move(struct own_links *t, const char *from, const char *to); /* a link or a tree */

bool own_links_has(struct own_links *t, const char *path, const char *target);
/* Returns false only if no link in any directory has this stored name. */
bool own_links_may_have_name(struct own_links *t, const char *name);
/* Returns a number that each change increases. It is 0 if the table has always been empty. */
uint64_t own_links_generation(const struct own_links *t);

#endif
