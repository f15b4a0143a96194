/* SPDX-License-Identifier: Apache-2.0 */
/* Operations on mounts, with the mount API of Linux 5.2. `dir` and `path` name a place as in
 * openat(2), and "" stands for `dir` itself. Failures are negative errno values. */
#ifndef ZC_MOUNT_H
#define ZC_MOUNT_H

#include "base/base.h"

/* Returns a detached bind mount, which exists as long as its descriptor unless it is attached. */
int zc_mount_clone(int dir, const char *path);
int zc_mount_attach(int mount, int dir, const char *path);
/* Attaches a mount beneath the one whose root is `top`. Returns -EINVAL before Linux 6.5. */
int zc_mount_attach_beneath(int mount, int top);
/* Lazily unmounts the mount with this root. */
int zc_mount_detach(int root);
/* Returns true if an unmount would fail because the mount is in use. */
bool zc_mount_is_busy(const char *path);

#endif
