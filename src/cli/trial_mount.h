/* SPDX-License-Identifier: Apache-2.0 */
/* A trial mount, with which `zcache doctor` finds out whether this process may mount FUSE. */
#ifndef ZC_CLI_TRIAL_MOUNT_H
#define ZC_CLI_TRIAL_MOUNT_H

#include "base/base.h"
#include "base/error.h"

/* Mounts an empty FUSE file system on a new temporary directory, and removes both again. Returns 0
 * if that worked, 1 if there is no place for the directory, or a negative errno with the message of
 * the kernel or of fusermount3. */
int zc_trial_mount(bool allow_other, struct zc_error *err);
/* Returns true if this process is root, or /etc/fuse.conf lets users mount with allow_other. */
bool zc_may_allow_other(void);

#endif
