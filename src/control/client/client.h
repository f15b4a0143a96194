/* SPDX-License-Identifier: Apache-2.0 */
/* The client of the daemon's control socket. */
#ifndef ZC_CLIENT_CLIENT_H
#define ZC_CLIENT_CLIENT_H

#include "base/base.h"
#include "base/error.h"
#include "base/json.h"
#include <sys/types.h>

/* One request to a daemon. The caller fills it in and runs it, possibly together with others. */
struct zc_call {
    const char *socket; /* NULL skips this request, which then has no reply */
    const char *path;   /* "/v1/status" */
    const char *body;   /* body of a POST; NULL sends a GET */
    /* Timeout for the whole response. If 0, the request may take any time, as long as the daemon
     * still responds to other requests. */
    long timeout_ms;
    /* Optional callback for each line of a successful response, without its newline. */
    void (*line)(struct zc_call *, const char *line, size_t n);
    /* Alternative callback for the raw response bytes. A negative errno aborts the request and
     * becomes its result. */
    int (*bytes)(struct zc_call *, const void *p, size_t n);
    void *user;
    /* Optional. Points to -1, and receives a duplicate of the socket, which the caller closes. */
    int *connection;
    /* results */
    int result;    /* 0, or negative errno */
    json_t *reply; /* the response object, owned by the caller; only without `line` and `bytes` */
    struct zc_error err;
    void *priv;
};

/* Runs the requests concurrently until all have finished. The optional callback `tick` is called a
 * few times per second; if it returns true, all requests are aborted with -ECANCELED. A request that
 * changes nothing is sent again if a handover has cut it off. */
void zc_client_run(struct zc_call *calls, size_t n, bool (*tick)(void *user), void *user);

/* Runs one request whose response is a JSON object. Returns a new reference, or NULL with a
 * message. */
json_t *zc_client_json(const char *socket, const char *path, const char *body,
                       struct zc_error *err);

/* Like zc_client_json, but posts the JSON value `take` and releases it. A NULL value, as from a
 * failed json_pack, is an error. */
json_t *zc_client_post(const char *socket, const char *path, json_t *take, struct zc_error *err);

/* Fetches the daemon's status. Fails if the daemon does not respond within a few seconds, for
 * example because it is stopped or out of file descriptors. */
json_t *zc_client_status(const char *socket, struct zc_error *err);

/* Returns true if the daemon on this socket responds within a few seconds. It also returns true if
 * there is no daemon, because a request then fails without hanging. */
bool zc_client_answers(const char *socket);

/* Returns the PID of the daemon that listens on the socket, without blocking. Returns 0 if there is
 * no listener, and -1 if the listener is outside this PID namespace or accepts no more connections.
 * If `pidfd` is not NULL, it receives a process descriptor (base/pidfd.h) that the caller closes, or
 * -1 if the process cannot be watched. */
pid_t zc_client_pid(const char *socket, int *pidfd);

#endif
