/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The search for a daemon's successor. A successor listens on the mount's control socket before the
 * previous daemon exits, unless that daemon was killed. Another process on the socket is not enough
 * evidence, because a new mount at the same path has that socket too. Its status must count a takeover.
 */
#include "control/client/successor.h"

#include "control/client/client.h"
#include "control/client/target.h"

#include <zcache/control.h>

#define SUCCESSOR_STATUS_MS 15000 /* a further handover may delay all requests */
#define SUCCESSOR_POLL_US 20000

enum successor_search { SUCCESSOR_FOUND, SUCCESSOR_NONE, SUCCESSOR_PENDING };

void zc_successor_clear(struct zc_successor *s)
{
    free(s->socket);
    zc_cleanup_close(&s->pidfd);
    json_decref(s->status);
    *s = (struct zc_successor){.pidfd = -1};
}

static json_t *successor_status(const char *socket)
{
    struct zc_call call = {
        .socket = socket, .path = ZCACHE_CONTROL_STATUS, .timeout_ms = SUCCESSOR_STATUS_MS};
    zc_client_run(&call, 1, NULL, NULL);
    return call.reply;
}

/* Judges the process that listens on s->socket. The previous daemon is asked only if the caller can
 * wait for it, because it may be the reason for a timeout. */
static enum successor_search successor_judge(struct zc_successor *s, pid_t previous, bool can_wait)
{
    s->pid = s->socket ? zc_client_pid(s->socket, &s->pidfd) : 0;
    if (s->pid == 0 || (s->pid == previous && !can_wait))
        return SUCCESSOR_PENDING;
    s->status = successor_status(s->socket);
    if (!s->status)
        return SUCCESSOR_PENDING;
    if (s->pid != previous)
        return zc_json_count(s->status, "taken_over") ? SUCCESSOR_FOUND : SUCCESSOR_NONE;
    /* The socket may have changed hands just before the request. */
    bool pending =
        zc_json_flag(s->status, "cache.given") || zc_client_pid(s->socket, NULL) != previous;
    return pending ? SUCCESSOR_PENDING : SUCCESSOR_NONE;
}

bool zc_successor_find(const struct zc_mnts *mnts, const struct zc_mnt *mnt, pid_t pid,
                       int64_t wait_ns, struct zc_successor *out)
{
    zc_autosuccessor struct zc_successor unwanted = {.pidfd = -1};
    struct zc_successor *s = out ? out : &unwanted;
    for (int64_t until = zc_now_ns() + wait_ns;; usleep(SUCCESSOR_POLL_US)) {
        bool can_wait = zc_now_ns() < until;
        *s = (struct zc_successor){.socket = zc_target_socket(mnts, mnt, NULL), .pidfd = -1};
        enum successor_search result = successor_judge(s, pid, can_wait);
        if (result == SUCCESSOR_FOUND)
            return true;
        zc_successor_clear(s);
        if (result == SUCCESSOR_NONE || !can_wait)
            return false;
    }
}
