/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon, which assembles the modules for one mount, serves the mount, and shuts the modules
 * down. */
#ifndef ZC_DAEMON_DAEMON_H
#define ZC_DAEMON_DAEMON_H

#include "config/source/plan.h"
#include "control/client/job.h"

struct zc_daemon_config {
    const struct zc_plan *plan; /* finalized, with resolved paths */
    int device;                 /* as in struct zc_fuse_config */
    const char *mountpoint;     /* absolute and resolved; /dev/fd/N if it is not visible here */
    bool server;                /* mount nothing; `mountpoint` is the server's name, "@NAME" */
    pid_t earlier; /* PID of a daemon that still serves a detached mount of this path, or 0 */
    const char *cache_dir; /* absolute path */
    const char *log_file;  /* absolute path; NULL if the log is not a file */
    int handover_fd; /* socket to the daemon whose mount and cache this daemon takes over, or 0 */
    bool kept;       /* that socket leads to the keeper, because the previous daemon has exited */
    const char
        *supervisor; /* the name of the supervisor's socket (control/client/job.h), or NULL */
    bool logs_to_supervisor; /* standard error becomes that of the supervisor, and is the log */
    /* Receives one line about a long wait before the mount is ready, on any thread; may be NULL. */
    void (*waiting)(void *user, const char *line);
    void *waiting_user;
    /* For an embedded daemon that takes the place of an earlier mount; otherwise all NULL. */
    struct zc_daemon_resume {
        const char *staging_dir; /* locked by the caller */
        /* As in the files' records. The plan's source must have this identity, and takes over the
         * files of these credentials whatever its own are. Either may be NULL. */
        const char *identity, *credentials;
    } resume;
};

/* The environment variable that passes the number of the handover socket to the new daemon. */
#define ZC_HANDOVER_VARIABLE "ZCACHE_FORMER"

/* The socket on which `zcache keep` listens, if its user may create it. */
#define ZC_KEEPER_SOCKET "/run/zcache-keeper/socket"
/* Returns the keeper's socket for other users, which is below the directory of this control socket.
 * The caller frees it. Returns NULL if `control_socket` is NULL, or without memory. */
char *zc_keeper_user_socket(const char *control_socket);
/* Asks the keeper for this mount. Returns the socket on which the keeper hands the mount over, 0 if
 * there is no keeper or it does not hold the mount, or -errno with a message. */
int zc_keeper_take(const char *mountpoint, struct zc_error *err);

/* Sends an sd_notify(3) message to systemd if this process is a service with Type=notify. */
void zc_notify(const char *fmt, ...) ZC_PRINTF(1, 2);
bool zc_notify_wanted(void);

/* Serves the mount until it is unmounted or the process receives SIGTERM or SIGINT. Call it in the
 * serving process, before any thread has been created.
 *
 * ready() is called once the sources have responded and the file system is mounted, with warnings
 * about the configuration or "". A non-zero result stops the daemon.
 *
 * Returns 0 after a clean shutdown. Otherwise it shuts everything down and returns a negative errno
 * with a message. A shutdown that leaves written files unsent is not clean. -ERESTART means that
 * the state from the keeper was unusable and has been discarded, so that a new process can recover
 * the mount as after a crash.
 *
 * A takeover that fails shuts nothing down, because the mount and the cache are not this daemon's.
 * Its threads still use `cfg`, so the caller must then end the process with _exit(2) or exec. */
int zc_daemon_run(const struct zc_daemon_config *cfg,
                  int (*ready)(void *user, const char *warnings), void *user, struct zc_error *err);

/* Checks that the key and certificate files named in the options are usable. Returns 0, or -errno
 * with a message. */
int zc_daemon_check(const struct zc_mount_opts *o, struct zc_error *err);
/* Tests whether the nodes of --join accept the cluster key; see zc_member_probe_seeds. */
int zc_daemon_check_seeds(const struct zc_mount_opts *o, struct zc_error *err);

#endif
