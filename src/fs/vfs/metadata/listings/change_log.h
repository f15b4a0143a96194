/* SPDX-License-Identifier: Apache-2.0 */
/* The log of the names that changed while a lookup or listing was in flight, because its response
 * may predate the change. All functions require d->lock. */
#ifndef ZC_VFS_CHANGE_LOG_H
#define ZC_VFS_CHANGE_LOG_H

#include "fs/vfs/internal.h"

/* Logs that this mount has created, changed or removed a name in the store. */
void vfs_changed(struct vfs_dir *d, const char *name);
/* Notes that the store may have a name that the table lacks. A listing in flight may have skipped
 * that name, so it does not complete the table either. */
void vfs_dir_mark_incomplete(struct vfs_dir *d);
/* Returns the current position in the log. Save it when a request is sent, and pass it as `asked`
 * later. */
uint32_t vfs_changes_now(const struct vfs_dir *d);
bool vfs_changed_since(const struct vfs_dir *d, const char *name, uint32_t asked);
/* A name for which vfs_changed_since returns true, so that no response brings it back. */
struct vfs_hidden_name {
    struct vfs_hidden_name *next;
    const char *name;
};
/* Logs a change by another node, which the table does not reflect. A NULL name stands for all
 * names. */
void vfs_changed_remotely(struct vfs_dir *d, const char *name);
bool vfs_changed_remotely_since(const struct vfs_dir *d, const char *name, uint32_t asked);
/* Call this when a lookup or listing ends. Frees the log if no other request is in flight. */
void vfs_changes_release(struct vfs_dir *d);

#endif
