/* SPDX-License-Identifier: Apache-2.0 */
/* FUSE session lifecycle: mounting, serving, unmounting and statistics. */
#include "base/fusermount.h"
#include "base/host.h"
#include "base/log.h"
#include "base/proc.h"
#include "base/thread.h"
#include "fs/fuse/caller_mounts.h"
#include "fs/fuse/flock.h"
#include "fs/fuse/overlay.h"
#include "fs/fuse/readers.h"
#include "fs/fuse/recovery.h"
#include "fs/fuse/waits.h"
#include "fs/locks/locks.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

static void fuse_log_line(enum fuse_log_level level, const char *fmt, va_list ap)
{
    char line[512];
    int n = vsnprintf(line, sizeof(line), fmt, ap);
    if (n > 0 && (size_t)n < sizeof(line) && line[n - 1] == '\n')
        line[n - 1] = '\0';
    int e = errno; /* libfuse reads errno after it has logged a failure */
    zc_log_at(level <= FUSE_LOG_ERR ? ZC_LOG_WARN : ZC_LOG_DEBUG, "libfuse: %s", line);
    errno = e;
}

/* Adds a mount option, and escapes the commas and backslashes in its value. */
static int fuse_add_escaped(struct fuse_args *args, const char *option, const char *value)
{
    char text[4096 + 256];
    size_t n = (size_t)snprintf(text, sizeof(text), "-o%s", option);
    for (const char *s = value; *s && n + 3 < sizeof(text); s++) {
        if (*s == ',' || *s == '\\')
            text[n++] = '\\';
        text[n++] = *s;
    }
    text[n] = '\0';
    return fuse_opt_add_arg(args, text);
}

static int fuse_args(struct zc_fuse *f, struct fuse_args *args)
{
    if (fuse_opt_add_arg(args, "zcache") ||
        fuse_opt_add_arg(args, f->cfg.writable ? "-orw" : "-oro") ||
        fuse_opt_add_arg(args, "-onosuid,nodev,default_permissions,subtype=zcache") ||
        fuse_add_escaped(args, "fsname=", f->cfg.fsname) ||
        (f->cfg.context && fuse_add_escaped(args, "", f->cfg.context)) ||
        (f->cfg.noexec && fuse_opt_add_arg(args, "-onoexec")) ||
        (f->cfg.allow_other && fuse_opt_add_arg(args, "-oallow_other")))
        return -ENOMEM;
    return 0;
}

/* Returns the likely cause of a mount that has failed without a message from fusermount3. */
static const char *fuse_mount_hint(const struct zc_fuse *f, int e)
{
    char helper[PATH_MAX];
    if (f->cfg.context && e == EINVAL)
        return "the kernel rejects the SELinux options: is SELinux enabled, and does it know the "
               "label?";
    if (access("/dev/fuse", F_OK) < 0)
        return "there is no /dev/fuse: run 'modprobe fuse', or start the container with --device "
               "/dev/fuse; 'zcache serve' needs no FUSE";
    if (geteuid() == 0)
        return "a container needs the right to mount: --cap-add SYS_ADMIN, or a helper that mounts "
               "at /dev/fd/N; 'zcache serve' needs neither";
    if (eaccess("/dev/fuse", R_OK | W_OK) < 0)
        return "this user may not open /dev/fuse";
    if (!zc_fusermount_find(helper))
        return "fusermount3 is not in PATH: install the package fuse3, or run zcache and its "
               "readers under 'unshare -Urm'";
    return zc_fusermount_remedy(f->mountpoint);
}

/* Mounts, and returns true on success. Otherwise errno is libfuse's, and `message` has the last
 * line of fusermount3, if any. That program reports to standard error, which a daemon does not
 * have, so the descriptor is redirected meanwhile. Log lines of that time are passed on. */
