/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The watchdog for resources that can disappear while the daemon runs. The control socket's
 * directory is removed when the user logs out, and cleanup tools delete old sockets, logs and lock
 * files. The daemon checks for these once per second and recreates them.
 *
 * The mount itself may be lazily unmounted while a container or process still uses it. The daemon
 * keeps serving those readers. But the next mount at the same path needs the cluster ports, which
 * other nodes know from their --join. So this daemon leaves the cluster and reads only from the
 * store.
 */
#include "daemon/cluster.h"

#include "base/log.h"
#include "base/worker.h"
#include "control/client/mntinfo.h"
#include "daemon/status/close_to_open_hint.h"
#include "daemon/status/status.h"

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>

enum watch_place { PLACE_UNSEEN, PLACE_SEEN, PLACE_MISSED, PLACE_LEFT };

struct zc_watch {
    struct zc_daemon *d;
    struct zc_worker worker;
    struct zc_job job;
    struct stat log; /* the log file at the last check */
    int mounts;      /* the mount table, which is pollable for changes */
    enum watch_place place;
    bool has_advised; /* see watch_advise */
};

static void watch_log(struct zc_watch *w)
{
    struct stat now;
    const char *path = w->d->cfg->log_file;
    if (!path)
        return;
    if (stat(path, &now) < 0 ||
        (w->log.st_ino && (now.st_ino != w->log.st_ino || now.st_dev != w->log.st_dev))) {
        if (zc_log_reopen() < 0 || stat(path, &now) < 0)
            return; /* the directory is gone too; retry at the next check */
    }
    w->log = now;
}

/* Logs the advice for a job that close-to-open slows down, once. It needs only the wait clocks, which
 * are cheaper to read than the whole status. */
static void watch_advise(struct zc_watch *w)
{
    struct zc_waits *waits = zc_fetch_waits(w->d->fetch);
    if (w->has_advised || !atomic_load(&waits->known_files.count))
        return;
    json_auto_t *status = json_pack("{s:o s:o}", "waits", zc_status_waits(waits), "at_limit",
                                    zc_close_to_open_waits(waits));
    double uptime_s = (double)(zc_now_ns() - w->d->started_ns) / 1e9;
    json_object_set_new(status, "bottleneck", zc_status_bottleneck(status, uptime_s));
    w->has_advised = zc_close_to_open_slows_job(status);
    if (w->has_advised)
        zc_warn("%s", ZC_CLOSE_TO_OPEN_ADVICE);
}

/* Returns true if a zcache mount exists at this mount point, or if the mount table cannot be
 * read. */
static bool place_is_taken(const char *point)
{
    zc_automnts struct zc_mnts mnts = {0};
    struct zc_error err = {0};
    bool found = zc_mnts_read(&mnts, &err) < 0;
    for (size_t i = 0; i < mnts.n && !found; i++)
        found = zc_mnt_is_ours(&mnts.m[i]) && strcmp(mnts.m[i].point, point) == 0;
    return found;
}

/* Leaves the cluster. Returns false, without leaving, during a shutdown or a handover. */
static bool place_leave(struct zc_daemon *d)
{
    bool left = false;
    if (pthread_mutex_trylock(&d->exiting) != 0)
        return false;
    if (pthread_mutex_trylock(&d->upgrading) == 0) {
        left = d->serving;
        if (left)
            zc_daemon_cluster_quit(d);
        pthread_mutex_unlock(&d->upgrading);
    }
    pthread_mutex_unlock(&d->exiting);
    return left;
}

static void watch_place(struct zc_watch *w)
{
    struct zc_daemon *d = w->d;
    struct pollfd p = {.fd = w->mounts, .events = POLLPRI};
    if (w->place == PLACE_LEFT || (w->place == PLACE_SEEN && poll(&p, 1, 0) <= 0))
        return;
    if (place_is_taken(d->cfg->mountpoint)) {
        w->place = PLACE_SEEN;
    } else if (w->place == PLACE_SEEN) {
        w->place = PLACE_MISSED; /* a mount that is being replaced reappears by the next check */
    } else if (w->place == PLACE_MISSED && place_leave(d)) {
        w->place = PLACE_LEFT;
        zc_warn("cluster: %s was unmounted while it is in use: this mount has left the cluster, so "
                "that the next one can take its place",
                d->cfg->mountpoint);
    }
}

static void watch_run(struct zc_job *job, bool ending)
{
    struct zc_watch *w = zc_container_of(job, struct zc_watch, job);
    if (ending)
        return;
    zc_log_flush_suppressed(false);
    watch_log(w);
    zc_ctl_restore_socket(w->d->ctl);
    zc_cache_maintain(w->d->cache);
    zc_daemon_sources_probe(w->d);
    zc_keeper_hold(w->d);
    watch_place(w);
    watch_advise(w);
    zc_worker_post(&w->worker, job, zc_now_ns() + ZC_NS_PER_S);
}

struct zc_watch *zc_watch_start(struct zc_daemon *d)
{
    struct zc_watch *w = calloc(1, sizeof(*w));
    if (!w)
        return NULL;
    w->d = d;
    w->job.run = watch_run;
    w->mounts = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    /* A mount made by a helper is in another mount namespace and cannot be watched. */
    w->place = d->cluster && d->fuse && d->cfg->device < 0 ? PLACE_UNSEEN : PLACE_LEFT;
    zc_worker_init(&w->worker, "zc-watch");
    if (!zc_worker_post(&w->worker, &w->job, 0))
        zc_warn("cannot start the watchdog: the daemon's files will not be recreated if they are "
                "removed");
    return w;
}

void zc_watch_end(struct zc_watch *w)
{
    if (!w)
        return;
    zc_worker_end(&w->worker);
    zc_worker_free(&w->worker);
    if (w->mounts >= 0)
        close(w->mounts);
    free(w);
}
