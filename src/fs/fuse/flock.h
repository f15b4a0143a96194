/* SPDX-License-Identifier: Apache-2.0 */
/* flock(2) on a mount with a lock table (fs/locks/locks.h). Without one, the kernel keeps all locks,
 * and these functions do nothing. */
#ifndef ZC_FUSE_FLOCK_H
#define ZC_FUSE_FLOCK_H

#include "fs/fuse/internal.h"

/* Connects the table to the session, and loads the journal of a previous daemon. */
int fuse_flock_start(struct zc_fuse *f, struct zc_error *err);

/* Executes a lock request and returns true, or returns false for any other request. It precedes
 * crash recovery, because a lock needs only the kernel's IDs. */
bool fuse_flock_execute(struct zc_fuse *f, const struct fuse_in_header *in);
/* Releases the lock of a RELEASE request, and ignores other requests. */
void fuse_flock_release(struct zc_fuse *f, const struct fuse_in_header *in);

/* Reports an open of the node ID `number`, which is the vfs inode `node`, before its reply. */
void fuse_flock_opened(struct zc_fuse *f, uint64_t number, uint64_t node, uint64_t handle);
/* Reports that the kernel did not get that reply. */
void fuse_flock_abandon(struct zc_fuse *f, uint64_t handle);

/* Reports the start of an unlink of `name`, or of a rename onto it unless `from` is NULL. */
void fuse_flock_change_begin(fuse_req_t req, uint64_t from_dir, const char *from, uint64_t dir,
                             const char *name);
/* Reports its result, before the reply. */
void fuse_flock_change_end(fuse_req_t req, int err);

#endif
