/* SPDX-License-Identifier: Apache-2.0 */
/* Asking daemons over their control sockets. */
#ifndef ZC_CLIENT_CLIENT_H
#define ZC_CLIENT_CLIENT_H

#include "base/base.h"
#include "base/error.h"
#include "base/json.h"
#include <sys/types.h>

/* One request. Filled by the caller, then run with others. */
struct zc_call {
    const char *socket; /* NULL: nobody is asked, and there is no reply */
    const char *path;   /* "/v1/status" */
    const char *body;   /* posted; NULL: a GET */
    /* For all of the answer. 0: it may take any time, while the daemon answers others. */
    long timeout_ms;
    /* Gets each line of a successful answer, without its newline; may be NULL. */
    void (*line)(struct zc_call *, const char *line, size_t n);
    /* Or its bytes, as they come. Negative errno ends the request, and is its result. */
    int (*bytes)(struct zc_call *, const void *p, size_t n);
    void *user;
    /* the outcome */
    int result;    /* 0, or negative errno */
    json_t *reply; /* without `line` and `bytes`: the answer, an object, which is the caller's */
    struct zc_error err;
    void *priv;
};

/* Runs all of them at the same time until each has ended. tick is called a few times a second; true
   from it hangs up on all (result -ECANCELED). May be NULL. */
void zc_client_run(struct zc_call *calls, size_t n, bool (*tick)(void *user), void *user);

/* One request with one JSON object for an answer. New reference, or NULL with words. */
json_t *zc_client_json(const char *socket, const char *path, const char *body,
                       struct zc_error *err);

/* The same with a body that is taken over. NULL, as from a json_pack that has failed, is an error. */
json_t *zc_client_post(const char *socket, const char *path, json_t *take, struct zc_error *err);

/* The daemon's status. One that does not answer within a few seconds, because it is stopped or has no
   free descriptor, is an error. */
json_t *zc_client_status(const char *socket, struct zc_error *err);

/* Does the daemon behind a socket answer within a few seconds? Also true when there is none: then a
   call fails by itself. */
bool zc_client_answers(const char *socket);

/* Process id of the daemon behind a socket; 0: nobody answers there; -1: somebody does whom this
   process's PID namespace does not have, or who takes no more calls. Does not wait. pidfd: NULL, or
   filled with a descriptor of the process that the caller closes; -1 where the kernel has none. */
pid_t zc_client_pid(const char *socket, int *pidfd);

#endif
