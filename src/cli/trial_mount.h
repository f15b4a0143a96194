/* SPDX-License-Identifier: Apache-2.0 */
/* A trial mount, with which `zcache doctor` finds out whether this process may mount FUSE. */
#ifndef ZC_CLI_TRIAL_MOUNT_H
#define ZC_CLI_TRIAL_MOUNT_H

#include "base/base.h"
#include "base/error.h"

#include <limits.h>

struct zc_trial {
    const char *point; /* the intended mount point, or NULL */
    bool allow_other;
    char place[PATH_MAX]; /* result: the directory at or in which the mount was tried */
};

/* Mounts an empty FUSE file system, and unmounts it again. It tries the mount point, or a temporary
 * directory if that is missing, taken or another user's. Returns 0 if that worked, 1 if there is no
 * place to try, or a negative errno with the message of the kernel or of fusermount3. */
int zc_trial_mount(struct zc_trial *t, struct zc_error *err);
/* Returns true if this process is root, or /etc/fuse.conf lets users mount with allow_other. */
bool zc_may_allow_other(void);

#endif
