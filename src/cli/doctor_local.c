/* SPDX-License-Identifier: Apache-2.0 */
/* This machine: what mounting needs of it, and what makes a mount fast. */
#include "cli/cli.h"

#include "base/fusermount.h"
#include "base/host.h"
#include "base/path.h"
#include "base/proc.h"
#include "base/units.h"
#include "cli/trial_mount.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"
#include "control/client/place.h"
#include "control/client/target.h"
#include "data/snapshot/snapshot.h"
#include "daemon/daemon.h"
#include "daemon/status/status.h"
#include "config/options/gateopts.h"
#include "config/source/doctor.h"
#include "data/cache/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/utsname.h>

#define LOCAL_FILES 8192 /* the largest default of --max-connections needs 6,144 */
#define LOCAL_FREE (1 * ZC_GIB)
#define LOCAL_UNSHARE "run zcache and its readers under 'unshare -Urm'"

static unsigned local_kernel(struct zc_doctor *d)
{
    struct utsname u;
    unsigned major = 0, minor = 0;
    if (uname(&u) < 0 || sscanf(u.release, "%u.%u", &major, &minor) != 2)
        return 0;
    unsigned v = major * 1000 + minor;
    zc_doc_step(d, "kernel", v >= 4018 ? ZC_DOC_OK : ZC_DOC_FAILED, -1,
                "zcache needs Linux 4.18 or newer", "Linux %.60s", u.release);
    return v;
}

static void local_right(struct zc_doctor *d)
{
    if (geteuid() == 0 && !zc_may_mount())
        zc_doc_step(d, "right to mount", ZC_DOC_FAILED, -1,
                    "in a container: --cap-add SYS_ADMIN, or a helper that mounts at /dev/fd/N",
                    "this process may not mount: it lacks CAP_SYS_ADMIN");
}

static void local_fuse(struct zc_doctor *d)
{
    struct stat st;
    zc_autoclose int fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    if (fd >= 0)
        zc_doc_step(d, "/dev/fuse", ZC_DOC_OK, -1, NULL, "can be opened");
    else if (errno == ENOENT || errno == ENODEV || errno == ENXIO)
        zc_doc_step(d, "/dev/fuse", ZC_DOC_FAILED, -1,
                    "modprobe fuse; start a container with --device /dev/fuse --cap-add SYS_ADMIN",
                    "is missing: %s", strerror(errno));
    else if (errno == EACCES && stat("/dev/fuse", &st) == 0 && (st.st_mode & S_IWGRP))
        zc_doc_step(d, "/dev/fuse", ZC_DOC_FAILED, -1,
                    "join the group that owns it, which ls -l /dev/fuse shows",
                    "cannot be opened: %s", strerror(EACCES));
    else
        zc_doc_step(d, "/dev/fuse", ZC_DOC_FAILED, -1,
                    "chmod 666 /dev/fuse, or in a container --device /dev/fuse",
                    "cannot be opened: %s", strerror(errno));
}

static void local_helper(struct zc_doctor *d)
{
    char found[PATH_MAX];
    struct stat st;
    bool root = geteuid() == 0;
    if (!zc_fusermount_find(found))
        zc_doc_step(d, "fusermount3", root ? ZC_DOC_NOTE : ZC_DOC_FAILED, -1,
                    "install the package fuse3, or " LOCAL_UNSHARE, "is not in PATH%s",
                    root ? "; root does not need it" : "");
    else if (!root && !getpwuid(geteuid()))
        zc_doc_step(d, "fusermount3", ZC_DOC_FAILED, -1,
                    "add one, or mount where the user has one: 'docker run --user' adds none",
                    "mounts only for users that /etc/passwd has, and user %u has no line there",
                    (unsigned)geteuid());
    else if (!root && stat(found, &st) == 0 && (st.st_uid != 0 || !(st.st_mode & S_ISUID)))
        zc_doc_step(d, "fusermount3", ZC_DOC_FAILED, -1, "install the package fuse3 again",
                    "%.300s is not set-user-id root", found);
    else
        zc_doc_step(d, "fusermount3", ZC_DOC_OK, -1, NULL, "%.300s", found);
}

