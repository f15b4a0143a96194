/* SPDX-License-Identifier: Apache-2.0 */
/* The mounts through which a caller sees this file system. They decide whether a symbolic link
 * leads out of it. Threads: any. */
#ifndef ZC_FUSE_CALLER_MOUNTS_H
#define ZC_FUSE_CALLER_MOUNTS_H

#include "base/buf.h"

#include <sys/types.h>

struct fuse_caller_mounts;

/* Returns NULL without memory. */
struct fuse_caller_mounts *fuse_caller_mounts_new(void);
void fuse_caller_mounts_free(struct fuse_caller_mounts *all); /* NULL is allowed */
/* Notes the device number of the FUSE mount, or of an overlay that has taken its place. */
void fuse_caller_mounts_note_device(struct fuse_caller_mounts *all, dev_t device, bool overlay);
/* Appends a thread's mounts in the form of zc_vfs_readlink, or none if the thread is invisible.
 * May read /proc. Returns 0 or a negative errno. */
int fuse_caller_mounts_get(struct fuse_caller_mounts *all, pid_t thread, struct zc_buf *out);

#endif
