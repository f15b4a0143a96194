/* SPDX-License-Identifier: Apache-2.0 */
/* The old daemon's side of a handover, and its use for the keeper. successor.c implements the other
 * side and documents the protocol. */
#include "daemon/handover/predecessor.h"

#include "base/log.h"
#include "control/fleet/pins/pins.h"
#include "daemon/cluster.h"
#include "daemon/view/kernel_view.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>

static int64_t predecessor_stall_limit(const struct zc_predecessor *p)
{
    return ZC_MIN(p->timeout, ZC_HANDOVER_LOAD_NS);
}

/* Starts the clock for the other side's loading of the cache and the state. */
static void predecessor_begin_load(struct zc_predecessor *p)
{
    struct zc_cache_stats cache;
    struct zc_vfs_stats vfs;
    zc_cache_get_stats(p->d->cache, &cache);
    zc_vfs_get_stats(p->d->vfs, &vfs);
    zc_load_progress_begin(&p->progress, predecessor_stall_limit(p), cache.objects + vfs.entries);
    p->until = zc_now_ns() + predecessor_stall_limit(p);
}

int zc_predecessor_listen(struct zc_predecessor *p, char text[ZC_UPGRADE_MESSAGE_MAX],
                          struct zc_error *err)
{
    struct pollfd event = {.fd = p->sock, .events = POLLIN};
    while (poll(&event, 1, ZC_HANDOVER_POLL_MS) <= 0) {
        if (!p->given && !zc_daemon_is_serving(p->d))
            return zc_error_set(err, -ECANCELED, "the mount is ending");
        if (zc_load_progress_sample(&p->progress))
            p->until = ZC_MAX(p->until, zc_now_ns() + predecessor_stall_limit(p));
        if (zc_now_ns() >= p->until)
            return zc_error_set(err, -ETIMEDOUT, "the new program was not ready in time%s",
                                p->given ? "" : " (--timeout)");
    }
    ssize_t n = recv(p->sock, text, ZC_UPGRADE_MESSAGE_MAX - 1, 0);
    if (n <= 0)
        return zc_error_set(err, -EPIPE, "the connection was closed");
    text[n] = '\0';
    return 0;
}

int zc_predecessor_give(struct zc_predecessor *p, struct zc_error *err)
{
    struct zc_daemon *d = p->d;
    int r = p->saved.state < 0 ? zc_quiesce(p, err) : 0; /* a fallback may reuse the state */
    if (r < 0)
        return r;
    /* A keeper starts its timer at the first message, so that is sent only after the wait. */
    if (p->keeper && (p->sock = zc_keeper_begin(d)) < 0) {
        zc_quiesce_resume(d);
        return zc_error_set(err, p->sock, "the keeper has ended");
    }
    zc_pins_stop(d->pins);
    if (d->cluster && !p->given)
        zc_daemon_cluster_quit(d);
    p->given = true;
    zc_ctl_pause(d->ctl, true);
    p->saved.lock = zc_cache_hand_over(d->cache);
    predecessor_begin_load(p);
    r = zc_handover_send(d, p->sock, &p->saved);
    return r < 0 ? zc_error_set(err, r, "the new program has exited") : 0;
}

/* Makes this process exit after another daemon or the keeper has taken the mount. */
static void predecessor_leave(const struct zc_predecessor *p)
{
    struct zc_daemon *d = p->d;
    if (p->keeper) {
        zc_info("the keeper has the mount");
    } else {
        zc_info("upgrade: process %d has the mount", p->successor);
        zc_keeper_free(d); /* the new daemon registers with the keeper itself */
        if (d->stage)
            zc_stage_note_successor(d->stage);
        zc_notify("MAINPID=%d", p->successor);
    }
    d->replaced = true;
    zc_fuse_finish_handover(d->fuse);
}

/* Resumes service after the cache was handed over but no daemon took the mount. The cache stays
 * read-only. */
static void predecessor_resume_read_only(const struct zc_predecessor *p, struct zc_error *err)
{
    zc_daemon_cluster_take_over(p->d); /* for the changes that this node has missed */
    if (p->saved.state >= 0)
        zc_quiesce_resume(p->d);
    zc_ctl_pause(p->d->ctl, false);
    if (p->ended)
        zc_cache_handover_failed(p->d->cache);
    zc_error_prefix(err, "nothing new is cached until the next mount or upgrade");
    zc_err("upgrade: %s", err->text);
}

void zc_predecessor_finish(struct zc_predecessor *p, struct zc_error *err)
{
    if (!p->taken_over)
        zc_views_resume(p->d);
    if (p->taken_over)
        predecessor_leave(p);
    else if (p->given)
        predecessor_resume_read_only(p, err);
    if (p->saved.state >= 0)
        close(p->saved.state);
    free(p->saved.fds);
}

/* ------------------------------------------------------------------ the keeper */

/* Hands the mount over like an upgrade, but to the keeper, which passes it on to a later daemon. It
 * waits for slow requests without a deadline: a service manager kills this process when its own
 * time is up, and the keeper then treats that as a crash. */
static bool keep_locked(struct zc_daemon *d)
{
    char answer[ZC_UPGRADE_MESSAGE_MAX];
    struct zc_error err = {0};
    struct zc_predecessor p = {.d = d,
                               .saved.state = -1,
                               .sock = -1,
                               .keeper = true,
                               .ended = true,
                               .timeout = ZC_HANDOVER_LOAD_NS,
                               .until = INT64_MAX};
    int r = zc_predecessor_give(&p, &err);
    if (r == 0) {
        r = zc_predecessor_listen(&p, answer, &err);
        /* A keeper that is stopped finds the mount in its socket when it continues. */
        p.taken_over = r == 0 || r == -ETIMEDOUT;
    }
    if (!p.taken_over)
        zc_warn("cannot hand the mount over to the keeper: %s", err.text);
    zc_predecessor_finish(&p, &err);
    if (p.sock >= 0)
        close(p.sock);
    return p.taken_over;
}

bool zc_daemon_keep(struct zc_daemon *d)
{
    /* Under systemd the keeper is not used here, because stopping the service is meant to
     * unmount. */
    bool may = zc_daemon_is_serving(d) && zc_daemon_may_keep(d) && !zc_notify_wanted();
    int sock = may ? zc_keeper_connect() : -1;
    if (sock < 0)
        return false;
    close(sock);
    pthread_mutex_lock(&d->upgrading);
    pthread_rwlock_wrlock(&d->changing);
    bool kept = d->replaced || (zc_daemon_is_serving(d) && keep_locked(d));
    pthread_rwlock_unlock(&d->changing);
    pthread_mutex_unlock(&d->upgrading);
    return kept;
}