static bool fuse_mount_capturing(struct zc_fuse *f, const char *point, struct zc_error *message)
{
    zc_autoclose int saved = geteuid() == 0 ? -1 : fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    zc_autoclose int capture = saved < 0 ? -1 : memfd_create("fusermount3", MFD_CLOEXEC);
    if (capture < 0 || dup2(capture, STDERR_FILENO) < 0)
        return fuse_session_mount(f->se, point) == 0;
    bool mounted = fuse_session_mount(f->se, point) == 0;
    int e = errno;
    dup2(saved, STDERR_FILENO);
    zc_autofree char *text = zc_proc_text("/proc/self/fd/%d", capture);
    for (char *rest = text, *line; (line = strsep(&rest, "\n"));) {
        const char *own = strstr(line, "fusermount3: ");
        if (own && !mounted)
            zc_error_set(message, -EPERM, "%s", own);
        else if (*line)
            dprintf(STDERR_FILENO, "%s\n", line);
    }
    errno = e;
    return mounted;
}

static int fuse_mount(struct zc_fuse *f, struct zc_error *err)
{
    char device[24];
    struct zc_error refusal = {0};
    int r = fuse_flock_start(f, err);
    if (r < 0)
        return r;
    fuse_open_table_new(f);
    snprintf(device, sizeof(device), "/dev/fd/%d", f->cfg.device);
    if (!fuse_mount_capturing(f, f->cfg.device < 0 ? f->mountpoint : device, &refusal)) {
        if (refusal.code)
            return zc_error_set(err, -EPERM, "cannot mount at %s: %s (%s)", f->mountpoint,
                                refusal.text, zc_fusermount_remedy(f->mountpoint));
        /* After mount(2) fails, libfuse tries fusermount3, which overwrites errno. */
        int e = geteuid() == 0 && !zc_may_mount() ? EPERM : errno;
        return zc_error_set(err, -EPERM, "cannot mount at %s: %s (%s)", f->mountpoint,
                            e ? strerror(e) : "see the log", fuse_mount_hint(f, e));
    }
    r = fuse_point_note(f);
    if (r < 0) {
        fuse_session_unmount(f->se);
        return zc_error_set(err, r, "cannot stat the mount point %s: %s", f->mountpoint,
                            strerror(-r));
    }
    if (f->cfg.locks)
        zc_locks_pause(f->cfg.locks, false);
    return 0;
}

static void fuse_init(struct zc_fuse *f)
{
    pthread_mutex_init(&f->dirs_lock, NULL);
    pthread_mutex_init(&f->point_lock, NULL);
    pthread_mutex_init(&f->pipes.lock, NULL);
    pthread_mutex_init(&f->waiting_lock, NULL);
    for (size_t i = 0; i < FUSE_DIR_BUCKETS; i++)
        zc_list_init(&f->dirs[i]);
    zc_list_init(&f->waiting);
    zc_list_init(&f->inherited);
    pthread_mutex_init(&f->orphans.lock, NULL);
    zc_list_init(&f->orphans.names);
    fuse_early_init(f);
    fuse_notifier_init(&f->expire);
    fuse_set_log_func(fuse_log_line);
    atomic_init(&f->can_pass, true);
    atomic_init(&f->passthrough, "on");
    if (f->cfg.passthrough == ZC_OFF)
        fuse_disable_passthrough(f, "--passthrough off");
    else if (geteuid() != 0 || !zc_may_mount())
        fuse_disable_passthrough(f, "needs root (CAP_SYS_ADMIN)");
    else if (zc_in_user_namespace())
        fuse_disable_passthrough(f, "needs the host's root, not that of a user namespace");
    /* The kernel opens a backing file with the application's flags, even if the daemon serves the
     * reads. With passthrough, an open with O_DIRECT would therefore fail with EIO. */
    else if (f->cfg.cache_refuses_o_direct)
        fuse_disable_passthrough(f, "the cache's file system does not support O_DIRECT");
}

static bool fuse_is_wanted(void *user, const void *request, bool claim)
{
    return claim ? fuse_wait_claim(user, request) : !fuse_wait_is_orphan(user, request);
}

