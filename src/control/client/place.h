/* SPDX-License-Identifier: Apache-2.0 */
/* Checks of a mount point and of the related directories before mounting, and unmounting. */
#ifndef ZC_CLIENT_PLACE_H
#define ZC_CLIENT_PLACE_H

#include "base/base.h"
#include "base/error.h"

/* Checks that `point` (absolute and resolved) can be mounted on: it must be an existing directory
 * without a live zcache mount. A dead zcache mount is unmounted first, and the result is then 1.
 * Other file systems mounted there are accepted, because data disks and container volumes are mount
 * points too. Blocks for up to two seconds while an earlier daemon is shutting down. *earlier is
 * set to that daemon's PID if it still serves its mount to other processes, else to 0. */
int zc_place_check(const char *point, pid_t *earlier, struct zc_error *err);

/* Excludes this user's other commands from mounting at `point`, from zc_place_check until the new
 * daemon is ready. Blocks for a few seconds at most. Returns a descriptor, whose last close unlocks, 0 if
 * the system offers no such lock, or -EBUSY with a message. */
int zc_place_lock(const char *point, struct zc_error *err);

enum zc_unmount {
    ZC_UNMOUNT_IDLE,   /* fail if the mount is in use */
    ZC_UNMOUNT_DETACH, /* open files keep working */
    ZC_UNMOUNT_ABORT,  /* also abort the FUSE connection; for users other than root, only detach */
};

/* Unmounts `point`. Returns 0, -EBUSY if it is in use, or another negative errno with a message. */
int zc_place_unmount(const char *point, enum zc_unmount how, struct zc_error *err);

/* Registers a zcache mount made by root as a network mount in the table that umount(8) and systemd
 * use. Only then does umount(8) call umount.fuse.zcache, which waits for pending uploads, and only
 * then does systemd unmount it before stopping the network. Does nothing if mount(8) is not
 * installed. Blocks for a few milliseconds. */
void zc_place_enter(const char *point);

/* Rejects directories that are nested in a way that would make the daemon access its own mount and
 * deadlock. source_dir and log_dir may be NULL. */
int zc_place_overlap(const char *point, const char *cache_dir, const char *source_dir,
                     const char *log_dir, struct zc_error *err);

/* Returns the FUSE request timeout after which the kernel aborts a mount (Linux 6.15), and stores
 * the name of the setting in *name. Returns 0 if no timeout is configured. */
int64_t zc_place_request_timeout(const char **name);

/* Makes the path of a directory absolute; the directory need not exist. The caller frees the
 * result. */
int zc_place_absolute(const char *path, char **out, struct zc_error *err);

/* Like zc_place_absolute, for the cache directory. If `given` is NULL, uses the default directory
 * and creates its parents. */
int zc_place_cache(const char *given, char **out, struct zc_error *err);

#endif
