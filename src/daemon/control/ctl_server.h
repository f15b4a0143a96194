/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The server of the control socket; include/zcache/control.h describes its operations for clients.
 * The server decodes requests, invokes callbacks and encodes responses, and knows nothing about the
 * file system. Each callback runs on a dedicated thread and may block.
 */
#ifndef ZC_DAEMON_CTL_SERVER_H
#define ZC_DAEMON_CTL_SERVER_H

#include "daemon/ctl_body.h"

struct zc_ctl;
struct zc_daemon;

/* The handler of one operation. Returns a new reference to the response, or NULL with a message.
 * NULL without a message means that memory is exhausted. */
typedef json_t *zc_ctl_fn(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err);

struct zc_ctl_ops {
    zc_ctl_fn *answer[ZC_CTL_OPS]; /* all operations except warm and snapshot */
    int (*warm_start)(struct zc_daemon *d, const struct zc_ctl_body *req, void **job,
                      struct zc_error *err);
    /* Blocks for up to timeout_ms and returns a new reference to a progress report. The last report
     * has "finished": true. */
    json_t *(*warm_poll)(void *job, int timeout_ms);
    void (*warm_end)(void *job); /* cancels the job if necessary, and frees it */
    /* Writes a snapshot to a temporary file. Returns its descriptor and stores its length, or
     * returns a negative errno. */
    int (*snapshot)(struct zc_daemon *d, const char *path, uint64_t *len, struct zc_error *err);
    /* Called after the response to each ZC_CTL_UPGRADE request has been sent. */
    void (*upgraded)(struct zc_daemon *d);
};

struct zc_ctl_config {
    const char *path;  /* path of the socket; see struct zc_server_config */
    const char *place; /* the mount point, for choosing a new socket path; NULL: keep `path` */
    bool shared;       /* all users may read the status and warm files that they can read */
    pid_t replaces;    /* as in struct zc_server_config */
};

int zc_ctl_new(const struct zc_ctl_config *cfg, const struct zc_ctl_ops *ops, struct zc_daemon *d,
               struct zc_ctl **out, struct zc_error *err);
/* Pauses or resumes the progress reports of running warm jobs, for a handover. zc_ctl_stop, or a
 * call with `false`, then aborts their responses, and the clients reconnect to whichever daemon is
 * listening. */
void zc_ctl_pause(struct zc_ctl *c, bool hold);
/* Recreates the socket if it has been unlinked, unless another daemon has taken its path. One
 * thread must call it periodically. */
void zc_ctl_restore_socket(struct zc_ctl *c);
/* The first step of the shutdown, which does not wait: unlinks the socket, so that a new daemon can
 * listen there, and cancels running jobs. */
void zc_ctl_stop(struct zc_ctl *c);
/* Leaves an exit note (control/client/exit_note.h) beside the socket. */
void zc_ctl_leave_note(struct zc_ctl *c, const char *text);
/* Calls zc_ctl_stop, waits for running jobs to finish, and frees the server. */
void zc_ctl_free(struct zc_ctl *c);

#endif