/* Creates the libfuse session and the modules that it needs, without mounting. */
static int fuse_prepare(struct zc_fuse *f, struct zc_error *err)
{
    __attribute__((cleanup(fuse_opt_free_args))) struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    const struct zc_files_config files = {.vfs = f->vfs,
                                          .fetch = f->cfg.fetch,
                                          .writable = f->cfg.writable,
                                          .pass = fuse_backing_open,
                                          .unpass = fuse_backing_close,
                                          .can_pass = &f->can_pass,
                                          .is_wanted = fuse_is_wanted,
                                          .user = f,
                                          .took = &f->took,
                                          .kept_files = f->cfg.kept_files,
                                          .direct_io = f->cfg.direct_io,
                                          .direct_passthrough = f->cfg.direct_passthrough,
                                          .access_log = f->cfg.access_log};
    zc_fetch_set_passthrough(f->cfg.fetch, f->can_pass);
    f->mountpoint = strdup(f->cfg.mountpoint);
    f->callers = fuse_callers_new();
    f->caller_mounts = fuse_caller_mounts_new();
    if (!f->mountpoint || !f->callers || !f->caller_mounts || fuse_loop_new(f, &f->loop) < 0 ||
        zc_files_new(&files, &f->files) < 0 || fuse_args(f, &args) < 0 ||
        (!f->cfg.record && fuse_dir_ids_new(f) < 0))
        return zc_error_set(err, -ENOMEM, "out of memory");
    const struct fuse_lowlevel_ops ops = fuse_waits_init(f, &fuse_ops);
    f->se = fuse_session_new(&args, &ops, sizeof(ops), f);
    return f->se ? 0 : zc_error_set(err, -EINVAL, "libfuse cannot create the session");
}

/* Frees the open files and directories, which refer to the vfs. Nothing may be mounted, and
 * zc_files_end must have been called. */
static void fuse_free_handles(struct zc_fuse *f)
{
    zc_files_free(f->files);
    fuse_drop_dirs(f);
}

void zc_fuse_free(struct zc_fuse *f)
{
    if (!f)
        return;
    if (f->se)
        fuse_session_destroy(f->se);
    fuse_notifier_free(&f->expire);
    zc_worker_free(&f->early.worker);
    fuse_pipes_close(&f->pipes);
    fuse_loop_free(f->loop);
    fuse_dir_ids_free(f);
    fuse_open_table_free(f);
    free(f->callers);
    fuse_caller_mounts_free(f->caller_mounts);
    fuse_readers_free(f->readers);
    free(f->mountpoint);
    free(f);
}

int zc_fuse_new(const struct zc_fuse_config *cfg, struct zc_vfs *v, struct zc_fuse **out,
                struct zc_error *err)
{
    struct zc_fuse *f = calloc(1, sizeof(*f));
    if (!f)
        return zc_error_set(err, -ENOMEM, "out of memory");
    f->cfg = *cfg;
    f->vfs = v;
    f->locks_fd = -1;
    f->covered = cfg->covered;
    f->covered_root = cfg->covered ? cfg->covered_root : -1;
    fuse_init(f);
    int r = fuse_prepare(f, err);
    if (r == 0)
        r = cfg->record ? fuse_load(f, err) : fuse_mount(f, err);
    if (r == 0) {
        f->bdi = fuse_point_own_device(f);
        zc_files_set_device(f->files, f->bdi);
        fuse_caller_mounts_note_device(f->caller_mounts, f->bdi, false);
        fuse_caller_mounts_note_device(f->caller_mounts, makedev(f->major, f->minor), true);
        *out = f;
        /* after a failed takeover the process exits, and must not touch the mount */
    } else if (!cfg->record) {
        if (f->files)
            zc_files_end(f->files);
        fuse_free_handles(f);
        zc_fuse_free(f);
    }
    return r;
}

struct zc_files *zc_fuse_files(struct zc_fuse *f)
{
    return f->files;
}

