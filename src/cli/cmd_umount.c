/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache umount`: the kernel unmounts, which ends the daemon; then waits for the daemon's process,
 * through a descriptor of it that was opened before, so that a number used again is never mistaken
 * for it. A large cache takes minutes to remove. The daemon goes on with that by itself, and so the
 * command waits for it only as long as it was told to, or a moment.
 */
#include "data/cache/cache.h"
#include "cli/cli.h"
#include "control/client/client.h"
#include "cli/holders.h"
#include "cli/mounts.h"
#include "cli/unsent.h"
#include "cli/upload_progress.h"
#include "control/client/ctl_path.h"
#include "control/client/exit_note.h"
#include "control/client/job.h"
#include "control/client/place.h"
#include "control/client/successor.h"
#include "control/client/target.h"

#include "base/json.h"
#include "base/path.h"
#include "base/pidfd.h"
#include "base/proc.h"
#include "base/text.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>

#define UMOUNT_HOLDERS 10
#define UMOUNT_LOOK_NS (ZC_NS_PER_S / 4)
#define UMOUNT_REMOVAL_NS (3 * ZC_NS_PER_S)
#define UMOUNT_DRAIN_NS (3600 * ZC_NS_PER_S)
#define UMOUNT_SILENCE_NS (2 * ZC_NS_PER_S)
#define UMOUNT_TELL_NS (5 * ZC_NS_PER_S)
#define UMOUNT_UPGRADE_NS (10 * ZC_NS_PER_S)
#define UMOUNT_AGAIN_NS (4 * ZC_NS_PER_S) /* for a daemon to make its socket again */
#define UMOUNT_UNSEEN_NS                                                                           \
    (2 * ZC_NS_PER_S) /* for a reference to the mount that /proc does not show */
#define UMOUNT_RETRY_US (50 * 1000)

static const struct zc_opt umount_rows[] = {
    {"all", 'a', ZC_OPT_FLAG, ZC_CLI(all), NULL,
     "Unmount all mounts of this user (as root, of all users), and stop this user's servers."},
    {"force", 'f', ZC_OPT_FLAG, ZC_CLI(force), NULL,
     "Unmount even if the mount is in use; its readers get errors."},
    {"lazy", 'l', ZC_OPT_FLAG, ZC_CLI(lazy), NULL,
     "Detach the mount immediately, and stop the daemon after its last use. Does not wait."},
    {"drain", 0, ZC_OPT_FLAG, ZC_CLI(drain), NULL,
     "First let the other nodes of the cluster fetch the files that this node owns."},
    {"timeout", 0, ZC_OPT_DURATION, ZC_CLI(timeout), "TIME",
     "How long to wait for the daemon to exit and remove its cache, or with --drain for the other "
     "nodes. Default: 60s; 3s for the removal of the cache; 1h for other nodes.",
     0, 86400 * (uint64_t)ZC_NS_PER_S},
};
const struct zc_opt_table zc_umount_table = {umount_rows, ZC_ARRAY_SIZE(umount_rows)};

/* Was the timeout given? Then it holds for the removal of the cache, too. */
static bool umount_patient(const struct zc_cli *c)
{
    return zc_opt_given(zc_umount_table, &c->args, "timeout");
}

/* Lists the applications that use the mount, in an error message. Returns false if none is seen. */
static bool umount_report_holders(const char *point, pid_t daemon)
{
    zc_autobuf struct zc_buf b = {0};
    size_t n = zc_holders(point, daemon, UMOUNT_HOLDERS, &b);
    if (n == 0)
        return false;
    zc_cli_fail_line(0, "'%s' is in use by %zu process%s; --force unmounts it anyway", point, n,
                     n == 1 ? "" : "es");
    fputs(b.p, stderr);
    if (n > UMOUNT_HOLDERS)
        fprintf(stderr, "  and %zu more\n", n - UMOUNT_HOLDERS);
    return true;
}

enum umount_end { UMOUNT_ENDED, UMOUNT_REMOVING, UMOUNT_HELD, UMOUNT_LATE };

/* A mount on its way out: umount_begin has the kernel unmount it, umount_end waits for its daemon. */
struct umount_job {
    struct zc_mnts mnts; /* the mount table before the unmount */
    const struct zc_mnt *mnt;
    char *point;
    unsigned major, minor; /* of the mount's device */
    char *sock;            /* of the daemon; NULL: none was found */
    uid_t uid;             /* the mounting user */
    pid_t pid;
    int pidfd;
    json_t *status; /* as the daemon told it before; NULL: it did not */
    bool server;    /* there is no mount, and a signal stops the daemon */
    bool drains;
    int64_t since_ns; /* when the mount had gone; 0: nobody is waited for */
    int exit;
};

static int64_t umount_drain_ns(const struct zc_cli *c)
{
    return umount_patient(c) ? c->timeout : UMOUNT_DRAIN_NS;
}

/* Waits for a daemon whose process cannot be watched: until its socket is gone. */
static enum umount_end umount_wait_socket(const char *sock, int64_t end)
{
    while (sock && (access(sock, F_OK) == 0 || zc_target_listens(sock))) {
        if (zc_now_ns() >= end)
            return UMOUNT_LATE;
        usleep(20 * 1000);
    }
    return UMOUNT_ENDED;
}

/* Tells why the command waits, if the kernel has not ended the daemon's session. An overlay keeps a
 * private copy of the mount, which no mount table shows. Returns true if it has told. */
static bool umount_explain_wait(const struct umount_job *j)
{
    if (j->server || j->drains || zc_cache_is_shutting_down(j->pid))
        return false;
    zc_cli_note("'%s' is unmounted; waiting for its daemon, which runs while the kernel uses "
                "the file system: unmount any overlay or other mount that is based on it",
                j->point);
    return true;
}

/* Waits until the daemon is gone. holders: who else has the mount, for UMOUNT_HELD. */
static enum umount_end umount_wait(const struct umount_job *d, const struct zc_cli *c,
                                   struct zc_buf *holders)
{
    int64_t timeout = c->timeout + (d->drains ? umount_drain_ns(c) : 0);
    int64_t began = d->since_ns, end = began + timeout, removal = 0, asked = began, told = 0,
            looked = 0;
    bool seen = false, explained = false, patient = umount_patient(c);
    if (d->pidfd < 0)
        return umount_wait_socket(d->sock, end);
    for (;;) {
        int64_t now = zc_now_ns();
        if (zc_pidfd_wait(d->pidfd, ZC_MIN(end - now, UMOUNT_LOOK_NS)))
            return UMOUNT_ENDED;
        now = zc_now_ns();
        if (now - asked >= UMOUNT_SILENCE_NS) {
            asked = now;
            if (upload_progress_report(d->sock, &told) && !patient)
                end = now + timeout;
        }
        bool removing = zc_cache_removing(d->pid);
        if (removing && removal == 0)
            removal = now;
        if (removing && (now >= end || (!patient && now - removal >= UMOUNT_REMOVAL_NS)))
            return UMOUNT_REMOVING;
        bool look = now >= end || (!patient && now - began >= UMOUNT_SILENCE_NS);
        /* Once the daemon is ending, its mount is gone, and another one may have its device's number. On
           a busy machine it takes a moment to notice: so what was seen must be seen again. */
        if (look && now >= looked + UMOUNT_SILENCE_NS && !removing && !c->drain &&
            !zc_cache_is_shutting_down(d->pid)) {
            zc_buf_reset(holders);
            bool held = zc_holders_mounted(d->major, d->minor, UMOUNT_HOLDERS, holders) > 0;
            if (held && (seen || now >= end))
                return UMOUNT_HELD;
            seen = held;
            looked = now;
        }
        if (now >= end)
            return UMOUNT_LATE;
        if (!explained && !seen && !told && !removing && now - began >= UMOUNT_TELL_NS)
            explained = umount_explain_wait(d);
    }
}

/* The value tells the daemon that it is to end with its mount. */
static int umount_signal(int pidfd, int value)
{
    siginfo_t info = {.si_signo = SIGTERM, .si_code = SI_QUEUE};
    info.si_value.sival_int = value;
    return zc_pidfd_signal(pidfd, SIGTERM, &info);
}

/* Has the daemon end as by SIGTERM, which hands over first. The signal tells how long that may
   take. Returns the exit status, or -EBUSY if the daemon has exited, perhaps for a successor. */
static int umount_signal_drain(const char *point, int pidfd, int64_t time_ns)
{
    int r = pidfd < 0 ? -1 : umount_signal(pidfd, (int)ZC_MAX(time_ns / ZC_NS_PER_S, (int64_t)1));
    if (r < 0 && pidfd >= 0 && errno == ESRCH)
        return -EBUSY;
    if (r < 0)
        return zc_cli_fail_line(ZC_EXIT_FAIL,
                                "cannot signal the daemon of '%s' to drain (%s): unmount without "
                                "--drain, or where the daemon runs",
                                point,
                                pidfd < 0 ? "its process is not visible in this PID namespace"
                                          : strerror(errno));
    return ZC_EXIT_OK;
}

/* Returns the exit status, or -EBUSY without an error message. A daemon that is handing over has
 * left its cluster, so its successor must drain. */
static int umount_drain(const struct umount_job *j, const struct zc_cli *c)
{
    if (zc_successor_find(&j->mnts, j->mnt, j->pid, UMOUNT_UPGRADE_NS, NULL) ||
        (!c->force && zc_holders(j->point, j->pid, 0, NULL) > 0))
        return -EBUSY;
    int r = umount_signal_drain(j->point, j->pidfd, umount_drain_ns(c));
    if (r == ZC_EXIT_OK && !zc_pidfd_wait(j->pidfd, UMOUNT_SILENCE_NS))
        zc_cli_note("'%s': draining this node's data to the other nodes", j->point);
    return r;
}

/* Waits until the daemon answers, as long as the command may take. A daemon that was stopped would keep
   the unmount, and all who look at the mount, waiting. */
static bool umount_answers(const char *sock, const struct zc_cli *c)
{
    int64_t end = zc_now_ns() + (umount_patient(c) ? c->timeout : 0);
    while (!zc_client_answers(sock)) {
        if (zc_now_ns() >= end)
            return false;
    }
    return true;
}

/* Ends a daemon that does not answer. What it had not sent yet is on the local disk. */
static void umount_kill(const char *point, pid_t pid, int pidfd)
{
    if (pidfd < 0 || zc_pidfd_signal(pidfd, SIGKILL, NULL) < 0)
        return;
    zc_cli_note("'%s': the daemon (process %d) did not answer and was killed; the next mount "
                "with this cache resumes its uploads",
                point, (int)pid);
}

/* If a handover has completed since the daemon was identified, makes the job wait for the successor,
 * which has the remaining uploads, and returns true. A new mount at this place may have had an upgrade
 * too, but it has another cache. */
static bool umount_follow_successor(struct umount_job *j)
{
    zc_autosuccessor struct zc_successor next = {.pidfd = -1};
    if (!j->status || j->server || !zc_successor_find(&j->mnts, j->mnt, j->pid, 0, &next) ||
        !zc_json_is(next.status, "cache.dir", zc_json_text(j->status, "cache.dir")))
        return false;
    zc_cleanup_close(&j->pidfd);
    free(j->sock);
    j->sock = zc_steal_ptr(&next.socket);
    j->pid = next.pid;
    j->pidfd = zc_steal_fd(&next.pidfd);
    return true;
}

/* Fails if the daemon, which has exited, has left files that the store does not have. */
static int umount_ended(const struct umount_job *j)
{
    zc_autounsent struct zc_unsent left = {0};
    zc_autofree char *cache_dir = unsent_cache_dir_of(j->status);
    zc_autofree char *dir =
        zc_text_format("%s" ZC_STAGING_SUFFIX, zc_json_text(j->status, "cache.dir"));
    if (cache_dir && dir && json_object_get(j->status, "stage"))
        zc_unsent_read(dir, &left, NULL);
    struct zc_unsent_tally tally = {0};
    struct zc_error err = {0};
    if (left.n)
        zc_unsent_count_files(left.dirs[0].files, &tally);
    if (zc_unsent_verdict(&tally, cache_dir, &err) == 0)
        return ZC_EXIT_OK;
    return zc_cli_fail_line(ZC_EXIT_FAIL, "'%s' is unmounted, but %s", j->point, err.text);
}

/* Adds the unmounted instances in the mount's cache directory to `all`. If the daemon has not named
 * that directory, as after a crash, it searches the one that a new mount would use. */
static void umount_find_unsent(const struct umount_job *j, struct zc_unsent *all)
{
    zc_autofree char *cache_dir = unsent_cache_dir_of(j->status);
    if (!j->point || (!cache_dir && unsent_cache_dir(NULL, &cache_dir, NULL) < 0))
        return;
    unsent_find(cache_dir, j->uid, all);
}

static void umount_job_free(struct umount_job *j)
{
    zc_mnts_free(&j->mnts);
    free(j->point);
    free(j->sock);
    json_decref(j->status);
    if (j->pidfd >= 0)
        close(j->pidfd);
}

/* Finds the daemon when no socket leads to it. The folder of the socket may just have been removed: then the
   daemon makes it again, unless it is of an earlier release. */
static void umount_lost(const struct zc_mnts *mnts, const struct zc_mnt *m, struct umount_job *j)
{
    int64_t until = zc_now_ns() + UMOUNT_AGAIN_NS;
    j->pid = zc_target_lost(mnts, m);
    j->pidfd = j->pid ? zc_pidfd_open(j->pid) : -1;
    while (j->pidfd >= 0 && zc_now_ns() < until && !zc_pidfd_wait(j->pidfd, 100 * ZC_NS_PER_MS)) {
        int pidfd;
        zc_autofree char *sock = zc_target_socket(mnts, m, NULL);
        pid_t pid = sock ? zc_client_pid(sock, &pidfd) : 0;
        if (!pid)
            continue;
        close(j->pidfd);
        free(j->sock);
        j->sock = zc_steal_ptr(&sock);
        j->pid = pid;
        j->pidfd = pidfd;
        break;
    }
}

/* Which mount it is, and who serves it. -EINVAL: there is none. */
static int umount_find(const char *path, struct umount_job *j, struct zc_error *err)
{
    const struct zc_mnt *m = j->mnt =
        zc_mnts_read_with_servers(&j->mnts, err) < 0 ? NULL : zc_target_mount(&j->mnts, path, err);
    if (!m)
        return err->code;
    if (geteuid() != 0 && geteuid() != m->uid)
        return zc_error_set(
            err, -EPERM, "'%s' was mounted by user %u, and only that user and root may unmount it",
            m->point, (unsigned)m->uid);
    j->point = strdup(m->point);
    j->uid = m->uid;
    j->server = m->server;
    j->major = m->major;
    j->minor = m->minor;
    j->sock = zc_target_socket(&j->mnts, m, NULL);
    j->pid = j->sock ? zc_client_pid(j->sock, &j->pidfd) : 0;
    if (j->pid == 0)
        umount_lost(&j->mnts, m, j);
    return j->point ? 0 : zc_error_set(err, -ENOMEM, "no memory");
}

/* Is there a daemon that programs write to, although it is not seen from here? One that is dead answers no
   statvfs(2), which waits while the keeper has the mount. A waiting call would keep the mount busy, so a
   child process makes it, which can be killed. */
static bool umount_hides(const struct umount_job *j)
{
    struct statvfs st;
    int64_t kill_at = zc_now_ns() + UMOUNT_SILENCE_NS;
    int status = 1;
    pid_t child = j->pid || j->server ? -1 : fork();
    if (child == 0)
        _exit(statvfs(j->point, &st) == 0 && !(st.f_flag & ST_RDONLY) ? 0 : 1);
    while (child > 0 && waitpid(child, &status, WNOHANG) == 0 &&
           zc_now_ns() < kill_at + UMOUNT_SILENCE_NS) {
        if (zc_now_ns() >= kill_at)
            kill(child, SIGKILL);
        usleep(2000);
    }
    return status == 0;
}

/* Its mount has gone from here. If it is nowhere else, the daemon is ending, and nobody knows when it has. */
static int umount_hidden(const struct umount_job *j)
{
    zc_autobuf struct zc_buf holders = {0};
    if (zc_holders_mounted(j->major, j->minor, 1, &holders) > 0)
        return ZC_EXIT_OK;
    return zc_cli_fail_line(
        ZC_EXIT_FAIL,
        "'%s' is unmounted, but its daemon is not visible in this PID namespace, "
        "and may still be uploading: unmount in the container where it runs",
        j->point);
}

/* Is the mount still where the daemon has made it? Then it was only bound to the other place, and its
   daemon is needed. */
static bool umount_remains(const struct umount_job *j)
{
    zc_automnts struct zc_mnts mnts = {0};
    const char *made = zc_json_text(j->status, "mountpoint");
    if (strcmp(made, j->point) == 0 || zc_mnts_read(&mnts, NULL) < 0)
        return false;
    for (size_t i = 0; i < mnts.n; i++) {
        const struct zc_mnt *m = &mnts.m[i];
        if (strcmp(m->point, made) == 0 && m->major == j->major && m->minor == j->minor)
            return true;
    }
    return false;
}

/* The mount is out of sight, or drains: sees to it that its daemon ends. */
static void umount_let_go(struct umount_job *j, const struct zc_cli *c, bool silent)
{
    if (silent)
        umount_kill(j->point, j->pid, j->pidfd);
    else if (c->force && j->pidfd >= 0 && !j->server)
        umount_signal(j->pidfd, 0);
    if (j->pid)
        j->since_ns = zc_now_ns();
    else if (j->sock) /* nobody answers there: its daemon was killed */
        unlink(j->sock);
}

static enum zc_unmount umount_mode(const struct zc_cli *c)
{
    if (c->abort_connection)
        return ZC_UNMOUNT_ABORT;
    return c->force || c->lazy ? ZC_UNMOUNT_DETACH : ZC_UNMOUNT_IDLE;
}

/* Unmounts, or stops a server. SIGINT stops it without draining, as an unmount does. */
static int umount_stop(const struct umount_job *j, const struct zc_cli *c, struct zc_error *err)
{
    if (!j->server)
        return zc_place_unmount(j->point, umount_mode(c), err);
    if (j->pid == 0 || (j->pidfd >= 0 && zc_pidfd_signal(j->pidfd, SIGINT, NULL) == 0))
        return 0;
    return zc_error_set(err, -EPERM,
                        "cannot signal the server '%s' from here: stop it in the container where "
                        "it runs",
                        j->point);
}

/* Returns the exit status, or -EBUSY without an error message. The caller frees the job. */
static int umount_attempt(const char *path, const struct zc_cli *c, struct umount_job *j)
{
    struct zc_error err = {0};
    *j = (struct umount_job){.pidfd = -1};
    int r = umount_find(path, j, &err);
    if (r < 0) /* The kernel unmounts a mount and its copies in shared folders together. */
        return r == -EINVAL && c->all ? ZC_EXIT_OK : zc_cli_fail_line(ZC_EXIT_FAIL, "%s", err.text);
    bool asks = j->sock && j->pid != 0 && !c->lazy, silent = asks && !umount_answers(j->sock, c);
    bool hides = !c->lazy && !c->force && umount_hides(j);
    if (silent && !c->force)
        return zc_cli_fail_line(ZC_EXIT_FAIL,
                                "'%s': the daemon (process %d) does not answer; --force ends it",
                                j->point, (int)j->pid);
    if (asks && !silent)
        j->status = zc_client_json(j->sock, ZCACHE_CONTROL_STATUS, NULL, NULL);
    zc_exit_note_take(j->sock, NULL); /* of an earlier daemon */
    zc_job_release_mount(j->pid);
    j->drains = c->drain && j->pid != 0 && !silent;
    r = j->drains ? umount_drain(j, c) : umount_stop(j, c, &err);
    /* While another daemon takes the mount over, it is busy. */
    if (r == -EBUSY && j->pid &&
        zc_successor_find(&j->mnts, j->mnt, j->pid, UMOUNT_UPGRADE_NS, NULL)) {
        umount_job_free(j);
        return umount_attempt(path, c, j);
    }
    if (r != 0)
        return r > 0 || r == -EBUSY ? r : zc_cli_fail_line(ZC_EXIT_FAIL, "%s", err.text);
    if (c->lazy || (!j->drains && umount_remains(j)))
        return ZC_EXIT_OK;
    if (!j->drains)
        umount_follow_successor(j);
    umount_let_go(j, c, silent);
    return hides ? umount_hidden(j) : ZC_EXIT_OK;
}

static bool umount_daemon_holds(const struct umount_job *j)
{
    char found[PATH_MAX];
    return j->pid > 0 && zc_proc_uses(j->pid, j->point, found);
}

/* Handles a mount that stays busy. Returns the exit status. */
static int umount_busy(const struct umount_job *j, const struct zc_cli *c)
{
    if (c->read_only_if_busy &&
        mount(NULL, j->point, NULL, MS_REMOUNT | MS_RDONLY | MS_NOSUID | MS_NODEV, NULL) == 0)
        return zc_cli_fail_line(ZC_EXIT_OK, "'%s' is in use, and was remounted read-only",
                                j->point);
    if (umount_report_holders(j->point, j->pid))
        return ZC_EXIT_FAIL;
    char found[PATH_MAX];
    if (zc_proc_uses(getpid(), j->point, found))
        return zc_cli_fail_line(
            ZC_EXIT_FAIL,
            "'%s' is in use by this command itself, which has %s open: redirect its "
            "input and output elsewhere, or use --force",
            j->point, found);
    if (umount_daemon_holds(j))
        return zc_cli_fail_line(
            ZC_EXIT_FAIL, "'%s' is in use by its daemon (process %d); try again, or use --force",
            j->point, (int)j->pid);
    return zc_cli_fail_line(
        ZC_EXIT_FAIL,
        "'%s' is in use by a process that is not visible here, or contains another "
        "mount; --force unmounts it anyway",
        j->point);
}

/* Unmounts, and retries while the mount is busy although no application is seen to use it. The
 * daemon references its own mount for the kernel view and for crash recovery, and so does any
 * stat(2) in progress. Each attempt identifies the mount again, because it may have been replaced.
 * Returns the exit status. The caller frees the job in any case. */
static int umount_begin(const char *path, const struct zc_cli *c, struct umount_job *j)
{
    int r = umount_attempt(path, c, j);
    int64_t unseen_since = zc_now_ns(), end = unseen_since + c->timeout;
    while (r == -EBUSY) {
        int64_t now = zc_now_ns();
        if (umount_daemon_holds(j))
            unseen_since = now;
        bool late = now >= ZC_MIN(end, unseen_since + UMOUNT_UNSEEN_NS);
        if (late || j->pid == 0 || zc_holders(j->point, j->pid, 0, NULL) > 0)
            return umount_busy(j, c);
        umount_job_free(j);
        usleep(UMOUNT_RETRY_US);
        r = umount_attempt(path, c, j);
    }
    return r;
}

/* Reports the daemon's exit note, if it has left one. Returns the exit status. */
static int umount_report_note(const struct umount_job *j)
{
    struct zc_error note;
    if (zc_exit_note_take(j->sock, &note) == 0)
        return ZC_EXIT_OK;
    return zc_cli_fail_line(ZC_EXIT_FAIL, "'%s' is unmounted, but %s", j->point, note.text);
}

/* Fails if a daemon that was to drain has died instead. Only then does it leave a dead socket. */
static int umount_check_drain(const struct umount_job *j)
{
    zc_autobuf struct zc_buf point = {0};
    if (!j->drains || !j->sock || access(j->sock, F_OK) < 0 || zc_client_pid(j->sock, NULL) != 0)
        return ZC_EXIT_OK;
    zc_text_add_shell_word(&point, j->point);
    return zc_cli_fail_line(ZC_EXIT_FAIL,
                            "the daemon of '%s' died during the drain, so the other nodes may lack "
                            "its data; to remove what it has left, run: zcache umount %s",
                            j->point, point.failed ? "MOUNTPOINT" : point.p);
}

/* Returns the exit status. */
static int umount_end(struct umount_job *j, const struct zc_cli *c)
{
    zc_autobuf struct zc_buf holders = {0};
    enum umount_end end = umount_wait(j, c, &holders);
    /* A handover ends the daemon, and passes neither a drain nor a signal on. */
    while (end == UMOUNT_ENDED && umount_follow_successor(j)) {
        int64_t left_ns = j->since_ns + umount_drain_ns(c) - zc_now_ns();
        if (j->drains && umount_signal_drain(j->point, j->pidfd, left_ns) == ZC_EXIT_FAIL)
            return ZC_EXIT_FAIL;
        if (!j->drains && c->force && j->pidfd >= 0)
            umount_signal(j->pidfd, 0);
        end = umount_wait(j, c, &holders);
    }
    if (end == UMOUNT_ENDED && umount_check_drain(j) != ZC_EXIT_OK)
        return ZC_EXIT_FAIL;
    if (end == UMOUNT_REMOVING)
        zc_cli_note("'%s' is unmounted; its cache is being removed in the background", j->point);
    if (end == UMOUNT_ENDED || end == UMOUNT_REMOVING) {
        int noted = umount_report_note(j), ended = umount_ended(j);
        return ZC_MAX(noted, ended);
    }
    char who[40] = "";
    if (j->pid > 0)
        snprintf(who, sizeof(who), " (process %d)", (int)j->pid);
    if (end == UMOUNT_LATE)
        return zc_cli_fail_line(
            ZC_EXIT_FAIL, "'%s' is unmounted, but its daemon%s has not exited yet", j->point, who);
    zc_cli_fail_line(
        0,
        "'%s' is unmounted, but its daemon%s still serves the same mount in containers or "
        "at other paths:",
        j->point, who);
    fputs(holders.p, stderr);
    return ZC_EXIT_FAIL;
}

/* A working directory in a mount would keep it busy, so this leaves such a directory and returns its
 * path, which the caller frees. Otherwise it returns NULL. */
static char *umount_leave_mounts(void)
{
    zc_automnts struct zc_mnts mnts = {0};
    zc_autofree char *cwd = getcwd(NULL, 0);
    if (!cwd || zc_mnts_read(&mnts, NULL) < 0)
        return NULL;
    for (size_t i = 0; i < mnts.n; i++) {
        if (zc_mnt_is_ours(&mnts.m[i]) && zc_path_below(cwd, mnts.m[i].point))
            return chdir("/") == 0 ? zc_steal_ptr(&cwd) : NULL;
    }
    return NULL;
}

/* All are unmounted before any daemon is waited for: one that still sends files holds up no other
   one, and the daemon of a mount that is in two places ends once both are gone. With --all a line
   is printed for each that went well. */
static int umount_run(char *const *paths, size_t n, const struct zc_cli *c)
{
    zc_autofree struct umount_job *jobs = calloc(n + 1, sizeof(*jobs));
    zc_autounsent struct zc_unsent unmounted = {0};
    zc_autofree char *cwd = umount_leave_mounts();
    int status = ZC_EXIT_OK;
    if (!jobs)
        return -ENOMEM;
    for (size_t i = 0; i < n; i++) {
        bool relative = cwd && *paths[i] && *paths[i] != '/' && !zc_is_server_name(paths[i]);
        zc_autofree char *path =
            relative ? zc_text_format("%s/%s", cwd, paths[i]) : strdup(paths[i]);
        jobs[i] = (struct umount_job){.pidfd = -1};
        jobs[i].exit = path ? umount_begin(path, c, &jobs[i])
                            : zc_cli_fail_line(ZC_EXIT_FAIL, "out of memory");
    }
    for (size_t i = 0; i < n; i++) {
        int one = jobs[i].since_ns ? umount_end(&jobs[i], c) : jobs[i].exit;
        if (one == ZC_EXIT_OK && c->all) {
            zc_text_print_escaped(stdout, paths[i]);
            puts(jobs[i].server ? ": stopped" : ": unmounted");
        }
        fflush(stdout);
        status = ZC_MAX(status, one);
    }
    for (size_t i = 0; i < n; i++) {
        umount_find_unsent(&jobs[i], &unmounted);
        umount_job_free(&jobs[i]);
    }
    unsent_warn(&unmounted);
    return status;
}

/* ------------------------------------------------------------------ all mounts */

/* Containers may share a socket directory. Like their mounts, their servers are left alone. */
static bool umount_server_is_local(const struct zc_mnt *server)
{
    pid_t pid;
    free(zc_target_daemon(server->uid, server->point, &pid));
    return pid == 0 || zc_proc_shares(pid, "mnt");
}

/* Mounts that are seen from here. The youngest comes first: it may lie in an older one. */
static int umount_all(struct zc_cli *c)
{
    zc_automnts struct zc_mnts mnts = {0};
    int status = ZC_EXIT_OK;
    size_t n = 0, others = 0;
    if (zc_mnts_read_with_servers(&mnts, &c->err) < 0)
        return c->err.code;
    zc_autofree char **points = calloc(mnts.n + 1, sizeof(*points));
    if (!points)
        return -ENOMEM;
    for (size_t i = mnts.n; i-- > 0;) {
        const struct zc_mnt *m = &mnts.m[i];
        if (!zc_mnt_is_ours(m) || zc_mnt_is_inner_view(&mnts, m) ||
            (m->server && !umount_server_is_local(m)))
            continue;
        if (geteuid() != 0 && geteuid() != m->uid)
            others++;
        else if (zc_mnt_is_ours(zc_mnts_at(&mnts, m->point)))
            points[n++] = m->point;
        else
            status =
                zc_cli_fail_line(ZC_EXIT_FAIL,
                                 "a mount of zcache at '%s' is hidden by another mount: unmount "
                                 "that one first",
                                 m->point);
    }
    if (n == 0 && status == ZC_EXIT_OK)
        zc_mounted_none(others);
    int s = umount_run(points, n, c);
    return s != ZC_EXIT_OK ? s : status;
}

/* ------------------------------------------------------------------ the two ways to call it */

int zc_cmd_umount(struct zc_cli *c)
{
    if (c->args.n_pos == 0 && !c->all)
        return zc_cli_usage(c, "umount takes a MOUNTPOINT, or --all");
    if (c->args.n_pos && c->all)
        return zc_cli_usage(c, "--all takes no MOUNTPOINT");
    if (c->drain && c->lazy)
        return zc_cli_usage(
            c, "--drain waits for the other nodes, and --lazy does not wait: give one of them");
    if (c->force && c->lazy)
        return zc_cli_usage(
            c, "--force stops the daemon, and --lazy keeps it for its readers: give one of them");
    return c->all ? umount_all(c) : umount_run(c->args.pos, c->args.n_pos, c);
}

/* umount(2) alone returns while the daemon still sends what programs wrote; a machine that is then shut
   down loses it. So umount(8) and systemd call this. */
int zc_cmd_umount_helper(struct zc_cli *c)
{
    char *point = NULL;
    for (int i = 1; i < c->argc; i++) {
        char *a = c->argv[i];
        bool flags = a[0] == '-' && a[1] && strspn(a + 1, "flnrv") == strlen(a + 1);
        if (a[0] != '-' && !point) {
            point = a;
        } else if (strcmp(a, "-N") == 0 && i + 1 < c->argc) {
            if (zc_cli_enter(c->argv[++i], &c->err) < 0)
                return ZC_EXIT_USAGE;
        } else if (strcmp(a, "-t") == 0 && i + 1 < c->argc) {
            i++;
        } else if (flags) {
            c->lazy |= strchr(a, 'l') != NULL;
            c->force |= strchr(a, 'f') != NULL;
            c->read_only_if_busy |= strchr(a, 'r') != NULL;
        } else {
            return zc_cli_usage(
                c, "umount.zcache: '%.100s' is not understood; it is called by umount(8)", a);
        }
    }
    if (!point)
        return zc_cli_usage(c,
                            "umount.zcache: a mount point is missing; it is called by umount(8)");
    c->abort_connection = c->force;
    return umount_run(&point, 1, c);
}