static const char *local_trial_remedy(bool allow_other, const char *point)
{
    if (geteuid() == 0)
        return "let the sandbox allow mount(2); with Docker: --security-opt apparmor=unconfined";
    if (allow_other && !zc_may_allow_other())
        return "add the line user_allow_other to /etc/fuse.conf, or omit --allow-other";
    return zc_fusermount_remedy(point);
}

static void local_trial(struct zc_doctor *d, const char *point)
{
    struct zc_error err = {0};
    struct zc_trial trial = {.point = point, .allow_other = d->o->allow_other};
    d->must_clean_up = true; /* a signal must not leave a dead mount at the user's mount point */
    int r = zc_trial_mount(&trial, &err);
    d->must_clean_up = false;
    if (d->interrupted)
        kill(getpid(), d->interrupted);
    if (r < 0)
        zc_doc_step(d, "trial mount", ZC_DOC_FAILED, -1,
                    local_trial_remedy(d->o->allow_other, trial.place), "%s", err.text);
    else if (r > 0)
        zc_doc_step(d, "trial mount", ZC_DOC_NOTE, -1, NULL,
                    "not tried: neither /tmp, /dev/shm nor TMPDIR is writable");
    else
        zc_doc_step(d, "trial mount", ZC_DOC_OK, -1, NULL, "this process may mount in %.300s",
                    trial.place);
}

static bool local_cache_refuses_o_direct(const struct zc_doctor *d)
{
    zc_autofree char *dir = NULL;
    struct zc_error err = {0};
    return zc_place_cache(d->o->cache_dir, &dir, &err) == 0 && zc_path_nearest(dir) >= 0 &&
           zc_fs_refuses_o_direct(dir);
}

static void local_fast(struct zc_doctor *d, unsigned kernel)
{
    if (kernel < 6009)
        zc_doc_step(d, "passthrough", ZC_DOC_WARNING, -1,
                    "with Linux 6.9 or newer cached files are read without the daemon",
                    "this kernel has none");
    else if (geteuid() != 0)
        zc_doc_step(d, "passthrough", ZC_DOC_WARNING, -1,
                    "mount as root: then cached files are read without the daemon",
                    "supported, but only for root");
    else if (zc_in_user_namespace())
        zc_doc_step(d, "passthrough", ZC_DOC_WARNING, -1,
                    "mount as the host's root: then cached files are read without the daemon",
                    "supported, but not for the root of a user namespace");
    else if (local_cache_refuses_o_direct(d))
        zc_doc_step(d, "passthrough", ZC_DOC_WARNING, -1,
                    "pass --cache-dir with a directory on a local disk",
                    "supported, but the cache's file system does not support O_DIRECT");
    else
        zc_doc_step(d, "passthrough", ZC_DOC_OK, -1, NULL, "the kernel has it");
}

/* Reports whether a keeper could recover a mount whose daemon has crashed. */
static void local_recovery(struct zc_doctor *d, unsigned kernel)
{
    const char *step = "crash recovery";
    if (kernel < 6009)
        zc_doc_step(d, step, ZC_DOC_NOTE, -1, "it needs Linux 6.9 or later; see zcache-keep(1)",
                    "a mount ends if its daemon is killed, even under a keeper");
    else if (geteuid() != 0 || zc_in_user_namespace())
        zc_doc_step(d, step, ZC_DOC_NOTE, -1, "mount as the host's root; see zcache-keep(1)",
                    "open files must be reopened if the daemon is killed, even under a keeper");
    else
        zc_doc_step(d, step, ZC_DOC_OK, -1, NULL, "available under a keeper");
}

static void local_view(struct zc_doctor *d)
{
    bool asked = d->o->kernel_view != ZC_OFF;
    enum zc_doc_result missing = asked ? ZC_DOC_WARNING : ZC_DOC_NOTE;
    const char *obstacle = geteuid() == 0 ? zc_overlay_obstacle() : NULL;
    if (obstacle)
        zc_doc_step(d, "kernel view", missing, -1,
                    "none is required: the daemon serves the cached files instead", "%s", obstacle);
    else if (geteuid() != 0)
        zc_doc_step(d, "kernel view", missing, -1,
                    "run zcache and the job under 'unshare -Urm' (Linux 5.11): with "
                    "--kernel-view auto, the kernel then opens cached files without the daemon",
                    "supported for frozen sources, but only for root or in a user namespace");
    else
        zc_doc_step(d, "kernel view", ZC_DOC_OK, -1, NULL, "supported for frozen sources%s",
                    asked ? "" : ", but not requested (--kernel-view)");
}