int zc_fuse_start(struct zc_fuse *f)
{
    f->started_early = true;
    zc_thread_batch(true); /* as in zc_fuse_loop */
    int r = fuse_loop_start(f->loop);
    zc_thread_batch(false);
    return r;
}

int zc_fuse_loop(struct zc_fuse *f)
{
    f->started_early = false;
    /* The FUSE threads inherit SCHED_BATCH from this one. So a RELEASE does not preempt the
     * application that has just closed the file, and is handled together with its next open. */
    zc_thread_batch(true);
    int r = fuse_loop_run(f->loop);
    if (f->handed_over)
        return r;
    if (f->cfg.locks)
        zc_locks_fail_waiters(f->cfg.locks, -ENOTCONN);
    fuse_early_stop(f);
    fuse_early_refuse(f);
    zc_files_unmounted(f->files);
    return r;
}

/* Completes the requests that wait for the store and stops the notifier, before the session is
 * destroyed. */
static void fuse_shutdown(struct zc_fuse *f)
{
    zc_vfs_shutdown(f->vfs);
    zc_worker_end(&f->expire.worker);
    zc_worker_end(&f->expire.sweeper);
}

void zc_fuse_exit(struct zc_fuse *f)
{
    fuse_early_stop(f);
    fuse_point_detach(f); /* fails for users other than root; zc_fuse_stop then unmounts */
    fuse_shutdown(f);
    fuse_loop_end(f->loop); /* after fuse_session_exit, libfuse would drop requests unanswered */
}

/* Closes /dev/fuse, which fails all further requests. The descriptor's number stays in use, because
 * libfuse closes it with the session. */
static void fuse_disconnect(struct zc_fuse *f)
{
    zc_autoclose int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (null >= 0 && fuse_session_fd(f->se) >= 0)
        dup3(null, fuse_session_fd(f->se), O_CLOEXEC);
}

/* Unmounts a mount that was taken over, with fusermount3, as libfuse does for its own mounts. */
static void fuse_unmount_taken(struct zc_fuse *f)
{
    char *argv[] = {"fusermount3", "--unmount", "--quiet", "--lazy", "--", f->mountpoint, NULL};
    pid_t pid;
    fuse_disconnect(f); /* so that no request of fusermount3 waits for a reply */
    if (posix_spawnp(&pid, argv[0], NULL, NULL, argv, environ) == 0)
        TEMP_FAILURE_RETRY(waitpid(pid, NULL, 0));
}

void zc_fuse_stop(struct zc_fuse *f)
{
    if (f->started_early) {
        zc_fuse_exit(f);
        zc_fuse_loop(f);
    }
    zc_fuse_release_covered(f);
    fuse_shutdown(f);
    fuse_recovery_end(f);
    zc_files_end(f->files);
    zc_worker_end(&f->early.worker);
    /* The daemon unmounts by itself if it has the privilege. libfuse would unmount whatever is at
     * the path, which may be another mount. */
    bool gone = fuse_point_detach(f);
    if (!gone && f->taken_over)
        fuse_unmount_taken(f);
    else if (!gone)
        fuse_session_unmount(f->se); /* runs fusermount3 */
    fuse_disconnect(f);
    fuse_free_handles(f);
}

const struct zc_stat_table zc_fuse_stat_table = ZC_STAT_TABLE(ZC_FUSE_STATS);

void zc_fuse_get_stats(struct zc_fuse *f, struct zc_fuse_stats *out)
{
    *out = (struct zc_fuse_stats){0};
    zc_stats_add(&zc_fuse_stat_table, &f->stats, out);
    /* The fast path of open increments only opens_kept, so the totals are completed here. */
    out->opens += out->opens_kept;
    out->opens_passthrough += out->opens_kept;
    out->kept_files = zc_files_kept(f->files);
    out->hidden_closes = zc_files_hidden_closes(f->files);
    out->lost_mappings = zc_files_lost_mappings(f->files);
    out->passthrough = atomic_load(&f->passthrough);
    out->open_took = &f->took.open;
    out->read_took = &f->took.read;
}
