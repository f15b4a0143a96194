/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon: puts the modules together for one mount, serves, and takes them apart again. */
#ifndef ZC_DAEMON_DAEMON_H
#define ZC_DAEMON_DAEMON_H

#include "source/plan.h"

struct zc_daemon_config {
    const struct zc_plan *plan; /* finished and resolved */
    int device;                 /* as in struct zc_fuse_config */
    const char *mountpoint;     /* absolute, resolved; /dev/fd/N when it is not seen from here */
    pid_t earlier; /* serves an earlier mount at this place, which is out of sight; 0: none does */
    const char *cache_dir; /* absolute */
    const char *log_file;  /* absolute; NULL: the log goes elsewhere */
    int former; /* socket of the daemon whose mount and cache this one takes over; 0: none does */
    bool kept;  /* it is the keeper's, which holds them since that daemon has ended */
};

/* In the environment of a program that is to take a mount over: the number of that socket. */
#define ZC_FORMER_VARIABLE "ZCACHE_FORMER"

/* Where `zcache keep` listens. */
#define ZC_KEEPER_SOCKET "/run/zcache-keeper/socket"
/* Does it hold this mount? The socket on which it hands it on; 0: it does not, or there is no keeper. -errno
   with a message. */
int zc_keeper_take(const char *mountpoint, struct zc_error *err);

/* Tells systemd what sd_notify(3) lists, if this process is a service of it with Type=notify. */
void zc_notify(const char *fmt, ...) ZC_PRINTF(1, 2);
bool zc_notify_wanted(void);

/* Serves until unmounted or told to end by SIGTERM or SIGINT. Must be called in the process that is
   to serve, while it has one thread. ready() is called once the sources have answered and the mount
   is there, with words about what may not be meant, or ""; what it returns other than 0 ends the
   daemon. 0 after a clean end; else negative errno, with words, everything taken apart again.
   An end after which the store lacks files that programs wrote is not a clean one. */
int zc_daemon_run(const struct zc_daemon_config *cfg, int (*ready)(void *user, const char *words),
                  void *user, struct zc_error *err);

/* Can the files of keys and certificates be used that the options name? -errno with a message. */
int zc_daemon_check(const struct zc_mount_opts *o, struct zc_error *err);

#endif
