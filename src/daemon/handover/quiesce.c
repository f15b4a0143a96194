/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quiescing of a mount for a handover. Applications block while the mount is quiesced, so each
 * attempt has short time limits. After a failed attempt the mount serves again, and a later attempt
 * waits longer for the kind of request that was too slow.
 */
#include "daemon/handover/predecessor.h"
#include "daemon/view/kernel_view.h"
#include "daemon/handover/rejoin.h"

#include "base/log.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

/* Limits on how long applications block while the mount is quiesced. The first two apply to those
 * that are closing written files, and grow after a failed attempt. If an attempt times out, the
 * mount serves for QUIESCE_PAUSE times as long before the next one, but at most
 * QUIESCE_PAUSE_MAX_NS. */
#define QUIESCE_PARTS_NS (60 * ZC_NS_PER_S) /* only multipart uploads are held back */
#define QUIESCE_SENT_NS (4 * ZC_NS_PER_S)
#define QUIESCE_SENT_MAX_NS (32 * ZC_NS_PER_S)
#define QUIESCE_REQUESTS_NS (2 * ZC_NS_PER_S)
#define QUIESCE_SOON_NS (200 * ZC_NS_PER_MS)
/* The longest wait for gateway clients, whose own timeout is a minute. */
#define QUIESCE_CLIENTS_NS (20 * ZC_NS_PER_S)
/* A handover to the keeper has no deadline, so it disconnects gateway clients after this time. */
#define QUIESCE_DISCONNECT_NS (60 * ZC_NS_PER_S)
#define QUIESCE_PAUSE 4
#define QUIESCE_PAUSE_MAX_NS (20 * ZC_NS_PER_S)
#define QUIESCE_PAUSE_NS (100 * ZC_NS_PER_MS)

void zc_quiesce_resume(struct zc_daemon *d)
{
    zc_fuse_resume(d->fuse);
    if (d->stage)
        zc_stage_unquiesce(d->stage);
    zc_daemon_gate_resume(d);
    zc_keeper_unreserve(d);
}

/* Records the path of a staged file for the error message, and stops at one whose upload has
 * started. */
static int quiesce_note_file(void *user, const struct zc_staged_info *i)
{
    snprintf(user, ZC_UPGRADE_PATH, "%s", i->path);
    return i->sent > 0;
}

/* Translates the error `r` of a failed attempt to quiesce into a message. */
static int quiesce_failure(const struct zc_daemon *d, int r, struct zc_error *err)
{
    char path[ZC_UPGRADE_PATH] = "";
    if (r == -ECANCELED)
        return zc_error_set(err, r, "the mount is ending");
    if (r == -EINPROGRESS)
        return zc_error_set(err, r,
                            "a client of a gateway is still receiving a response or sending a "
                            "file: try again later, or with a longer --timeout");
    if (r == -EAGAIN)
        return zc_error_set(
            err, r,
            "an application is reading a directory that is still being listed: try again later");
    if (r == -ETXTBSY)
        return zc_error_set(err, r,
                            "a process still has a writable mapping of a closed file that others "
                            "are reading: try again when it has exited");
    if (r != -ETIMEDOUT && r != -EBUSY)
        return zc_error_set(err, r, "cannot save the state of open files: %s", strerror(-r));
    if (d->stage)
        zc_stage_each(d->stage, quiesce_note_file, path);
    return *path ? zc_error_set(err, r,
                                "the upload of '%.300s' is taking too long: try again later", path)
                 : zc_error_set(
                       err, r,
                       "the store has not answered all requests of applications: try again later");
}

/* The time limits of one attempt to quiesce. */
struct quiesce_limits {
    int64_t parts;   /* for multipart uploads; 0 if they are not held back in advance */
    int64_t clients; /* for gateway clients */
    int64_t sent;    /* for all uploads */
};

/* Consumes a pending termination signal, and returns true if it asks for an unmount (see
 * signals.c). Only for the signal thread. */
static bool quiesce_unmount_signalled(void)
{
    siginfo_t info;
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    int sig = sigtimedwait(&set, &info, &(struct timespec){0});
    return sig == SIGINT || (sig == SIGTERM && info.si_code == SI_QUEUE);
}

/* Returns true if the handover should stop waiting, because an unmount waits for it. */
static bool quiesce_is_cancelled(struct zc_predecessor *p)
{
    p->cancelled = p->cancelled || (p->keeper && quiesce_unmount_signalled());
    return p->cancelled || !zc_daemon_is_serving(p->d);
}

static int quiesce_save(struct zc_predecessor *p)
{
    struct zc_daemon *d = p->d;
    struct zc_state s;
    int r = zc_state_save(&s);
    if (r < 0)
        return r;
    zc_fetch_state(d->fetch, &s);
    zc_rejoin_state(d, &s);
    zc_attrs_state(d->attrs, &s);
    zc_vfs_state(d->vfs, &s);
    zc_fuse_save(d->fuse, &s);
    if (!p->keeper) /* the gateways' address may vanish with this process */
        zc_daemon_gate_state(d, &s);
    free(p->saved.fds);
    p->saved.fds = zc_state_fds(&s, &p->saved.n_fds);
    return zc_state_saved(&s);
}

