/* SPDX-License-Identifier: Apache-2.0 */
/* The bind mounts from the daemon's mount to the directories of pods. Paths must be absolute and
 * free of symbolic links. */
#ifndef ZC_CSI_BIND_H
#define ZC_CSI_BIND_H

#include "base/error.h"

/* Returns 1 if `target` shows a part of the file system that is now mounted at `mountpoint`, 0 if
 * not, or -errno with a message. It does not wait for the daemon. */
int csi_bind_is_current(const char *mountpoint, const char *target, struct zc_error *err);
/* Mounts the directory `path` of the zcache mount on `target`, on top of any earlier mount there.
 * It may wait for the daemon. Returns 0, or -errno with a message. */
int csi_bind(const char *mountpoint, const char *path, const char *target, bool read_only,
             struct zc_error *err);
/* Mounts any directory read-only on `target`, unless that has a mount. */
int csi_bind_directory(const char *directory, const char *target, struct zc_error *err);
/* Detaches all mounts on `target`, which need not exist. It does not wait for the daemon. */
int csi_unbind(const char *target, struct zc_error *err);
/* Returns true if `target` certainly does not exist. It does not wait for the daemon. */
bool csi_target_is_gone(const char *target);

enum csi_bind_condition {
    CSI_BIND_INTACT,
    CSI_BIND_LOST,      /* the target has no mount, or one of an earlier zcache mount */
    CSI_BIND_WITHDRAWN, /* it has a kernel view whose cache disk has failed */
};
/* Returns the condition, or -errno with a message. A new bind mount only covers a broken one, which
 * running containers keep using. */
int csi_bind_condition(const char *mountpoint, const char *target, struct zc_error *err);

#endif
