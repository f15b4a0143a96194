/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's side of the supervisor protocol, which control/client/job.h describes. */
#include "daemon/process/supervisor.h"

#include "base/fd_message.h"
#include "base/json.h"
#include "base/text.h"
#include "base/thread.h"
#include "control/client/job.h"
#include "daemon/internal.h"
#include "daemon/status/close_to_open_hint.h"
#include "daemon/status/status.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>

#define SUPERVISOR_ADVICE_S 10.0  /* a remedy for shorter waits gains too little */
#define SUPERVISOR_STDERR_MS 2000 /* a supervisor that an upgrade has left running may send none */

struct zc_supervisor {
    int sock;
    pthread_t thread;
    _Atomic bool ending;
};

static void supervisor_take_stderr(const struct zc_daemon *d, int sock)
{
    char text[8];
    int fds[ZC_FD_MESSAGE_MAX_FDS];
    int timeout_ms = d->cfg->handover_fd ? SUPERVISOR_STDERR_MS : -1;
    if (poll(&(struct pollfd){.fd = sock, .events = POLLIN}, 1, timeout_ms) == 1 &&
        zc_fd_message_receive(sock, text, sizeof(text), fds) == 1) {
        dup2(fds[0], STDERR_FILENO);
        close(fds[0]);
    }
}

static void supervisor_send_bare_directory(const struct zc_daemon *d, int sock)
{
    zc_autoclose int bare = open(d->cfg->mountpoint, O_PATH | O_CLOEXEC);
    if (bare >= 0)
        zc_fd_message_send(sock, (char[]){ZC_SUPERVISOR_BARE, 0}, &bare, 1);
}

/* Waits for an upgrade in progress, and returns true if it has replaced this daemon. The lock is
 * also held while a new mount starts, which must not delay a stop. */
static bool supervisor_await_upgrade(struct zc_daemon *d)
{
    if (!d->serving && (!d->cfg->handover_fd || d->cfg->kept))
        return false;
    pthread_mutex_lock(&d->upgrading);
    bool replaced = d->replaced;
    pthread_mutex_unlock(&d->upgrading);
    return replaced;
}

static void *supervisor_watch(void *arg)
{
    struct zc_daemon *d = arg;
    char byte;
    while (TEMP_FAILURE_RETRY(recv(d->supervisor->sock, &byte, 1, 0)) > 0)
        continue;
    if (d->supervisor->ending || supervisor_await_upgrade(d))
        return NULL;
    /* A job's nodes usually end together, so only an explicit --drain-time makes them drain. */
    bool drains = zc_opt_given(zc_mount_table, &d->cfg->plan->args, "drain-time");
    sigqueue(getpid(), drains ? SIGTERM : SIGINT, (union sigval){0});
    return NULL;
}

int zc_supervisor_start(struct zc_daemon *d, struct zc_error *err)
{
    if (!d->cfg->supervisor)
        return 0;
    int sock = zc_job_connect(d->cfg->supervisor, geteuid());
    if (sock < 0)
        return zc_error_set(err, sock, "cannot reach the 'zcache run' command of this mount: %s",
                            strerror(-sock));
    if (d->cfg->logs_to_supervisor)
        supervisor_take_stderr(d, sock);
    if (!d->cfg->handover_fd)
        supervisor_send_bare_directory(d, sock);
    int r = -ENOMEM;
    d->supervisor = calloc(1, sizeof(*d->supervisor));
    if (d->supervisor) {
        d->supervisor->sock = sock;
        r = zc_thread_start(&d->supervisor->thread, supervisor_watch, d);
    }
    if (r == 0)
        return 0;
    close(sock);
    free(zc_steal_ptr(&d->supervisor));
    return zc_error_set(err, r, "cannot start a thread: %s", strerror(-r));
}

static void supervisor_send(struct zc_daemon *d, enum zc_supervisor_message kind, const char *text)
{
    zc_autofree char *message = text ? zc_text_format("%c%s", kind, text) : NULL;
    if (message)
        zc_fd_message_send(d->supervisor->sock, message, NULL, 0);
}

void zc_supervisor_send_paths(struct zc_daemon *d)
{
    if (!d->supervisor)
        return;
    supervisor_send(d, ZC_SUPERVISOR_MOUNTED, d->cfg->mountpoint);
    supervisor_send(d, ZC_SUPERVISOR_STAGING, d->staging_dir);
}

/* Returns the options that would have let the job write where it may have tried to, or NULL. In a mount
 * without a writable source, the kernel refuses writes without the daemon's knowledge. */
static const char *supervisor_writable_with(const json_t *status)
{
    const json_t *sources = json_object_get(status, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const json_t *source = json_array_get(sources, i);
        const char *options = zc_json_text(source, "writable_with");
        if (*options && zc_json_flag(status, "read_only"))
            return json_array_size(sources) == 1 ? options : "--writable=/PATH for that source";
        if (*options && zc_json_count(source, "fetch.refused_writes"))
            return options;
    }
    return NULL;
}

/* Returns the remedy for a limit that has slowed the job, or NULL. The other remedies weaken
 * guarantees, and a full cache matters only if data was downloaded again. */
static const char *supervisor_advice(const json_t *status)
{
    if (zc_close_to_open_slows_job(status))
        return ZC_CLOSE_TO_OPEN_ADVICE;
    const char *cause = zc_json_text(status, "bottleneck.cause");
    const char *option = zc_json_text(status, "bottleneck.option");
    const json_t *wait = json_object_get(json_object_get(status, "waits"), cause);
    bool is_limit = strncmp(option, "max-", 4) == 0 || strstr(option, "-memory") ||
                    strcmp(option, "prefetch-files") == 0 || strcmp(cause, "cache_disk") == 0 ||
                    strcmp(cause, "full_cache") == 0;
    if (!is_limit || zc_json_real(wait, "elapsed_s") < SUPERVISOR_ADVICE_S)
        return NULL;
    return zc_json_text(status, "bottleneck.advice");
}

void zc_supervisor_send_counters(struct zc_daemon *d)
{
    if (!d->supervisor || !d->ctl) /* a daemon that has failed to start has no status */
        return;
    json_auto_t *status = zc_daemon_status_json(d);
    zc_autofree char *text = zc_json_line(json_pack(
        "{s:O* s:O* s:O* s:{s:O*} s:{s:O*} s:s* s:s*}", "backend", zc_json_at(status, "backend"),
        "cache", zc_json_at(status, "cache"), "waits", zc_json_at(status, "waits"), "cluster",
        "peer", zc_json_at(status, "cluster.peer"), "stage", "leftovers",
        zc_json_at(status, "stage.leftovers"), "writable_with", supervisor_writable_with(status),
        "advice", supervisor_advice(status)));
    supervisor_send(d, ZC_SUPERVISOR_COUNTERS, text);
}

void zc_supervisor_end(struct zc_daemon *d)
{
    if (!d->supervisor)
        return;
    if (!d->handover_fd || d->inherited.own) /* after a failed upgrade, the mount continues */
        supervisor_send(d, ZC_SUPERVISOR_STOPPED, d->losses.code ? d->losses.text : "");
    d->supervisor->ending = true;
    shutdown(d->supervisor->sock, SHUT_RD);
    pthread_join(d->supervisor->thread, NULL);
    free(zc_steal_ptr(&d->supervisor));
}
