/* SPDX-License-Identifier: Apache-2.0 */
#include "control/client/place.h"

#include "base/digest.h"
#include "base/mount.h"
#include "base/proc.h"
#include "base/text.h"
#include "control/client/client.h"
#include "control/client/job.h"
#include "control/client/target.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/un.h>
#include <sys/wait.h>

#define PLACE_ENDING_NS (2 * ZC_NS_PER_S)

/* ------------------------------------------------------------------ unmounting */

/* Runs a program. text: the first line that it has printed. 0: it has succeeded; 1: it has not; -errno: it
   cannot be run. */
static int place_run(const char *const *argv, char *text, size_t size)
{
    posix_spawn_file_actions_t fa;
    pid_t pid;
    int status = 0;
    zc_autoclose int out = memfd_create("zcache-run", MFD_CLOEXEC);
    if (out < 0)
        return -errno;
    posix_spawn_file_actions_init(&fa);
    posix_spawn_file_actions_adddup2(&fa, out, STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&fa, out, STDERR_FILENO);
    int r = posix_spawnp(&pid, argv[0], &fa, NULL, (char **)argv, environ);
    posix_spawn_file_actions_destroy(&fa);
    while (r == 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
        ;
    text[ZC_MAX(pread(out, text, size - 1, 0), (ssize_t)0)] = 0;
    text[strcspn(text, "\n")] = 0;
    return r ? -r : status != 0;
}

/* The table is /run/mount/utab, and libmount's own. mount(8) writes it without mounting anything (-f), and
   without a helper (-i). A line that stays behind says nothing about later mounts of other sources. */
void zc_place_enter(const char *point)
{
    zc_automnts struct zc_mnts mnts = {0};
    char text[80];
    const struct zc_mnt *m = zc_mnts_read(&mnts, NULL) == 0 ? zc_mnts_at(&mnts, point) : NULL;
    if (!zc_mnt_is_ours(m))
        return;
    const char *argv[] = {"mount",   "-i", "-f",      "-t",  ZC_FSTYPE, "-o",
                          "_netdev", "--", m->source, point, NULL};
    place_run(argv, text, sizeof(text));
}

/* Users other than root unmount through FUSE's helper. */
static int place_fusermount(const char *point, bool detach, struct zc_error *err)
{
    const char *argv[] = {"fusermount3", detach ? "-uz" : "-u", "--", point, NULL};
    char text[400];
    int r = place_run(argv, text, sizeof(text));
    if (r < 0)
        return zc_error_set(err, r,
                            "cannot run fusermount3, which unmounts for users other than root: %s",
                            strerror(-r));
    if (r && strstr(text, "busy"))
        return zc_error_set(err, -EBUSY, "'%s' is in use", point);
    return r ? zc_error_set(err, -EIO, "cannot unmount '%s': %s", point,
                            text[0] ? text : "fusermount3 failed")
             : 0;
}

/* Unmounts an idle mount, after those kernel views in it that the table lists from `first` on. If
 * any of them is busy, all stay. */
static int place_unmount_idle(const struct zc_mnts *mnts, const char *point, size_t first)
{
    const struct zc_mnt *whole = zc_mnts_at(mnts, point);
    for (size_t i = first; whole && i < mnts->n; i++) {
        const struct zc_mnt *m = &mnts->m[i];
        if (!m->view || m->parent != whole->id)
            continue;
        zc_autoclose int copy = zc_mount_clone(AT_FDCWD, m->point);
        if (copy < 0) /* the kernel unmounts the views of a dead daemon at their next lookup */
            continue;
        if (umount2(m->point, UMOUNT_NOFOLLOW) < 0)
            return -errno;
        int r = place_unmount_idle(mnts, point, i + 1);
        if (r < 0)
            zc_mount_attach(copy, AT_FDCWD, m->point);
        return r;
    }
    return umount2(point, UMOUNT_NOFOLLOW) < 0 ? -errno : 0;
}

int zc_place_unmount(const char *point, enum zc_unmount how, struct zc_error *err)
{
    zc_automnts struct zc_mnts mnts = {0};
    if (geteuid() != 0)
        return place_fusermount(point, how != ZC_UNMOUNT_IDLE, err);
    int r = 0, flags = UMOUNT_NOFOLLOW | MNT_DETACH | (how == ZC_UNMOUNT_ABORT ? MNT_FORCE : 0);
    if (how == ZC_UNMOUNT_IDLE) {
        zc_mnts_read(&mnts, NULL);
        r = place_unmount_idle(&mnts, point, 0);
    } else if (umount2(point, flags) < 0) {
        r = -errno;
    }
    if (r == -EINVAL && how == ZC_UNMOUNT_ABORT)
        return 0; /* The daemon noticed the abort, and removed the mount first. */
    if (r == -EBUSY)
        return zc_error_set(err, r, "'%s' is in use", point);
    return r < 0 ? zc_error_set(err, r, "cannot unmount '%s': %s", point, strerror(-r)) : 0;
}

/* ------------------------------------------------------------------ locking */

static bool place_lock_is_of_this_user(const struct sockaddr_un *at)
{
    struct ucred holder;
    socklen_t size = sizeof(holder);
    zc_autoclose int sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    return connect(sock, (const struct sockaddr *)at, sizeof(*at)) == 0 &&
           getsockopt(sock, SOL_SOCKET, SO_PEERCRED, &holder, &size) == 0 &&
           holder.uid == geteuid();
}

/* The lock is an abstract socket address, which leaves no file behind. A flock on the mount point would
 * also exclude other machines and containers that share the directory. */
int zc_place_lock(const char *point, struct zc_error *err)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    char hex[ZC_DIGEST_HEX + 1];
    zc_digest_hex(hex, zc_digest_of(zc_proc_namespace(getpid(), "mnt"), point, strlen(point)));
    snprintf(at.sun_path + 1, sizeof(at.sun_path) - 1, "zcache-mount-%u-%s", geteuid(), hex);
    zc_autoclose int sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int64_t start = zc_now_ns();
    while (bind(sock, (const struct sockaddr *)&at, sizeof(at)) < 0) {
        int64_t waited = zc_now_ns() - start;
        if (errno != EADDRINUSE)
            return 0;
        if (waited >= PLACE_ENDING_NS && place_lock_is_of_this_user(&at))
            return zc_error_set(err, -EBUSY,
                                "another zcache command is mounting at '%s' right now: use another "
                                "mount point",
                                point);
        /* Any user can bind the address, which must not keep this user from mounting. */
        if (waited >= 2 * PLACE_ENDING_NS)
            return 0;
        usleep(20 * 1000);
    }
    listen(sock, SOMAXCONN);
    return ZC_MAX(fcntl(sock, F_DUPFD_CLOEXEC, STDERR_FILENO + 1), 0);
}

