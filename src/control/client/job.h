/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs of `zcache run`: the protocol between that supervisor and its daemons, and the functions by
 * which other commands recognize a job's mount. */
#ifndef ZC_CLIENT_JOB_H
#define ZC_CLIENT_JOB_H

#include "base/base.h"

#include <sys/types.h>

/* The supervisor protocol. `zcache run` listens on a SOCK_SEQPACKET socket, and passes its abstract
 * name in the first argument of `zcache mount`, as does an upgrade. Each daemon stays connected until
 * it exits. It ignores SIGTERM and SIGINT from kill(2), and instead stops when the supervisor shuts
 * the connection down or dies. A message is one of these letters, and a text. */
#define ZC_SUPERVISOR_ARGUMENT "--supervisor="
#define ZC_SUPERVISOR_MESSAGE_MAX 16384
enum zc_supervisor_message {
    /* From a daemon: */
    ZC_SUPERVISOR_BARE = 'B',     /* carries a descriptor of the directory that the mount hides */
    ZC_SUPERVISOR_MOUNTED = 'M',  /* the mount point */
    ZC_SUPERVISOR_STAGING = 'D',  /* the staging directory of a writable mount */
    ZC_SUPERVISOR_COUNTERS = 'C', /* a part of the daemon's last status, as JSON */
    ZC_SUPERVISOR_STOPPED = 'S', /* the mount and its uploads have ended; an error message, or "" */
    /* From a process of the job, which waits until the supervisor closes the connection: */
    ZC_SUPERVISOR_RELEASE = 'U', /* the job is about to unmount */
    /* From the supervisor, once for each connection: */
    ZC_SUPERVISOR_STDERR = 'E', /* carries the supervisor's standard error */
};

/* Connects to the supervisor's socket with this name. Returns the connection, -EPERM if it belongs
 * to another user than `uid`, or another negative errno. */
int zc_job_connect(const char *name, uid_t uid);

/* Returns the `zcache run` process that supervises a daemon, or 0 if none is visible. */
pid_t zc_job_supervisor(pid_t daemon);
/* Returns the start of the command of a `zcache run` process, as one printable line that the caller
 * frees. Returns NULL for any other process. */
char *zc_job_command(pid_t supervisor);
/* A supervisor keeps its mount busy. If the caller belongs to the job of this daemon, this makes the
 * supervisor release the mount, and blocks for a few seconds at most. Otherwise it does nothing. */
void zc_job_release_mount(pid_t daemon);

#endif