static void local_writers(struct zc_doctor *d)
{
    struct zc_hidden_writers hidden = zc_daemon_hidden_writers(d->o);
    if (!d->o->writable)
        return;
    if (hidden.cause)
        zc_doc_step(d, "killed writers", ZC_DOC_WARNING, -1, hidden.remedy,
                    "%s: " ZC_HIDDEN_WRITERS_COST, hidden.cause);
    else
        zc_doc_step(d, "killed writers", ZC_DOC_OK, -1, NULL,
                    "the daemon can tell a killed writer from one that closes its file");
}

static void local_limits(struct zc_doctor *d)
{
    struct rlimit rl;
    char a[32];
    if (getrlimit(RLIMIT_NOFILE, &rl) == 0)
        zc_doc_step(d, "open files", rl.rlim_max < LOCAL_FILES ? ZC_DOC_WARNING : ZC_DOC_OK, -1,
                    "raise the hard limit: LimitNOFILE= in a unit, nofile in limits.conf",
                    "at most %llu", (unsigned long long)rl.rlim_max);
    uint64_t memory = zc_cgroup_memory();
    if (memory)
        zc_doc_step(d, "memory", ZC_DOC_NOTE, -1, NULL, "the control group's limit is %s",
                    zc_format_size(memory, a, sizeof(a)));
}

/* ------------------------------------------------------------------ the cache's folder */

static void local_space(struct zc_doctor *d, const char *dir)
{
    struct statvfs v;
    char a[32], b[32];
    if (statvfs(dir, &v) < 0)
        return;
    uint64_t all = (uint64_t)v.f_blocks * v.f_frsize, left = (uint64_t)v.f_bavail * v.f_frsize;
    uint64_t keep = zc_cache_floor((uint64_t)((double)all * d->o->free_space_ratio), left,
                                   d->o->adaptive_reserve);
    uint64_t room = left > keep ? left - keep : 0;
    zc_format_size(room, a, sizeof(a));
    zc_format_size(keep, b, sizeof(b));
    const char *fix =
        "free some, pass --cache-dir with another disk, or a smaller --free-space-ratio";
    if (room < d->o->chunk_size)
        zc_doc_step(d, "free space", left < ZC_MIB ? ZC_DOC_FAILED : ZC_DOC_WARNING, -1, fix,
                    "%s left, and the cache keeps %s free: files are read from the store each time",
                    zc_format_size(left, a, sizeof(a)), b);
    else
        zc_doc_step(d, "free space", room < LOCAL_FREE ? ZC_DOC_WARNING : ZC_DOC_OK, -1, fix,
                    "%s for the cache, beyond the %s that stay free", a, b);
}

static void local_cache(struct zc_doctor *d)
{
    zc_autofree char *want = NULL;
    struct zc_error err = {0};
    struct stat st;
    struct zc_fs fs;
    int r = zc_place_cache(d->o->cache_dir, &want, &err);
    if (r < 0) {
        zc_doc_step(d, "cache", ZC_DOC_FAILED, -1, "pass --cache-dir", "%s", err.text);
        return;
    }
    zc_autofree char *dir = strdup(want);
    if (!dir || (r = zc_path_nearest(dir)) < 0 || stat(dir, &st) < 0 || !S_ISDIR(st.st_mode)) {
        zc_doc_step(d, "cache", ZC_DOC_FAILED, -1, "pass --cache-dir with a directory", "%s: %s",
                    want, strerror(r < 0 ? -r : ENOTDIR));
        return;
    }
    if (access(dir, W_OK) < 0) {
        zc_doc_step(d, "cache", ZC_DOC_FAILED, -1, "pass --cache-dir with a writable directory",
                    "%s cannot be written: %s", dir, strerror(errno));
        return;
    }
    if (zc_fs_at(dir, &fs) < 0)
        fs = (struct zc_fs){.name = "an unknown file system"};
    if (fs.kind == ZC_FS_MEMORY && !d->o->allow_tmpfs)
        zc_doc_step(d, "cache", ZC_DOC_FAILED, -1,
                    "pass --cache-dir with a directory on a disk, or --allow-tmpfs",
                    "%s is on a memory file system (%s)", want, fs.name);
    else if (fs.kind == ZC_FS_SHARED)
        zc_doc_step(d, "cache", ZC_DOC_WARNING, -1,
                    "pass --cache-dir with a directory on a local disk",
                    "%s is on a network file system (%s): cached files are read over the network",
                    want, fs.name);
    else if (fs.kind == ZC_FS_OVERLAY)
        zc_doc_step(d, "cache", ZC_DOC_WARNING, -1,
                    "pass --cache-dir with a directory on a local disk",
                    "%s is on %s: it is deleted with its container, and is slower than a disk",
                    want, fs.name);
    else
        zc_doc_step(d, "cache", ZC_DOC_OK, -1, NULL, "%s, on %s", want, fs.name);
    local_space(d, dir);
}

