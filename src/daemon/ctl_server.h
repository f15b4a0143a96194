/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The server of the control socket. include/zcache/control.h describes its operations for programs
 * that use it. The server decodes requests, calls back, and encodes answers; it knows nothing of
 * the file system. Each callback runs on a thread of its own, and may block.
 */
#ifndef ZC_DAEMON_CTL_SERVER_H
#define ZC_DAEMON_CTL_SERVER_H

#include "daemon/ctl_body.h"

struct zc_ctl;
struct zc_daemon;

/* Returns a new reference to the answer, or NULL with a message; without one, memory is short. */
typedef json_t *zc_ctl_fn(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err);

struct zc_ctl_ops {
    zc_ctl_fn *answer[ZC_CTL_OPS]; /* of all but the operations below */
    int (*warm_start)(struct zc_daemon *d, const struct zc_ctl_body *req, void **job,
                      struct zc_error *err);
    /* Blocks for up to timeout_ms. Returns a new reference to an object; "finished": true marks the
       last one. */
    json_t *(*warm_poll)(void *job, int timeout_ms);
    void (*warm_end)(void *job); /* cancels if needed, frees */
    /* A descriptor, and the length of its file; or negative errno. */
    int (*snapshot)(struct zc_daemon *d, uint64_t *len, struct zc_error *err);
    void (*upgraded)(
        struct zc_daemon *d); /* after each answer to ZC_CTL_UPGRADE, when it was sent */
};

struct zc_ctl_config {
    const char *path;  /* of the socket, where it listens as zc_server_new does */
    const char *place; /* the mount point, by which another path is found; NULL: it stays */
    bool shared;       /* all users may see the status and warm what they can read anyway */
    pid_t replaces;    /* as in struct zc_server_config */
};

int zc_ctl_new(const struct zc_ctl_config *cfg, const struct zc_ctl_ops *ops, struct zc_daemon *d,
               struct zc_ctl **out, struct zc_error *err);
/* Running jobs of `zcache warm` say nothing more. Their clients hear from zc_ctl_stop, or from this with
   `false`, that the answer has ended, and ask the daemon that then listens. */
void zc_ctl_hold(struct zc_ctl *c, bool hold);
/* Listens again if the socket has lost its name, unless another daemon has it. To be called now and then, by
   one thread. */
void zc_ctl_look(struct zc_ctl *c);
/* First step of the shutdown, does not wait: removes the socket's name, so that a new daemon can
   listen there, and tells running jobs to end. */
void zc_ctl_stop(struct zc_ctl *c);
/* Waits until running jobs have ended, closes, frees. Also stops what was not stopped. */
void zc_ctl_free(struct zc_ctl *c);

#endif
