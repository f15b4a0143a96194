/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The upkeep of kernel views (docs/design/kernel-view.md), which fills the layers of
 * data/cache/view/view.h with the directories and cached files of frozen sources.
 *
 * Threads: any. A view stays allocated until zc_vfs_free.
 */
#ifndef ZC_VFS_VIEW_H
#define ZC_VFS_VIEW_H

#include "fs/vfs/vfs.h"

struct zc_vfs_view;

/* Creates an inactive view of a source, or of the whole mount if `s` is NULL. With `inherited`, it
 * continues with the layers of the previous daemon; otherwise it empties them. Blocks on disk I/O.
 * With `exclusive`, only the daemon's user may enter its root. */
int zc_vfs_view_new(struct zc_vfs *v, struct zc_vfs_source *s, bool inherited, bool exclusive,
                    struct zc_vfs_view **out);
/* Creates the view's root in both layers. Waits for the store for some seconds at most. */
int zc_vfs_view_create_root(struct zc_vfs_view *w, struct zc_error *err);
/* Starts or suspends the upkeep. Does not block. */
void zc_vfs_view_activate(struct zc_vfs_view *w, bool active);
/* Takes a detached clone of the overlay, through which the view keeps the inode numbers of its
 * directories stable. That keeps the FUSE session alive until a call with -1. */
void zc_vfs_view_anchor(struct zc_vfs_view *w, int root);
/* Ends the upkeep, and waits for a change of the layers that is in progress. */
void zc_vfs_view_remove(struct zc_vfs_view *w);
/* Returns true if another process has deleted a directory of the layers. Does not block. */
bool zc_vfs_view_is_lost(const struct zc_vfs_view *w);

/* Returns true if a view has been created. */
bool zc_vfs_has_views(const struct zc_vfs *v);
/* Returns true if the inode is, or has been, below an overlay. Does not block. */
bool zc_vfs_has_view(struct zc_vfs *v, uint64_t node);

/* Starts or resumes the linking of files. flush(user) makes the kernel drop the cached lookups of
 * all overlays. */
void zc_vfs_views_start(struct zc_vfs *v, void (*flush)(void *user), void *user);
/* Stops the linking, and waits for it. */
void zc_vfs_views_stop(struct zc_vfs *v);
/* Schedules flushes for outdated lookups that may still be in use. Does not block. */
void zc_vfs_views_flush_later(struct zc_vfs *v);

/* Reports a process that opens a file or directory for reading. Does not block. */
void zc_vfs_views_note_caller(struct zc_vfs *v, pid_t pid);
/* Completes a successful lookup by the kernel. Calls fn(user, 0, node) once the layers are ready
 * for lookups below the inode, which in most cases is at once. */
void zc_vfs_view_looked_up(struct zc_vfs *v, const struct zc_node *node, zc_vfs_lookup_fn *fn,
                           void *user);

#endif