/* ------------------------------------------------------------------ checking */

/* Has its daemon ended? Not by stat(2), which the kernel answers from what it remembers. The kernel
   serves what a view has cached without the daemon; a name that nobody has is asked of both. A
   daemon's rings end a little later than it does itself: what they held is cancelled. */
static bool place_dead(const char *point, const struct zc_mnt *m)
{
    struct statvfs st;
    int r = statvfs(point, &st);
    if (r == 0 && strcmp(m->fstype, ZC_FSTYPE) != 0) {
        zc_autofree char *name =
            zc_text_format("%s/.zcache-%llx", point, (unsigned long long)zc_wall_ns());
        r = name ? access(name, F_OK) : 0;
    }
    return r < 0 && (errno == ENOTCONN || errno == ECONNABORTED || errno == ECANCELED);
}

/* pid: of its daemon; not more than 0: not known. */
static int place_taken(const char *point, const struct zc_mnt *m, pid_t pid, struct zc_error *err)
{
    char who[40] = "";
    pid_t supervisor = pid > 0 ? zc_job_supervisor(pid) : 0;
    zc_autofree char *job = supervisor ? zc_job_command(supervisor) : NULL;
    if (job)
        return zc_error_set(err, -EBUSY,
                            "'%s' is already a zcache mount (%s), of the running job '%s' (process "
                            "%d): use another mount point, or wait until that job has ended",
                            point, m->source, job, (int)supervisor);
    if (pid > 0)
        snprintf(who, sizeof(who), ", process %d", (int)pid);
    return zc_error_set(err, -EBUSY,
                        "'%s' is already a zcache mount (%s%s); 'zcache umount %s' removes it",
                        point, m->source, who, point);
}

/* One of ours is mounted there: is it alive? 1 when it was dead and is gone now. */
static int place_ours(const struct zc_mnts *mnts, const struct zc_mnt *m, const char *point,
                      struct zc_error *err)
{
    zc_autofree char *sock = zc_target_socket(mnts, m, NULL);
    pid_t pid = sock ? zc_client_pid(sock, NULL) : 0;
    /* While there is a daemon nobody looks at the mount: one that stands still would not answer. */
    if (pid || !place_dead(point, m))
        return place_taken(point, m, pid, err);
    int r = zc_place_unmount(point, ZC_UNMOUNT_DETACH, err);
    if (r < 0) {
        zc_error_prefix(err, "a dead mount of an earlier daemon is in the way");
        return r;
    }
    return 1;
}

/* No mount of ours is seen there, but a daemon may still serve one that was: unmounted lazily and
   read from, or kept by a container. One that is just ending is waited for. */
static int place_earlier(const char *point, pid_t *pid, struct zc_error *err)
{
    int64_t end = zc_now_ns() + PLACE_ENDING_NS;
    for (;;) {
        free(zc_target_daemon(geteuid(), point, pid));
        if (*pid == 0)
            return 0;
        if (zc_now_ns() >= end)
            break;
        usleep(20 * 1000);
    }
    if (zc_proc_shares(*pid, "mnt"))
        return 0;
    return zc_error_set(
        err, -EBUSY,
        "another container or mount namespace has a mount of zcache at '%s', and shares the "
        "directory of its control socket with this one: name another mount point",
        point);
}