static void local_request_timeout(struct zc_doctor *d)
{
    const char *name = NULL;
    int64_t ns = zc_place_request_timeout(&name);
    if (ns && ns <= d->o->read_timeout)
        zc_doc_step(d, "request timeout", ZC_DOC_WARNING, -1,
                    "pass a --read-timeout that is clearly shorter",
                    "fs.fuse.%s is %lld s: the kernel aborts the mount if a read waits that long",
                    name, (long long)(ns / ZC_NS_PER_S));
}

static void local_socket(struct zc_doctor *d, const char *point)
{
    struct zc_error err = {0};
    zc_autofree char *clean = zc_path_clean(point ? point : "/");
    zc_autofree char *path = zc_ctl_choose(clean ? clean : "/", &err);
    if (path)
        *strrchr(path, '/') = 0;
    err.text[strcspn(err.text, ";")] = 0; /* what follows is the remedy */
    zc_doc_step(d, "control socket", path ? ZC_DOC_OK : ZC_DOC_FAILED, -1,
                "name a directory that you own: " ZC_CTL_VARIABLE
                "=DIR, for all commands of zcache",
                "%s", path ? path : err.text);
}

/* ------------------------------------------------------------- who reads without being asked to */

/* Returns true if a variable of updatedb's configuration lists the word, or if there is none. */
static bool updatedb_prunes(const char *variable, const char *word)
{
    zc_autofree char *text = zc_proc_text("/etc/updatedb.conf");
    bool prunes = !text;
    for (char *rest = text, *line; word && (line = strsep(&rest, "\n"));) {
        bool named = strcmp(strsep(&line, " \t="), variable) == 0;
        while (named && line && !prunes)
            prunes = strcasecmp(strsep(&line, " \t=\""), word) == 0;
    }
    return prunes;
}

static void local_updatedb(struct zc_doctor *d, const char *point)
{
    const char *fix = NULL;
    if (d->o->kernel_view != ZC_OFF && !updatedb_prunes("PRUNEFS", "overlay"))
        fix = "add the mount point to PRUNEPATHS in /etc/updatedb.conf, because a kernel view does "
              "not have the type fuse.zcache";
    else if (!updatedb_prunes("PRUNEFS", "fuse.zcache"))
        fix = "add fuse.zcache to PRUNEFS in /etc/updatedb.conf";
    if (fix && !updatedb_prunes("PRUNEPATHS", point))
        zc_doc_step(d, "updatedb", ZC_DOC_WARNING, -1, fix,
                    "it lists every directory of a mount each night, for which a store may charge");
}

/* ------------------------------------------------------------------ the mount point */

