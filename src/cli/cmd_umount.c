/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache umount`: the kernel unmounts, which ends the daemon; then waits for the daemon's process,
 * through a descriptor of it that was opened before, so that a number used again is never mistaken
 * for it. A large cache takes minutes to remove. The daemon goes on with that by itself, and so the
 * command waits for it only as long as it was told to, or a moment.
 */
#include "cache/cache.h"
#include "cli/cli.h"
#include "client/client.h"
#include "cli/holders.h"
#include "client/place.h"
#include "client/target.h"
#include "daemon/status.h"

#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>

#define UMOUNT_HOLDERS 10
#define UMOUNT_LOOK_NS (ZC_NS_PER_S / 4)
#define UMOUNT_REMOVAL_NS (3 * ZC_NS_PER_S)
#define UMOUNT_DRAIN_NS (3600 * ZC_NS_PER_S)
#define UMOUNT_SILENCE_NS (2 * ZC_NS_PER_S)
#define UMOUNT_TELL_NS (5 * ZC_NS_PER_S)
#define UMOUNT_UPGRADE_NS (10 * ZC_NS_PER_S)
#define UMOUNT_AGAIN_NS (4 * ZC_NS_PER_S) /* for a daemon to make its socket again */

struct umount_opts {
    bool all, force, lazy, drain;
    int64_t timeout;
    bool patient; /* the timeout was given: it holds for the removal of the cache, too */
};

static const struct zc_opt umount_rows[] = {
    {"all", 'a', ZC_OPT_FLAG, offsetof(struct umount_opts, all), NULL,
     "Unmount all mounts of this user; as root, of all users. Prints a line for each."},
    {"force", 'f', ZC_OPT_FLAG, offsetof(struct umount_opts, force), NULL,
     "Unmount although it is in use: those who read from it get errors."},
    {"lazy", 'l', ZC_OPT_FLAG, offsetof(struct umount_opts, lazy), NULL,
     "Take the mount out of sight now, and end it when nobody uses it any more. Does not wait."},
    {"drain", 0, ZC_OPT_FLAG, offsetof(struct umount_opts, drain), NULL,
     "First let the other nodes of the cluster fetch the files that this node owns."},
    {"timeout", 0, ZC_OPT_DURATION, offsetof(struct umount_opts, timeout), "TIME",
     "How long to wait for the daemon to end, and to remove its cache; with --drain, for the other "
     "nodes. Default: 60s, 3s for a cache that is being removed, and 1h for other nodes.",
     0, 86400 * (uint64_t)ZC_NS_PER_S},
};
const struct zc_opt_table zc_umount_table = {umount_rows, ZC_ARRAY_SIZE(umount_rows)};

static int umount_busy(const char *point)
{
    zc_autobuf struct zc_buf b = {0};
    size_t n = zc_holders(point, UMOUNT_HOLDERS, &b);
    if (n == 0)
        return zc_cli_fail(
            ZC_EXIT_FAIL,
            "'%s' is in use by a process that cannot be seen from here, or has a mount "
            "in it; --force unmounts it all the same",
            point);
    zc_cli_fail(0, "'%s' is in use by %zu process%s; --force unmounts it all the same", point, n,
                n == 1 ? "" : "es");
    fputs(b.p, stderr);
    if (n > UMOUNT_HOLDERS)
        fprintf(stderr, "  and %zu more\n", n - UMOUNT_HOLDERS);
    return ZC_EXIT_FAIL;
}

enum umount_end { UMOUNT_ENDED, UMOUNT_REMOVING, UMOUNT_HELD, UMOUNT_LATE };

static bool umount_poll(int pidfd, int64_t ns)
{
    struct pollfd p = {.fd = pidfd, .events = POLLIN};
    return poll(&p, 1, (int)ZC_MAX(ns / ZC_NS_PER_MS, (int64_t)0)) > 0;
}

/* What is waited for. */
struct umount_daemon {
    pid_t pid;
    int pidfd;
    const char *sock;
    unsigned major, minor; /* of its mount's device */
    int64_t since_ns;      /* when its mount had gone */
};

/* Does the store lack something that programs wrote? Then the daemon goes on until it has that. Tells
   how much, now and then. */
static bool umount_unsent(const char *sock, int64_t now, int64_t *told)
{
    struct zc_error err;
    const json_t *file;
    size_t i, n = 0;
    uint64_t bytes = 0, sent = 0;
    char left[24];
    json_t *v = sock ? zc_client_json(sock, ZCACHE_CONTROL_STAGED, NULL, &err) : NULL;
    json_array_foreach(json_object_get(v, "files"), i, file)
    {
        if (zc_json_flag(file, "left") || json_object_get(file, "error"))
            continue; /* these wait for a person */
        n++;
        bytes += zc_json_count(file, "size");
        sent += zc_json_count(file, "sent");
    }
    json_decref(v);
    if (n && now - *told >= UMOUNT_TELL_NS) {
        *told = now;
        fprintf(stderr,
                "zcache: waiting until the store has what was written: %zu file%s, %s left\n", n,
                n == 1 ? "" : "s", zc_format_size(bytes - ZC_MIN(sent, bytes), left, sizeof(left)));
    }
    return n > 0;
}

/* Waits until the daemon is gone: its process where it can be watched, else its socket. holders:
   who else has the mount, for UMOUNT_HELD. */
static enum umount_end umount_wait(const struct umount_daemon *d, const struct umount_opts *o,
                                   struct zc_buf *holders)
{
    int64_t began = d->since_ns, end = began + o->timeout, removal = 0, asked = began, told = 0;
    int64_t looked = 0;
    bool seen = false;
    int pidfd = d->pidfd;
    struct stat st;
    while (pidfd < 0) {
        if (!d->sock || (stat(d->sock, &st) < 0 && !zc_target_listens(d->sock)))
            return UMOUNT_ENDED;
        if (zc_now_ns() >= end)
            return UMOUNT_LATE;
        usleep(20 * 1000);
    }
    for (;;) {
        int64_t now = zc_now_ns();
        if (umount_poll(pidfd, ZC_MIN(end - now, UMOUNT_LOOK_NS)))
            return UMOUNT_ENDED;
        now = zc_now_ns();
        if (now - asked >= UMOUNT_SILENCE_NS) {
            asked = now;
            if (umount_unsent(d->sock, now, &told) && !o->patient)
                end = now + o->timeout;
        }
        bool removing = zc_cache_removing(d->pid);
        if (removing && removal == 0)
            removal = now;
        if (removing && (now >= end || (!o->patient && now - removal >= UMOUNT_REMOVAL_NS)))
            return UMOUNT_REMOVING;
        bool look = now >= end || (!o->patient && now - began >= UMOUNT_SILENCE_NS);
        /* Once the daemon is ending, its mount is gone, and another one may have its device's number. On
           a busy machine it takes a moment to notice: so what was seen must be seen again. */
        if (look && now >= looked + UMOUNT_SILENCE_NS && !removing && !o->drain &&
            !zc_cache_is_ending(d->pid)) {
            zc_buf_reset(holders);
            bool held = zc_holders_mounted(d->major, d->minor, UMOUNT_HOLDERS, holders) > 0;
            if (held && (seen || now >= end))
                return UMOUNT_HELD;
            seen = held;
            looked = now;
        }
        if (now >= end)
            return UMOUNT_LATE;
    }
}

static int64_t umount_drain_ns(const struct umount_opts *o)
{
    return o->patient ? o->timeout : UMOUNT_DRAIN_NS;
}

/* The value tells the daemon that it is to end with its mount. */
static int umount_signal(int pidfd, int value)
{
    siginfo_t info = {.si_signo = SIGTERM, .si_code = SI_QUEUE};
    info.si_value.sival_int = value;
    return (int)syscall(SYS_pidfd_send_signal, pidfd, SIGTERM, &info, 0);
}

/* Has the daemon end as by SIGTERM, which hands over first. The signal tells how long that may
   take. */
static int umount_drain(const char *point, int pidfd, const struct umount_opts *o)
{
    zc_autobuf struct zc_buf b = {0};
    int seconds = (int)ZC_MAX(umount_drain_ns(o) / ZC_NS_PER_S, (int64_t)1);
    if (!o->force && zc_holders(point, UMOUNT_HOLDERS, &b) > 0)
        return umount_busy(point);
    if (pidfd < 0 || umount_signal(pidfd, seconds) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL,
                           "the daemon of '%s' cannot be told to hand over (%s): unmount without "
                           "--drain, or where the daemon runs",
                           point,
                           pidfd < 0 ? "its process is not seen from here" : strerror(errno));
    if (!umount_poll(pidfd, UMOUNT_SILENCE_NS))
        fprintf(stderr, "zcache: '%s': the other nodes fetch what this one owns\n", point);
    return ZC_EXIT_OK;
}

/* Waits until the daemon answers, as long as the command may take. A daemon that was stopped would keep
   the unmount, and all who look at the mount, waiting. */
static bool umount_answers(const char *sock, const struct umount_opts *o)
{
    int64_t end = zc_now_ns() + (o->patient ? o->timeout : 0);
    while (!zc_client_answers(sock)) {
        if (zc_now_ns() >= end)
            return false;
    }
    return true;
}

/* Ends a daemon that does not answer. What it had not sent yet is on the local disk. */
static void umount_kill(const char *point, pid_t pid, int pidfd)
{
    if (pidfd < 0 || syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, NULL, 0) < 0)
        return;
    fprintf(stderr,
            "zcache: '%s': the daemon (process %d) did not answer and was killed; the next mount "
            "with this "
            "cache sends what the store does not have yet\n",
            point, (int)pid);
}

/* While another daemon takes the mount over, it is busy. Waits for that; true: another one has it. */
static bool umount_moved(const char *sock, pid_t pid)
{
    struct zc_error err;
    int64_t until = zc_now_ns() + UMOUNT_UPGRADE_NS;
    json_t *v = sock ? zc_client_json(sock, ZCACHE_CONTROL_STATUS, NULL, &err) : NULL;
    bool given = zc_json_flag(v, "cache.given");
    pid_t now = pid;
    json_decref(v);
    while (given && (now == 0 || now == pid) && zc_now_ns() < until) {
        usleep(20 * 1000);
        now = zc_client_pid(sock, NULL);
    }
    return now != 0 && now != pid;
}

/* The folder of the daemon's cache, if programs may write to the mount; else NULL. */
static char *umount_written(const json_t *v)
{
    const char *dir = json_string_value(zc_json_at(v, "cache.dir"));
    return dir && json_object_get(v, "stage") ? strdup(dir) : NULL;
}

/* The mount has ended. Does the store have what programs wrote? */
static int umount_ended(const char *point, const char *cache)
{
    json_t *files = json_array();
    if (cache)
        zc_left_add(cache, files);
    size_t n = json_array_size(files);
    json_decref(files);
    if (n == 0)
        return ZC_EXIT_OK;
    return zc_cli_fail(ZC_EXIT_FAIL,
                       "'%s' is unmounted, but the store does not have %zu file%s that programs "
                       "wrote; 'zcache cache list --cache-dir %.*s' names what stays on the local "
                       "disk, and the next mount of the source can send it",
                       point, n, n == 1 ? "" : "s", (int)(strrchr(cache, '/') - cache), cache);
}

/* A mount on its way out: umount_begin has the kernel unmount it, umount_end waits for its daemon. */
struct umount_job {
    struct umount_daemon daemon;
    char *point, *sock, *cache; /* cache: see umount_written */
    bool gone;                  /* with --all: another one has taken it along */
    bool drains;
    bool waits; /* umount_end has something to do */
};

static void umount_job_free(struct umount_job *j)
{
    free(j->point);
    free(j->sock);
    free(j->cache);
    if (j->daemon.pidfd >= 0)
        close(j->daemon.pidfd);
}

/* Finds the daemon when no socket leads to it. The folder of the socket may just have been removed: then the
   daemon makes it again, unless it is of an earlier release. */
static void umount_lost(const struct zc_mnts *mnts, const struct zc_mnt *m, struct umount_job *j)
{
    struct umount_daemon *d = &j->daemon;
    int64_t until = zc_now_ns() + UMOUNT_AGAIN_NS;
    d->pid = zc_target_lost(mnts, m);
    d->pidfd = d->pid ? (int)syscall(SYS_pidfd_open, d->pid, 0) : -1;
    while (d->pidfd >= 0 && zc_now_ns() < until && !umount_poll(d->pidfd, 100 * ZC_NS_PER_MS)) {
        int pidfd;
        zc_autofree char *sock = zc_target_socket(mnts, m, NULL);
        pid_t pid = sock ? zc_client_pid(sock, &pidfd) : 0;
        if (!pid)
            continue;
        close(d->pidfd);
        free(j->sock);
        d->sock = j->sock = zc_steal_ptr(&sock);
        d->pid = pid;
        d->pidfd = pidfd;
        break;
    }
}

/* Which mount it is, and who serves it. Returns the exit status. */
static int umount_find(const char *path, const struct umount_opts *o, struct umount_job *j)
{
    struct zc_error err = {0};
    struct zc_mnts mnts = {0};
    if (zc_target_point(path, &j->point, &err) < 0 || zc_mnts_read(&mnts, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    const struct zc_mnt *m = zc_mnts_at(&mnts, j->point);
    if (!m || !zc_mnt_is_ours(m)) {
        zc_cli_no_mount(j->point, zc_mnts_of(&mnts, j->point), &err);
        zc_mnts_free(&mnts);
        /* The kernel unmounts a mount and its copies in shared folders together. */
        j->gone = o->all;
        return j->gone ? ZC_EXIT_OK : zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    }
    j->sock = zc_target_socket(&mnts, m, NULL);
    j->daemon.sock = j->sock;
    j->daemon.major = m->major;
    j->daemon.minor = m->minor;
    uid_t owner = m->uid;
    bool may = geteuid() == 0 || geteuid() == owner;
    j->daemon.pid = may && j->sock ? zc_client_pid(j->sock, &j->daemon.pidfd) : 0;
    if (may && j->daemon.pid == 0)
        umount_lost(&mnts, m, j);
    zc_mnts_free(&mnts);
    return may ? ZC_EXIT_OK
               : zc_cli_fail(
                     ZC_EXIT_FAIL,
                     "'%s' was mounted by user %u, and only that user and root may unmount it",
                     j->point, (unsigned)owner);
}

struct umount_look {
    const char *point;
    _Atomic bool done;
    bool writable;
};

static void *umount_look(void *arg)
{
    struct umount_look *l = arg;
    struct statvfs st;
    l->writable = statvfs(l->point, &st) == 0 && !(st.f_flag & ST_RDONLY);
    atomic_store(&l->done, true);
    return NULL;
}

/* Is there a daemon that programs write to, although it is not seen from here? One that is dead answers no
   statvfs(2), which waits while the keeper has the mount. */
static bool umount_hides(const struct umount_job *j)
{
    int64_t until = zc_now_ns() + UMOUNT_SILENCE_NS;
    pthread_t thread;
    struct umount_look *l = j->daemon.pid == 0 ? calloc(1, sizeof(*l)) : NULL;
    if (!l)
        return false;
    l->point = j->point;
    if (pthread_create(&thread, NULL, umount_look, l) != 0) {
        free(l);
        return false;
    }
    while (!atomic_load(&l->done) && zc_now_ns() < until)
        usleep(1000);
    if (!atomic_load(&l->done)) { /* the thread stays until the mount has gone */
        pthread_detach(thread);
        return false;
    }
    pthread_join(thread, NULL);
    bool writable = l->writable;
    free(l);
    return writable;
}

/* Its mount has gone from here. If it is nowhere else, the daemon is ending, and nobody knows when it has. */
static int umount_hidden(const struct umount_job *j)
{
    zc_autobuf struct zc_buf holders = {0};
    if (zc_holders_mounted(j->daemon.major, j->daemon.minor, 1, &holders) > 0)
        return ZC_EXIT_OK;
    return zc_cli_fail(
        ZC_EXIT_FAIL,
        "'%s' is unmounted, but its daemon is not seen from here, and may still send "
        "what programs wrote: unmount in the container where it runs",
        j->point);
}

/* Is the mount still where it was made? Then it was only bound to the other place, and its daemon is
   needed. made: by what the daemon says; NULL: it said nothing. */
static bool umount_remains(const struct umount_job *j, const char *made)
{
    struct zc_mnts mnts = {0};
    bool found = false;
    if (!made || strcmp(made, j->point) == 0 || zc_mnts_read(&mnts, NULL) < 0)
        return false;
    for (size_t i = 0; i < mnts.n && !found; i++) {
        const struct zc_mnt *m = &mnts.m[i];
        found = strcmp(m->point, made) == 0 && m->major == j->daemon.major &&
                m->minor == j->daemon.minor;
    }
    zc_mnts_free(&mnts);
    return found;
}

/* Returns the exit status. The caller frees the job in any case. */
static int umount_begin(const char *path, const struct umount_opts *o, struct umount_job *j)
{
    struct zc_error err = {0};
    *j = (struct umount_job){.daemon.pidfd = -1};
    int found = umount_find(path, o, j);
    if (found != ZC_EXIT_OK || j->gone)
        return found;
    const char *point = j->point;
    pid_t pid = j->daemon.pid;
    int pidfd = j->daemon.pidfd;

    bool silent = j->sock && pid != 0 && !o->lazy && !umount_answers(j->sock, o);
    bool hides = !o->lazy && !o->force && umount_hides(j);
    if (silent && !o->force)
        return zc_cli_fail(ZC_EXIT_FAIL,
                           "'%s': the daemon (process %d) does not answer; --force ends it", point,
                           (int)pid);
    json_t *status = !j->sock || pid == 0 || silent || o->lazy
                         ? NULL
                         : zc_client_json(j->sock, ZCACHE_CONTROL_STATUS, NULL, &err);
    const char *at = json_string_value(json_object_get(status, "mountpoint"));
    zc_autofree char *made = at ? strdup(at) : NULL;
    j->cache = umount_written(status);
    j->drains = o->drain && pid != 0 && !silent;
    int r = j->drains ? umount_drain(point, pidfd, o) : 0;
    if (r == 0 && !j->drains)
        r = zc_place_unmount(point, o->force || o->lazy, &err);
    json_decref(status);
    if (r > 0)
        return r;
    if (r == -EBUSY && umount_moved(j->sock, pid)) {
        umount_job_free(j);
        return umount_begin(path, o, j);
    }
    if (r == -EBUSY)
        return umount_busy(point);
    if (r < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    if (o->lazy || (!j->drains && umount_remains(j, made)))
        return ZC_EXIT_OK;
    if (silent)
        umount_kill(point, pid, pidfd);
    else if (o->force && pidfd >= 0)
        umount_signal(pidfd, 0);
    j->waits = pid != 0;
    j->daemon.since_ns = zc_now_ns();
    if (pid == 0 && j->sock) /* nobody answers there: its daemon was killed */
        unlink(j->sock);
    return hides ? umount_hidden(j) : ZC_EXIT_OK;
}

/* Returns the exit status. */
static int umount_end(const struct umount_job *j, const struct umount_opts *o)
{
    struct umount_opts wait = *o;
    wait.timeout += j->drains ? umount_drain_ns(o) : 0;
    zc_autobuf struct zc_buf holders = {0};
    enum umount_end end = umount_wait(&j->daemon, &wait, &holders);
    if (end == UMOUNT_REMOVING)
        fprintf(stderr, "zcache: '%s' is unmounted; its cache is being removed in the background\n",
                j->point);
    if (end == UMOUNT_ENDED || end == UMOUNT_REMOVING)
        return umount_ended(j->point, j->cache);
    char who[40] = "";
    if (j->daemon.pid > 0)
        snprintf(who, sizeof(who), " (process %d)", (int)j->daemon.pid);
    if (end == UMOUNT_LATE)
        return zc_cli_fail(ZC_EXIT_FAIL, "'%s' is unmounted, but its daemon%s has not ended yet",
                           j->point, who);
    zc_cli_fail(0,
                "'%s' is unmounted, but its daemon%s goes on, for the same mount in containers or "
                "in other places:",
                j->point, who);
    fputs(holders.p, stderr);
    return ZC_EXIT_FAIL;
}

/* All are unmounted before any daemon is waited for: one that still sends files holds up no other
   one, and the daemon of a mount that is in two places ends once both are gone. tell: a line for
   each that went well. */
static int umount_run(char *const *paths, size_t n, const struct umount_opts *o, bool tell)
{
    zc_autofree struct umount_job *jobs = calloc(n + 1, sizeof(*jobs));
    zc_autofree int *statuses = calloc(n + 1, sizeof(*statuses));
    int status = ZC_EXIT_OK;
    if (!jobs || !statuses)
        return zc_cli_fail(ZC_EXIT_FAIL, "no memory");
    for (size_t i = 0; i < n; i++)
        statuses[i] = umount_begin(paths[i], o, &jobs[i]);
    for (size_t i = 0; i < n; i++) {
        if (jobs[i].waits)
            statuses[i] = umount_end(&jobs[i], o);
        if (statuses[i] != ZC_EXIT_OK)
            status = statuses[i];
        else if (tell)
            printf("%s: unmounted\n", jobs[i].point);
        fflush(stdout);
        umount_job_free(&jobs[i]);
    }
    return status;
}

/* ------------------------------------------------------------------ all mounts */

/* Mounts that are seen from here. The youngest comes first: it may lie in an older one. */
static int umount_all(const struct umount_opts *o)
{
    struct zc_error err = {0};
    struct zc_mnts mnts = {0};
    int status = ZC_EXIT_OK;
    size_t n = 0, others = 0;
    if (zc_mnts_read(&mnts, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    zc_autofree char **points = calloc(mnts.n + 1, sizeof(*points));
    for (size_t i = mnts.n; points && i-- > 0;) {
        const struct zc_mnt *m = &mnts.m[i];
        if (!zc_mnt_is_ours(m))
            continue;
        if (geteuid() != 0 && geteuid() != m->uid)
            others++;
        else if (zc_mnt_is_ours(zc_mnts_at(&mnts, m->point)))
            points[n++] = m->point;
        else
            status = zc_cli_fail(ZC_EXIT_FAIL,
                                 "a mount of zcache at '%s' is hidden by another mount: unmount "
                                 "that one first",
                                 m->point);
    }
    if (!points)
        status = zc_cli_fail(ZC_EXIT_FAIL, "no memory");
    else if (n == 0 && status == ZC_EXIT_OK)
        puts(others ? "all mounts of zcache here belong to other users"
                    : "nothing is mounted by zcache");
    int s = n ? umount_run(points, n, o, true) : ZC_EXIT_OK;
    zc_mnts_free(&mnts);
    return s != ZC_EXIT_OK ? s : status;
}

int zc_cmd_umount(int argc, char **argv)
{
    struct umount_opts o = {.timeout = 60 * ZC_NS_PER_S};
    struct zc_opt_args args = {0};
    struct zc_error err = {0};
    int status = ZC_EXIT_OK;
    if (zc_opt_parse(zc_umount_table, false, argc, argv, &o, &args, &err) < 0) {
        status = zc_cli_usage("umount", &err);
    } else if (args.help) {
        status = ZC_EXIT_HELP;
    } else if (args.n_pos == 0 && !o.all) {
        zc_error_set(&err, -EINVAL, "umount takes a MOUNTPOINT, or --all");
        status = zc_cli_usage("umount", &err);
    } else if (args.n_pos && o.all) {
        zc_error_set(&err, -EINVAL, "--all takes no MOUNTPOINT");
        status = zc_cli_usage("umount", &err);
    } else if (o.drain && o.lazy) {
        zc_error_set(&err, -EINVAL,
                     "--drain waits for the other nodes, --lazy for nobody: give one of them");
        status = zc_cli_usage("umount", &err);
    } else if (o.force && o.lazy) {
        zc_error_set(&err, -EINVAL,
                     "--force ends the daemon, --lazy leaves it to its readers: give one of them");
        status = zc_cli_usage("umount", &err);
    } else {
        o.patient = zc_opt_given(zc_umount_table, &args, "timeout");
        status = o.all ? umount_all(&o) : umount_run(args.pos, args.n_pos, &o, false);
    }
    zc_opt_args_free(&args);
    return status;
}
