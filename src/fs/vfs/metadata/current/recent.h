/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reuse of recent answers in a close-to-open source.
 *
 * The kernel looks up each directory of a path that it has not cached, which with a TTL of 0 is every
 * one. Nothing tells that from a stat or mkdir of the directory, and querying each would multiply the
 * cost of a call by its depth. So an answer is reused for the store's shortest round trip. Only a
 * client that reaches the store faster can begin and complete a change in that time.
 */
#ifndef ZC_VFS_RECENT_H
#define ZC_VFS_RECENT_H

#include "fs/vfs/internal.h"

/* Notes that the store has just answered a request that was sent at asked_ns. */
void vfs_recent_note_response(struct zc_vfs_source *s, int64_t asked_ns);
/* Returns true if an answer that arrived at answered_ns may still be reused. */
bool vfs_recent_may_reuse(const struct zc_vfs_source *s, int64_t answered_ns);

/* The following functions are called without locks. They concern only stores that have no real
 * directories, because a key proves nothing about the attributes of those. */
/* Notes that the store has a key in d, which proves that d and its ancestors exist. */
void vfs_recent_note_key(struct zc_vfs *v, struct vfs_dir *d);
/* Returns true if `name` is a subdirectory of d that needs no query. */
bool vfs_recent_knows_directory(struct zc_vfs *v, struct vfs_dir *d, const char *name);

#endif