static void local_point(struct zc_doctor *d, const char *path)
{
    zc_automnts struct zc_mnts mnts = {0};
    struct stat st;
    zc_autofree char *clean = zc_path_clean(path);
    zc_mnts_read(&mnts, NULL);
    const struct zc_mnt *m = clean ? zc_mnts_at(&mnts, clean) : NULL;
    zc_autofree char *sock = zc_mnt_is_ours(m) ? zc_target_socket(&mnts, m, NULL) : NULL;
    if (sock && zc_client_pid(sock, NULL))
        zc_doc_step(d, "mount point", ZC_DOC_FAILED, -1, "unmount it, or name another directory",
                    "%.300s is already a zcache mount", path);
    else if (zc_mnt_is_ours(m)) /* not to be looked at */
        zc_doc_step(d, "mount point", ZC_DOC_NOTE, -1, NULL,
                    "%.300s has a zcache mount whose daemon does not answer; a new mount replaces "
                    "a dead one",
                    path);
    else if (stat(path, &st) < 0)
        zc_doc_step(d, "mount point", ZC_DOC_FAILED, -1,
                    "create the directory, or name another one", "%.300s: %s", path,
                    strerror(errno));
    else if (geteuid() != 0 && S_ISDIR(st.st_mode) && !zc_fusermount_accepts(path))
        zc_doc_step(d, "mount point", ZC_DOC_FAILED, -1, "name a directory that you own",
                    "%.300s: fusermount3 requires write permission, and no sticky bit unless you "
                    "are the owner",
                    path);
    else if (zc_path_has_entries(path))
        zc_doc_step(d, "mount point", ZC_DOC_NOTE, -1, NULL,
                    "%.300s is not empty, and a mount hides its files", path);
    else
        zc_doc_step(d, "mount point", S_ISDIR(st.st_mode) ? ZC_DOC_OK : ZC_DOC_FAILED, -1,
                    "name a directory",
                    S_ISDIR(st.st_mode) ? "%.300s" : "%.300s is not a directory", path);
}

/* Would the mount hide what its daemon reads or writes? */
static void local_overlap(struct zc_doctor *d, const char *path)
{
    const struct zc_mount_opts *o = d->o;
    struct zc_error err = {0};
    zc_autofree char *point = NULL, *cache = NULL, *log = NULL;
    int r = zc_target_point(path, &point, NULL);
    if (r == 0)
        r = zc_place_cache(o->cache_dir, &cache, &err);
    if (r == 0 && o->log_directory)
        r = zc_place_absolute(o->log_directory, &log, NULL);
    if (r == 0 && zc_place_overlap(point, cache, d->src->path, log, &err) < 0)
        zc_doc_step(d, "mount point", ZC_DOC_FAILED, -1, "name another directory", "%s", err.text);
}

static void local_snapshot(struct zc_doctor *d)
{
    struct zc_snapshot *s = NULL;
    struct zc_error err = {0};
    if (!d->o->snapshot)
        return;
    if (zc_snapshot_open(d->o->snapshot, &s, &err) < 0)
        zc_doc_step(d, "snapshot", ZC_DOC_FAILED, -1, "save it again: zcache snapshot save", "%s",
                    err.text);
    else
        zc_doc_step(d, "snapshot", ZC_DOC_OK, -1, NULL, "%.300s lists %s", d->o->snapshot,
                    ZC_COUNTED(zc_snapshot_summary(s)->files, "file"));
    zc_snapshot_close(s);
}

/* ------------------------------------------------------------------ files and ports of options */

/* Can a file be written there, which may have to be made? */
static int options_writes(const char *path)
{
    zc_autofree char *dir = strdup(path);
    char *slash = dir ? strrchr(dir, '/') : NULL;
    if (access(path, W_OK) == 0)
        return 0;
    if (errno != ENOENT || !dir)
        return -errno;
    if (slash)
        slash[slash == dir] = '\0';
    return access(slash ? dir : ".", W_OK) == 0 ? 0 : -errno;
}

/* The same for a log, which cannot lie in the mount that writes it. */
static int options_access_log(const char *path, const char *point)
{
    zc_autofree char *log = NULL, *at = point ? zc_path_clean(point) : NULL;
    if (at && zc_place_absolute(path, &log, NULL) == 0 && zc_path_below(log, at))
        return -ELOOP;
    return options_writes(path);
}

