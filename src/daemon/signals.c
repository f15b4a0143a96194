/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The daemon's signals. They are blocked in every thread and taken by one that waits for them, so
 * that no code here has to be async-signal-safe. Until the cache is opened there is nothing to undo,
 * and a signal ends the process at once, whatever the source keeps it waiting for.
 *
 * People send USR1, USR2 or QUIT to other daemons for their statistics. By default these and a dozen
 * others end a process, which would leave a dead mount. So the thread takes all that can be taken:
 * TERM and INT end the mount, HUP opens the log again, and the three above log the statistics.
 */
#include "daemon/cluster.h"
#include "daemon/status.h"

#include "base/buf.h"
#include "base/json.h"
#include "base/log.h"

#include <signal.h>
#include <string.h>

#define DRAIN_LOOK_NS (100 * ZC_NS_PER_MS)

/* ------------------------------------------------------------------ statistics */

/* One line for each part of the status that has numbers: "cache: capacity_bytes 5, ...". */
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

/* Whatever --log-level says: somebody asked. Under d->lock, so that the mount does not end. */
static void stats_log(struct zc_daemon *d)
{
    static const char *const parts[] = {"cache",   "fetch", "vfs",   "fuse",
                                        "backend", "stage", "memory"};
    json_t *v = d->exit_fuse ? zc_daemon_status_json(d) : NULL;
    if (!v) {
        zc_log_write(ZC_LOG_INFO, "statistics: the mount is starting or ending");
        return;
    }
    zc_log_write(ZC_LOG_INFO, "statistics: %s at %s, up %.0f s", d->name, d->cfg->mountpoint,
                 zc_json_real(v, "uptime_s"));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(parts); i++)
        stats_part(parts[i], json_object_get(v, parts[i]));
    stats_part("peer", zc_json_at(v, "cluster.peer"));
    json_decref(v);
}

/* ------------------------------------------------------------------ the end */

/* Lets the other nodes take over what this one owned, while it still serves: until they have, the
   time is up, or another signal comes, which is also how the end of the mount shows itself here.
   Touches nothing that such an end frees. */
static void daemon_drain(struct zc_daemon *d, int64_t time_ns, const sigset_t *set)
{
    int64_t end = zc_now_ns() + time_ns;
    const struct timespec look = {.tv_nsec = DRAIN_LOOK_NS};
    zc_info("cluster: draining for %.1f s at most", (double)time_ns / 1e9);
    while (!zc_daemon_cluster_left(d) && zc_now_ns() < end && sigtimedwait(set, NULL, &look) < 0)
        ;
    zc_daemon_cluster_drained(d);
}

/* `zcache umount --drain` sends the seconds that it waits with its signal. */
static int64_t daemon_drain_time(const struct zc_daemon *d, const siginfo_t *info)
{
    bool told = info->si_code == SI_QUEUE && info->si_value.sival_int > 0;
    return told ? info->si_value.sival_int * ZC_NS_PER_S : d->cfg->plan->o.drain_time;
}

/* All that can be taken, but for those that a fault of the process itself raises, and those of a
   terminal's job control. */
static void signals_taken(sigset_t *set)
{
    static const int others[] = {SIGSEGV, SIGBUS,  SIGFPE,  SIGILL,  SIGABRT, SIGTRAP, SIGSYS,
                                 SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT, SIGCHLD, SIGPIPE};
    sigfillset(set);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(others); i++)
        sigdelset(set, others[i]);
}

/* The next signal that ends the mount. Deals with the others. */
static int signals_wait(struct zc_daemon *d, const sigset_t *set, siginfo_t *info)
{
    for (;;) {
        int sig = sigwaitinfo(set, info);
        if (sig == SIGTERM || sig == SIGINT)
            return sig;
        if (sig == SIGHUP && zc_log_reopen() < 0)
            zc_warn("cannot open the log file again");
        if (sig == SIGUSR1 || sig == SIGUSR2 || sig == SIGQUIT) {
            pthread_mutex_lock(&d->lock);
            stats_log(d);
            pthread_mutex_unlock(&d->lock);
        } else if (sig > 0 && sig != SIGHUP) {
            zc_info("signal %d: %s: ignored", sig, strsignal(sig));
        }
    }
}

/* Ends the mount. That may wait for a program whose request an upgrade holds, so it is done without
   d->lock. */
static void signals_exit(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->exiting);
    struct zc_fuse *f = d->exit_fuse;
    if (f)
        zc_fuse_exit(f);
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
    signals_taken(&all);
    for (;;) {
        siginfo_t info;
        int sig = signals_wait(d, &all, &info);
        pthread_mutex_lock(&d->lock);
        bool ending = d->ending;
        if (!ending && d->nothing_to_undo)
            _exit(1);
        d->stop = true;
        /* While it serves, which ends under the lock, the cluster is there. */
        bool drains =
            sig == SIGTERM && !drained && !ending && d->exit_fuse && zc_daemon_cluster_drain(d);
        pthread_mutex_unlock(&d->lock);
        if (ending)
            return NULL;
        zc_info("signal %d: ending", sig);
        /* `zcache umount` sends its signal with a value, and means the mount. */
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
    signals_taken(&set);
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
    d->exit_fuse = NULL;
    pthread_mutex_unlock(&d->lock);
    pthread_kill(d->signals, SIGINT); /* which it waits for */
    pthread_join(d->signals, NULL);
}