/* Was something else mounted over one of ours? */
static int place_hidden(const struct zc_mnts *mnts, const char *point, struct zc_error *err)
{
    for (size_t i = 0; i < mnts->n; i++) {
        const struct zc_mnt *m = &mnts->m[i];
        if (strcmp(m->point, point) == 0 && zc_mnt_is_ours(m))
            return zc_error_set(err, -EBUSY,
                                "a mount of zcache at '%s' (%s) is hidden by another mount: "
                                "unmount both first",
                                point, m->source);
    }
    return 0;
}

int zc_place_check(const char *point, pid_t *earlier, struct zc_error *err)
{
    struct stat st;
    bool dead = false;
    for (;;) {
        zc_automnts struct zc_mnts mnts = {0};
        int r = zc_mnts_read(&mnts, err);
        if (r < 0)
            return r;
        const struct zc_mnt *m = zc_mnts_at(&mnts, point);
        r = zc_mnt_is_ours(m) ? place_ours(&mnts, m, point, err) : place_hidden(&mnts, point, err);
        if (r < 0)
            return r;
        if (r == 0)
            break;
        dead = true;
    }
    if (stat(point, &st) < 0) {
        if (errno == ENOENT)
            return zc_error_set(err, -ENOENT,
                                "the mount point '%s' does not exist: create the directory first",
                                point);
        if (errno == ENOTCONN)
            return zc_error_set(err, -ENOTCONN,
                                "a dead mount of another file system is at '%s'; unmount it first",
                                point);
        return zc_error_set(err, -errno, "the mount point '%s' cannot be used: %s", point,
                            strerror(errno));
    }
    if (!S_ISDIR(st.st_mode))
        return zc_error_set(err, -ENOTDIR, "the mount point '%s' is not a directory", point);
    int r = place_earlier(point, earlier, err);
    return r < 0 ? r : dead;
}

int zc_place_overlap(const char *point, const char *cache_dir, const char *source_dir,
                     const char *log_dir, struct zc_error *err)
{
    if (zc_path_below(cache_dir, point))
        return zc_error_set(err, -EINVAL, "the cache '%s' would be inside the mount '%s' itself",
                            cache_dir, point);
    if (log_dir && zc_path_below(log_dir, point))
        return zc_error_set(err, -EINVAL, "the log '%s' would be inside the mount '%s' itself",
                            log_dir, point);
    if (!source_dir)
        return 0;
    if (zc_path_below(source_dir, point))
        return zc_error_set(err, -EINVAL, "the mount '%s' would hide its own source '%s'", point,
                            source_dir);
    if (zc_path_below(point, source_dir))
        return zc_error_set(err, -EINVAL, "the mount '%s' would be inside its own source '%s'",
                            point, source_dir);
    if (zc_path_below(cache_dir, source_dir))
        return zc_error_set(err, -EINVAL, "the cache '%s' would be inside the source '%s' itself",
                            cache_dir, source_dir);
    return 0;
}

int64_t zc_place_request_timeout(const char **name)
{
    static const char *const names[] = {"default_request_timeout", "max_request_timeout"};
    int64_t least = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        zc_autofree char *text = zc_proc_text("/proc/sys/fs/fuse/%s", names[i]);
        int64_t ns = text ? strtol(text, NULL, 10) * ZC_NS_PER_S : 0;
        if (ns > 0 && (!least || ns < least)) {
            least = ns;
            *name = names[i];
        }
    }
    return least;
}

/* ------------------------------------------------------------------ folders */

int zc_place_absolute(const char *path, char **out, struct zc_error *err)
{
    char *v = realpath(path, NULL);
    /* The folder itself may be missing; the one above it then is not, or the text has to do. */
    v = v ? v : zc_target_resolve_parent(path);
    v = v ? v : zc_path_clean(path);
    if (!v)
        return zc_error_set(err, -EINVAL, "'%s': %s", path, strerror(errno));
    *out = v;
    return 0;
}

int zc_place_cache(const char *given, char **out, struct zc_error *err)
{
    if (given)
        return zc_place_absolute(given, out, err);
    const char *xdg = getenv("XDG_CACHE_HOME"), *home = getenv("HOME");
    char *path = NULL;
    /* Root of a user namespace owns no system's folders. */
    if (geteuid() == 0 && (access("/var/cache/zcache", W_OK) == 0 ||
                           access("/var/cache", W_OK) == 0 || !home || home[0] != '/'))
        path = strdup("/var/cache/zcache");
    else if (xdg && xdg[0] == '/')
        path = zc_text_format("%s/zcache", xdg);
    else if (home && home[0] == '/')
        path = zc_text_format("%s/.cache/zcache", home);
    else
        return zc_error_set(
            err, -ENOENT,
            "neither HOME nor XDG_CACHE_HOME is set: name a directory with --cache-dir");
    if (!path)
        return zc_error_set(err, -ENOMEM, "no memory");
    zc_path_make_parents(path, 0700); /* a failure is reported when the cache is opened */
    *out = path;
    return 0;
}
