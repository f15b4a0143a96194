/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Signal handling in the daemon. Signals are blocked in all threads and received by one dedicated
 * thread, so no code needs to be async-signal-safe. Until the cache is opened there is nothing to
 * clean up, so a signal terminates the process immediately, even while it waits for a source.
 *
 * Users send USR1, USR2 or QUIT to other daemons to get statistics. By default these and a dozen
 * other signals terminate a process, which would leave a dead mount. So the thread handles every
 * signal that it can: TERM and INT stop the mount, HUP reopens the log, and USR1, USR2 and QUIT log
 * the statistics.
 */
#include "daemon/cluster.h"
#include "daemon/frontend.h"
#include "daemon/status/status.h"

#include "base/buf.h"
#include "base/json.h"
#include "base/lock.h"
#include "base/log.h"

#include <signal.h>
#include <string.h>

#define DRAIN_POLL_NS (100 * ZC_NS_PER_MS)

/* ------------------------------------------------------------------ statistics */

/* Logs the non-zero statistics of one section of the status on one line: "cache: capacity_bytes 5,
 * ...". */
static void stats_part(const char *name, const json_t *part)
{
    zc_autobuf struct zc_buf b = {0};
    const char *key;
    json_t *v;
    json_object_foreach((json_t *)part, key, v)
    {
        if (json_is_integer(v) && json_integer_value(v))
            zc_buf_addf(&b, "%s%s %lld", b.len ? ", " : "", key, json_integer_value(v));
        else if (json_is_true(v))
            zc_buf_addf(&b, "%s%s", b.len ? ", " : "", key);
    }
    if (b.len)
        zc_log_write(ZC_LOG_INFO, "statistics: %s: %s", name, b.p);
}

/* Logs the statistics regardless of --log-level, because the user requested them. Called with
 * d->lock held, so the mount cannot shut down meanwhile. */
static void stats_log(struct zc_daemon *d)
{
    zc_assert_locked(&d->lock);
    static const char *const parts[] = {"cache",   "fetch", "vfs",   "fuse",
                                        "backend", "stage", "memory"};
    json_t *v = d->serving ? zc_daemon_status_json(d) : NULL;
    if (!v) {
        zc_log_write(ZC_LOG_INFO, "statistics: the mount is starting or stopping");
        return;
    }
    zc_log_write(ZC_LOG_INFO, "statistics: %s at %s, up %.0f s", d->name, d->cfg->mountpoint,
                 zc_json_real(v, "uptime_s"));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(parts); i++)
        stats_part(parts[i], json_object_get(v, parts[i]));
    stats_part("peer", zc_json_at(v, "cluster.peer"));
    json_decref(v);
}

/* ------------------------------------------------------------------ shutdown */

/* Keeps serving while the other nodes fetch this node's data. Returns when they have finished, the
 * time is up or another signal arrives; an unmount also shows up here as a signal. It accesses
 * nothing that the shutdown frees. */
static void daemon_drain(struct zc_daemon *d, int64_t time_ns, const sigset_t *set)
{
    int64_t end = zc_now_ns() + time_ns;
    const struct timespec interval = {.tv_nsec = DRAIN_POLL_NS};
    zc_info("cluster: draining for %.1f s at most", (double)time_ns / 1e9);
    while (!zc_daemon_cluster_left(d) && zc_now_ns() < end &&
           sigtimedwait(set, NULL, &interval) < 0)
        ;
    zc_daemon_cluster_drained(d);
}

/* Returns the drain timeout. `zcache umount --drain` passes its timeout, in seconds, as the
 * signal's value. */
static int64_t daemon_drain_time(const struct zc_daemon *d, const siginfo_t *info)
{
    bool given = info->si_code == SI_QUEUE && info->si_value.sival_int > 0;
    return given ? info->si_value.sival_int * ZC_NS_PER_S : d->cfg->plan->o.drain_time;
}

/* Fills `set` with the signals that the signal thread handles: all except those caused by the
 * process's own faults or children, job control signals and SIGPIPE. */