/* Quiesces the gateways, uploads and FUSE requests, and saves the state. Returns the state's
 * descriptor or a negative errno. The gateways come first, because their requests may depend on
 * applications' files or wait for the store. */
static int quiesce_mount(struct zc_predecessor *p, const struct quiesce_limits *limits)
{
    struct zc_daemon *d = p->d;
    int r = zc_daemon_gate_quiesce(d, zc_now_ns() + limits->clients);
    if (r == 0 && d->stage)
        r = zc_stage_quiesce(d->stage, zc_now_ns() + limits->sent);
    if (r < 0)
        return r;
    int64_t now = zc_now_ns(), until = now + QUIESCE_REQUESTS_NS;
    r = zc_fuse_quiesce(d->fuse, d->stage ? now + QUIESCE_SOON_NS : until);
    if (r == -ETIMEDOUT && d->stage) { /* a rename may be waiting for a paused commit */
        zc_stage_unquiesce(d->stage);
        r = zc_fuse_quiesce(d->fuse, until);
    }
    if (r == 0 && d->stage) /* wait for uploads that the last requests started */
        r = zc_stage_quiesce(d->stage, until);
    return r < 0 ? r : quiesce_save(p);
}

/* Waits for the keeper and for multipart uploads, while all other calls continue. */
static int quiesce_prepare(struct zc_predecessor *p, int64_t parts_ns)
{
    struct zc_daemon *d = p->d;
    while (p->keeper && !zc_keeper_reserve(d) && !quiesce_is_cancelled(p))
        usleep(ZC_HANDOVER_POLL_MS * 1000);
    int64_t until = ZC_MIN(zc_now_ns() + parts_ns, p->until);
    while (!quiesce_is_cancelled(p)) {
        if (!d->stage || !parts_ns || zc_stage_hold_parts(d->stage))
            return 0;
        if (zc_now_ns() >= until)
            return -ETIMEDOUT;
        usleep(ZC_HANDOVER_POLL_MS * 100);
    }
    return -ECANCELED;
}

/* Adapts the limits to the error of the last attempt. */
static void quiesce_adapt(const struct zc_predecessor *p, struct quiesce_limits *limits, int r)
{
    if (r == -EINPROGRESS) {
        limits->parts = 0; /* a gateway's request may be waiting for a multipart upload */
        if (!p->keeper)
            limits->clients = ZC_MIN(2 * limits->clients, QUIESCE_CLIENTS_NS);
    } else {
        limits->parts = QUIESCE_PARTS_NS;
        limits->sent = ZC_MIN(2 * limits->sent, QUIESCE_SENT_MAX_NS);
        limits->sent = ZC_MIN(limits->sent, ZC_MAX(p->until - zc_now_ns(), QUIESCE_SENT_NS));
    }
}

/* Serves until the next attempt, after one that blocked applications or gateway clients for
 * blocked_ns. Returns false if no time is left for another attempt. */
static bool quiesce_pause(struct zc_predecessor *p, int r, int64_t blocked_ns)
{
    int64_t pause = r == -EINPROGRESS ? blocked_ns : QUIESCE_PAUSE * blocked_ns;
    int64_t until = zc_now_ns() + ZC_MIN(pause, QUIESCE_PAUSE_MAX_NS) + QUIESCE_PAUSE_NS;
    if (r == -ECANCELED || until >= p->until)
        return false;
    while (zc_now_ns() < until && !quiesce_is_cancelled(p))
        usleep(ZC_HANDOVER_POLL_MS * 1000);
    return true;
}

int zc_quiesce(struct zc_predecessor *p, struct zc_error *err)
{
    struct zc_daemon *d = p->d;
    struct quiesce_limits limits = {QUIESCE_PARTS_NS, QUIESCE_REQUESTS_NS, QUIESCE_SENT_NS};
    int64_t disconnect = INT64_MAX; /* when gateway clients have delayed the handover too long */
    int r;
    zc_views_pause(d);
    for (;;) {
        r = quiesce_prepare(p, limits.parts);
        int64_t began = zc_now_ns();
        if (r == 0 && p->keeper && began >= disconnect)
            zc_daemon_gate_disconnect(d);
        if (r == 0)
            r = quiesce_mount(p, &limits);
        if (r >= 0)
            break;
        zc_quiesce_resume(d);
        disconnect =
            r == -EINPROGRESS ? ZC_MIN(disconnect, began + QUIESCE_DISCONNECT_NS) : INT64_MAX;
        quiesce_failure(d, r, err);
        if (p->keeper && r != -ECANCELED)
            zc_info("the handover to the keeper is delayed: %s", err->text);
        if (!quiesce_pause(p, r, zc_now_ns() - began))
            break;
        quiesce_adapt(p, &limits, r);
    }
    if (r >= 0)
        *err = (struct zc_error){0};
    p->saved.state = r;
    return ZC_MIN(r, 0);
}
