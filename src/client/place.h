/* SPDX-License-Identifier: Apache-2.0 */
/* Where a mount is to go and what lies there already; unmounting. */
#ifndef ZC_CLIENT_PLACE_H
#define ZC_CLIENT_PLACE_H

#include "base/base.h"
#include "base/error.h"

/* Checks that a mount can be made at `point` (absolute, resolved): an existing directory on which
   no mount of ours lives. A dead one of ours is taken away first: then 1 is
   returned. What others have mounted there is
   no obstacle: data disks and volumes of containers are mount points, too. Blocks, two seconds
   while an earlier daemon does not end; *earlier: the process of one that then still serves its
   mount to others, else 0. */
int zc_place_check(const char *point, pid_t *earlier, struct zc_error *err);

/* Unmounts what is at `point`; detach: lazily. 0, -EBUSY when it is in use, else negative errno
 * with words. */
int zc_place_unmount(const char *point, bool detach, struct zc_error *err);

/* Enters a mount of ours, made by root, into the table of umount(8) and systemd, as one that needs
   the network. Only then does umount(8) call umount.fuse.zcache, which waits until the store has
   what was written, and systemd unmounts before it takes the network down. Where there is no
   mount(8) it does nothing. Blocks for some milliseconds. */
void zc_place_enter(const char *point);

/* Refuses folders that lie in each other in a way that would make the daemon wait for itself.
   source_dir and log_dir may be NULL. */
int zc_place_overlap(const char *point, const char *cache_dir, const char *source_dir,
                     const char *log_dir, struct zc_error *err);

/* After how long the kernel ends a mount because one request waits, where an administrator has set
   that (Linux 6.15), and the setting's name. 0: never. */
int64_t zc_place_request_timeout(const char **name);

/* Absolute path of a folder that may not exist yet. Caller frees. */
int zc_place_absolute(const char *path, char **out, struct zc_error *err);

/* The same for the folder of the caches. given NULL: the default one; the folders above it are made. */
int zc_place_cache(const char *given, char **out, struct zc_error *err);

#endif