static void options_files(struct zc_doctor *d, const char *point)
{
    const struct zc_mount_opts *o = d->o;
    struct zc_error err = {0};
    struct stat st;
    if (zc_daemon_check(o, &err) < 0)
        zc_doc_step(d, "keys", ZC_DOC_FAILED, -1, "name readable files with these contents", "%s",
                    err.text);
    const char *log = o->log_directory;
    if (log && (stat(log, &st) < 0 || !S_ISDIR(st.st_mode)))
        zc_doc_step(d, "log directory", ZC_DOC_FAILED, -1, "create the directory",
                    "%.300s is not an existing directory", log);
    else if (log && access(log, W_OK) < 0)
        zc_doc_step(d, "log directory", ZC_DOC_FAILED, -1, "name a writable directory",
                    "%.300s: %s", log, strerror(errno));
    else if (!log && !o->foreground && access("/dev/log", W_OK) < 0)
        zc_doc_step(d, "log", ZC_DOC_NOTE, -1, NULL,
                    "there is no system log here, so only --log-directory keeps warnings");
    int r = o->access_log ? options_access_log(o->access_log, point) : 0;
    if (r < 0)
        zc_doc_step(d, "access log", ZC_DOC_FAILED, -1, "name a writable file", "%.300s: %s",
                    o->access_log,
                    r == -ELOOP ? "it would be inside the mount itself" : strerror(-r));
}

/* Could a mount listen there? */
static void options_port(struct zc_doctor *d, const char *name, const union zc_sockaddr *a)
{
    char text[64];
    int one = 1;
    zc_autoclose int fd = socket(a->sa.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    socklen_t n = a->sa.sa_family == AF_INET6 ? sizeof(a->in6) : sizeof(a->in);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    if (fd >= 0 && bind(fd, &a->sa, n) < 0)
        zc_doc_step(d, name, ZC_DOC_FAILED, -1,
                    "name another port, or stop the process that uses it", "%s: %s",
                    zc_sockaddr_text(a, text, sizeof(text)), strerror(errno));
}

static void options_ports(struct zc_doctor *d)
{
    const struct zc_mount_opts *o = d->o;
    union zc_sockaddr a;
    if (o->s3_gateway && zc_gate_bind(o->s3_gateway, &a) == 0)
        options_port(d, "S3 gateway", &a);
    if (o->hdfs_gateway && zc_gate_bind(o->hdfs_gateway, &a) == 0)
        options_port(d, "HDFS gateway", &a);
    if (!zc_cluster_wanted(o))
        return;
    zc_cluster_bind(o, &a);
    options_port(d, "cluster port", &a);
    zc_sockaddr_set_port(&a, o->peer_port ? (uint16_t)o->peer_port
                                          : (uint16_t)(zc_sockaddr_port(&a) + 1));
    options_port(d, "peer port", &a);
}

/* An unreadable key file is left to options_files. */
static void options_seeds(struct zc_doctor *d)
{
    struct zc_error err = {0};
    int r = zc_daemon_check_seeds(d->o, &err);
    if (r == 0)
        zc_doc_step(d, "cluster", ZC_DOC_OK, -1, NULL, "a node of --join accepts this node");
    else if (r == -EKEYREJECTED)
        zc_doc_step(d, "cluster", ZC_DOC_WARNING, -1, "copy the key file from a running node", "%s",
                    err.text);
    else if (r == -EHOSTUNREACH)
        zc_doc_step(d, "cluster", ZC_DOC_NOTE, -1, NULL, "%s", err.text);
}

/* The checks that apply to mounts and servers alike. `directory` is the mount point if that is a
   directory here, else NULL. */
static void local_daemon(struct zc_doctor *d, const char *point, const char *directory)
{
    local_limits(d);
    local_socket(d, point);
    local_cache(d);
    local_snapshot(d);
    options_files(d, directory);
    options_ports(d);
    if (d->o->join)
        options_seeds(d);
}

void zc_doc_local(struct zc_doctor *d, const char *point)
{
    zc_doc_group(d, "this machine");
    if (point && zc_is_server_name(point)) {
        local_daemon(d, point, NULL);
        return;
    }
    unsigned kernel = local_kernel(d);
    bool handed = point && zc_path_fd(point) >= 0;
    if (handed) {
        zc_doc_step(d, "mount point", ZC_DOC_NOTE, -1, NULL,
                    "%s: a program that may mount opens /dev/fuse and starts zcache with it",
                    point);
    } else {
        unsigned failed = d->failed;
        local_right(d);
        local_fuse(d);
        local_helper(d);
        if (d->failed == failed)
            local_trial(d, point);
    }
    local_fast(d, kernel);
    local_view(d);
    local_recovery(d, kernel);
    local_writers(d);
    local_request_timeout(d);
    local_daemon(d, point, handed ? NULL : point);
    local_updatedb(d, point);
    if (point && !handed) {
        local_point(d, point);
        local_overlap(d, point);
    }
}