static void signals_handled(sigset_t *set)
{
    static const int others[] = {SIGSEGV, SIGBUS,  SIGFPE,  SIGILL,  SIGABRT, SIGTRAP, SIGSYS,
                                 SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT, SIGCHLD, SIGPIPE};
    sigfillset(set);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(others); i++)
        sigdelset(set, others[i]);
}

/* Returns true if SIGTERM or SIGINT is meant for this daemon. Under `zcache run`, a plain signal is
 * meant for the job, which may still save. `zcache umount` and supervisor.c queue their signals. */
static bool signals_is_for_daemon(const struct zc_daemon *d, const siginfo_t *info)
{
    return !d->cfg->supervisor || info->si_code == SI_QUEUE || d->ending;
}

/* Waits for SIGTERM or SIGINT and returns it. Other signals are handled meanwhile. */
static int signals_wait(struct zc_daemon *d, const sigset_t *set, siginfo_t *info)
{
    for (;;) {
        int sig = sigwaitinfo(set, info);
        if ((sig == SIGTERM || sig == SIGINT) && signals_is_for_daemon(d, info))
            return sig;
        if (sig == SIGHUP && zc_log_reopen() < 0)
            zc_warn("cannot reopen the log file");
        if (sig == SIGUSR1 || sig == SIGUSR2 || sig == SIGQUIT) {
            pthread_mutex_lock(&d->lock);
            stats_log(d);
            pthread_mutex_unlock(&d->lock);
        } else if (sig > 0 && sig != SIGHUP) {
            zc_info("signal %d: %s: ignored", sig, strsignal(sig));
        }
    }
}

/* Stops the mount. This may wait for a request that an upgrade has paused, so it runs without
 * d->lock. */
static void signals_exit(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->exiting);
    if (d->serving) {
        zc_daemon_cluster_depart(d);
        zc_frontend_exit(d);
    }
    pthread_mutex_unlock(&d->exiting);
}

static void *signals_main(void *arg)
{
    struct zc_daemon *d = arg;
    bool drained = false;
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigset_t all;
    signals_handled(&all);
    for (;;) {
        siginfo_t info;
        int sig = signals_wait(d, &all, &info);
        pthread_mutex_lock(&d->lock);
        bool ending = d->ending;
        if (!ending && d->nothing_to_undo)
            _exit(1);
        d->stop = true;
        /* The cluster exists as long as the daemon is serving, which cannot change while the lock
         * is held. */
        bool drains =
            sig == SIGTERM && !drained && !ending && d->serving && zc_daemon_cluster_drain(d);
        pthread_mutex_unlock(&d->lock);
        if (ending)
            return NULL;
        zc_info("signal %d: ending", sig);
        /* `zcache umount` sends a queued signal and wants an unmount. Any other SIGTERM hands the
         * mount to the keeper, if there is one. */
        if (sig == SIGTERM && info.si_code != SI_QUEUE && zc_daemon_keep(d))
            return NULL;
        if (drains) {
            drained = true;
            daemon_drain(d, daemon_drain_time(d, &info), &set);
        }
        signals_exit(d);
        if (d->ending)
            return NULL;
    }
}

int zc_signals_start(struct zc_daemon *d, struct zc_error *err)
{
    sigset_t set;
    struct sigaction ignore = {.sa_handler = SIG_IGN};
    sigaction(SIGPIPE, &ignore, NULL);
    signals_handled(&set);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
    int r = pthread_create(&d->signals, NULL, signals_main, d);
    if (r != 0)
        return zc_error_set(err, -r, "cannot start a thread: %s", strerror(r));
    d->has_signals = true;
    return 0;
}

void zc_signals_end(struct zc_daemon *d)
{
    if (!d->has_signals)
        return;
    pthread_mutex_lock(&d->lock);
    d->ending = true;
    d->serving = false;
    pthread_mutex_unlock(&d->lock);
    pthread_kill(d->signals, SIGINT); /* makes the thread return from sigwaitinfo */
    pthread_join(d->signals, NULL);
}
