/* SPDX-License-Identifier: Apache-2.0 */
/* Where the control sockets of daemons are. */
#ifndef ZC_CLIENT_CTL_PATH_H
#define ZC_CLIENT_CTL_PATH_H

#include "base/base.h"
#include "base/error.h"
#include <sys/types.h>

/* A folder for the sockets, before all others. */
#define ZC_CTL_VARIABLE "ZCACHE_RUN_DIR"

/* The path of the socket on which this user's daemon listens for a mount point:
   <folder>/<hash of the mount point>.sock. The folder is the first that can be used of
   $ZCACHE_RUN_DIR, /run/zcache for root or $XDG_RUNTIME_DIR/zcache for others, /tmp/zcache-UID/zcache and
   /dev/shm/zcache-UID. mountpoint: absolute, resolved. NULL with a message. Caller frees. */
char *zc_ctl_choose(const char *mountpoint, struct zc_error *err);
/* Paths of sockets that a user's daemon may have, whatever environment it was started in: place is
   0 to ZC_CTL_PLACES - 1. NULL: there is none for this place, or memory is short. */
#define ZC_CTL_PLACES 5
char *zc_ctl_path_of(uid_t uid, const char *mountpoint, unsigned place);
/* The number that a user of this process's user namespace has outside of it. map: the text of
   /proc/self/uid_map. */
uid_t zc_ctl_outer(const char *map, uid_t uid);
/* Calls back with each socket that lies where this user's are, also those of dead daemons. */
void zc_ctl_each(void (*found)(void *user, const char *path), void *user);

#endif
