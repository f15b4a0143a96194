/* SPDX-License-Identifier: Apache-2.0 */
/* The state of one `zcache mount` or `zcache serve` command, and the steps that start its daemon.
 * All functions run on the main thread, before any other thread exists. */
#ifndef ZC_CLI_MOUNT_JOB_H
#define ZC_CLI_MOUNT_JOB_H

#include "daemon/daemon.h"

/* The daemon's configuration, and the strings that it refers to. */
struct mount_job {
    bool helper; /* mount(8) runs this command */
    struct zc_plan plan;
    char *point, *cache_dir, *log_dir, *log_file;
    int point_lock; /* from zc_place_lock, until the daemon is ready; else 0 */
    struct zc_daemon_config cfg;
};

/* Validates the mount point or server name and the local files, and completes `j->cfg`. Sends no
 * request to a store. Returns 0 or a negative errno. */
int mount_prepare(struct mount_job *j, const char *point, struct zc_error *err);

/* Lets other commands mount at the mount point, which mount_prepare has locked. */
void mount_unlock_point(struct mount_job *j);

/* Prepares and starts the daemon. Blocks until it is ready or, in the daemon's own process, until
 * it has stopped. Returns an exit status, or a negative errno with `err` set. */
int mount_run(struct mount_job *j, const char *point, struct zc_error *err);

/* Returns true if the mount or one of its sources is writable. */
bool mount_writes(const struct mount_job *j);

#endif
