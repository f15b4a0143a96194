/* SPDX-License-Identifier: Apache-2.0 */
/* The local checks before a daemon starts: mount point, cache directory, logs and key files.
 * Relative paths become absolute, because the daemon changes its working directory. */
#include "cli/cli.h"
#include "cli/mount_job.h"
#include "control/client/ctl_path.h"
#include "control/client/place.h"
#include "control/client/target.h"

#include "base/buf.h"
#include "base/log.h"
#include "base/path.h"
#include "base/proc.h"
#include "base/text.h"
#include "base/units.h"
#include "cli/trial_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

static int mount_log_file(struct mount_job *j, struct zc_error *err)
{
    struct stat st;
    int r = zc_place_absolute(j->plan.o.log_directory, &j->log_dir, err);
    if (r < 0)
        return r;
    if (stat(j->log_dir, &st) < 0 || !S_ISDIR(st.st_mode))
        return zc_error_set(err, -ENOTDIR, "--log-directory '%s' is not an existing directory",
                            j->log_dir);
    j->plan.o.log_directory = j->log_dir; /* the daemon works from another folder */
    /* One file a mount point: zcache-mnt-data.log. */
    j->log_file = zc_text_format("%s/zcache%.200s.log", j->log_dir, j->point);
    if (!j->log_file)
        return zc_error_set(err, -ENOMEM, "no memory");
    for (char *s = j->log_file + strlen(j->log_dir) + 1; *s; s++) {
        if (*s == '/' || (unsigned char)*s < 0x20)
            *s = '-';
    }
    return 0;
}

/* Makes its path absolute, and looks whether it can be written. */
static int mount_access_log(struct mount_job *j, struct zc_error *err)
{
    const char *given = j->plan.o.access_log;
    char *path = NULL;
    int r = given ? zc_place_absolute(given, &path, err) : 0;
    if (r < 0 || !given)
        return r;
    j->plan.o.access_log = zc_opt_own(&j->plan.args, path);
    if (!j->plan.o.access_log)
        return zc_error_set(err, -ENOMEM, "no memory");
    if (zc_path_below(path, j->point))
        return zc_error_set(err, -EINVAL, "--access-log '%.300s' would be inside the mount itself",
                            given);
    zc_autoclose int fd =
        open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0640);
    return fd < 0 ? zc_error_set(err, -errno, "cannot write --access-log '%.300s': %s", given,
                                 strerror(errno))
                  : 0;
}

/* FUSE's helper would refuse it, with words that get lost. */
static int mount_allow_other(struct zc_error *err)
{
    return zc_may_allow_other()
               ? 0
               : zc_error_set(
                     err, -EPERM,
                     "--allow-other requires root, or the line user_allow_other in /etc/fuse.conf");
}

/* The daemon works from another folder. */
static int mount_own_files(struct mount_job *j, struct zc_error *err)
{
    struct zc_mount_opts *o = &j->plan.o;
    const struct {
        const char *name, **file;
    } files[] = {{"cluster-key", &o->cluster_key},
                 {"tls-cert", &o->tls_cert},
                 {"tls-key", &o->tls_key},
                 {"tls-ca", &o->tls_ca},
                 {"gateway-keys", &o->gateway_keys},
                 {"gateway-tls-cert", &o->gateway_tls_cert},
                 {"gateway-tls-key", &o->gateway_tls_key}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(files); i++) {
        char *path;
        if (!*files[i].file)
            continue;
        if (access(*files[i].file, R_OK) < 0)
            return zc_error_set(err, -errno, "cannot read --%s '%.300s': %s", files[i].name,
                                *files[i].file, strerror(errno));
        int r = zc_path_unresolved(*files[i].file, &path, err);
        if (r < 0)
            return r;
        *files[i].file = zc_opt_own(&j->plan.args, path);
        if (!*files[i].file)
            return zc_error_set(err, -ENOMEM, "no memory");
    }
    return 0;
}

/* Makes the path in a variable absolute, as the daemon works from another folder. */
static int mount_variable(const char *name, bool expand, struct zc_error *err)
{
    const char *given = getenv(name);
    if (!given || !*given)
        return 0;
    zc_autofree char *v = expand ? zc_text_expand(given) : strdup(given), *path = NULL;
    if (!v)
        return zc_error_set(err, -ENOMEM, "no memory");
    if (*v != '/' && *v != '~') {
        int r = zc_path_unresolved(v, &path, err);
        if (r < 0) {
            zc_error_prefix(err, "%s", name);
            return r;
        }
    }
    return setenv(name, path ? path : v, 1) < 0 ? zc_error_set(err, -ENOMEM, "no memory") : 0;
}

/* The same for a variable with several paths between colons. */
static int mount_variable_list(const char *name, struct zc_error *err)
{
    const char *given = getenv(name);
    zc_autobuf struct zc_buf list = {0};
    zc_autofree char *copy = strdup(given ? given : "");
    for (char *rest = copy, *one; (one = strsep(&rest, ":"));) {
        zc_autofree char *path = NULL;
        int r = *one ? zc_path_unresolved(one, &path, err) : 0;
        if (r < 0)
            return r;
        if (path)
            zc_buf_addf(&list, "%s%s", list.len ? ":" : "", path);
    }
    if (!copy || list.failed || (list.len && setenv(name, list.p, 1) < 0))
        return zc_error_set(err, -ENOMEM, "no memory");
    return 0;
}

/* These are read by the daemon, too. */
static int mount_environment(struct zc_error *err)
{
    int r = mount_variable_list("SSL_CERT_DIR", err);
    if (r == 0)
        r = mount_variable("SSL_CERT_FILE", false, err);
    for (const struct zc_source_kind *const *kind = zc_source_kinds; *kind; kind++) {
        for (size_t i = 0; i < ZC_ARRAY_SIZE((*kind)->path_variables) && r == 0; i++) {
            const struct zc_path_variable *variable = &(*kind)->path_variables[i];
            if (variable->name)
                r = mount_variable(variable->name, variable->expands, err);
        }
    }
    return r;
}

/* Returns the device's mount point if it is visible here, which needs Linux 6.16. */
static char *mount_handed_point(int device)
{
    zc_automnts struct zc_mnts mnts = {0};
    char path[40];
    snprintf(path, sizeof(path), "/proc/self/fdinfo/%d", device);
    unsigned minor = (unsigned)zc_proc_number(path, "fuse_connection");
    const struct zc_mnt *m =
        minor && zc_mnts_read(&mnts, NULL) == 0 ? zc_mnts_device(&mnts, 0, minor) : NULL;
    return m ? strdup(m->point) : NULL;
}

/* A helper with more rights has opened the device, mounted it with options of its own, and started
   this process with it: containers without CAP_SYS_ADMIN get their mounts in this way. */
static int mount_handed(struct mount_job *j, const char *point, struct zc_error *err)
{
    struct stat st;
    int device = j->cfg.device;
    if (fstat(device, &st) < 0 || !S_ISCHR(st.st_mode) || st.st_rdev != makedev(10, 229))
        return zc_error_set(err, -EINVAL,
                            "'%s' is not an open descriptor of /dev/fuse: the mount helper must "
                            "start zcache with that descriptor",
                            point);
    j->point = mount_handed_point(device);
    /* The helper has mounted over what was there. If that was one of ours, this one serves, too: the helper
       leaves a dead mount in front of it otherwise. */
    if (j->point)
        free(zc_target_daemon(geteuid(), j->point, &j->cfg.earlier));
    else
        j->point = strdup(point);
    return j->point ? 0 : zc_error_set(err, -ENOMEM, "no memory");
}

/* A daemon has started this command to have its mount taken over (`zcache upgrade`). */
static bool mount_former(struct mount_job *j)
{
    const char *text = getenv(ZC_HANDOVER_VARIABLE);
    struct ucred peer;
    socklen_t n = sizeof(peer);
    uint64_t fd;
    if (!text || zc_parse_uint(text, 3, INT_MAX, &fd) < 0 ||
        getsockopt((int)fd, SOL_SOCKET, SO_PEERCRED, &peer, &n) < 0)
        return false;
    unsetenv(ZC_HANDOVER_VARIABLE);
    fcntl((int)fd, F_SETFD, FD_CLOEXEC);
    j->cfg.handover_fd = (int)fd;
    j->cfg.earlier = peer.pid;
    j->plan.o.config = NULL; /* what was read is no file that a person knows */
    return true;
}

/* Services and pods find no folder at first. mkdir(2) does not look at a mount that is there, which may wait for
   this very daemon. */
static void mount_make_point(const char *point)
{
    zc_path_make_parents(point, 0755);
    mkdir(point, 0755); /* what keeps the mount from being made is told later */
}

static int mount_point(struct mount_job *j, const char *point, struct zc_error *err)
{
    j->cfg.device = zc_path_fd(point);
    if (j->cfg.device >= 0)
        return mount_handed(j, point, err);
    if ((j->plan.o.foreground || j->cfg.supervisor) && *point)
        mount_make_point(point);
    int r = zc_target_point(point, &j->point, err);
    if (r < 0 || mount_former(j))
        return r;
    j->cfg.handover_fd = zc_keeper_take(j->point, err);
    j->cfg.kept = j->cfg.handover_fd > 0;
    if (j->cfg.handover_fd) /* nobody serves the mount: a look at it would wait */
        return ZC_MIN(j->cfg.handover_fd, 0);
    r = zc_place_lock(j->point, err);
    if (r < 0)
        return r;
    j->point_lock = r;
    r = zc_place_check(j->point, &j->cfg.earlier, err);
    if (r > 0)
        fprintf(stderr, "zcache: note: the dead mount at '%s' was removed\n", j->point);
    if (r >= 0 && j->cfg.earlier)
        fprintf(stderr,
                "zcache: note: an earlier mount at '%s' is still in use, by a program or a "
                "container (process %d serves it)\n",
                j->point, (int)j->cfg.earlier);
    if (r >= 0 && j->plan.o.allow_other)
        r = mount_allow_other(err);
    if (r >= 0 && j->plan.args.context && geteuid() != 0)
        r = zc_error_set(err, -EPERM, "-o context: only root may label a mount");
    if (r >= 0 && zc_path_has_entries(j->point))
        fprintf(stderr,
                "zcache: note: '%s' is not empty, and the mount hides its files; if a job needs "
                "them, unmount, move them elsewhere, and copy them into the mount\n",
                j->point);
    return r;
}

void mount_unlock_point(struct mount_job *j)
{
    if (j->point_lock)
        close(j->point_lock);
    j->point_lock = 0;
}

/* Takes the name of a server in place of a mount point. */
static int serve_name(struct mount_job *j, const char *name, struct zc_error *err)
{
    pid_t pid;
    free(zc_target_daemon(geteuid(), name, &pid));
    if (pid)
        return zc_error_set(err, -EBUSY,
                            "the server '%s' is already running: stop it with 'zcache umount %s', "
                            "or add another @NAME to this command",
                            name, name);
    j->cfg.device = -1;
    j->point = strdup(name);
    return j->point ? 0 : zc_error_set(err, -ENOMEM, "no memory");
}

int mount_prepare(struct mount_job *j, const char *point, struct zc_error *err)
{
    const struct zc_mount_opts *o = &j->plan.o;
    int r = j->cfg.server ? serve_name(j, point, err) : mount_point(j, point, err);
    if (r < 0)
        return r;
    r = zc_place_cache(o->cache_dir, &j->cache_dir, err);
    if (r < 0)
        return r;
    if (o->log_directory && (r = mount_log_file(j, err)) < 0)
        return r;
    r = mount_access_log(j, err);
    if (r == 0)
        r = mount_own_files(j, err);
    if (r == 0)
        r = mount_environment(err);
    for (size_t i = 0; i < j->plan.n && r == 0; i++) {
        struct zc_plan_source *s = j->plan.s[i];
        r = zc_plan_source_resolve(s, err); /* the daemon works from another folder */
        /* In a takeover, a directory that is missing must not keep the other sources from being
         * served. The source's probe reports it. */
        if (r < 0 && j->cfg.handover_fd && s->src.path && *s->at) {
            *err = (struct zc_error){0};
            r = 0;
        }
        if (r == 0)
            r = zc_place_overlap(j->point, j->cache_dir, s->src.path, j->log_dir, err);
        if (r < 0 && *s->at)
            zc_error_prefix(err, "/%.300s", s->at);
        if (r < 0 && s->line)
            zc_error_prefix(err, "%.300s:%u", j->plan.file, s->line);
    }
    if (r == 0)
        r = zc_plan_resolve(&j->plan, err);
    if (r < 0)
        return r;
    zc_autofree char *socket = zc_ctl_choose(j->point, err);
    if (!socket)
        return -EROFS;
    zc_log_set_level((enum zc_log_level)o->log_level);
    j->cfg.plan = &j->plan;
    j->cfg.mountpoint = j->point;
    j->cfg.cache_dir = j->cache_dir;
    j->cfg.log_file = j->log_file;
    /* A container that has `zcache run` as its process 1 collects standard error as its log. */
    j->cfg.logs_to_supervisor =
        j->cfg.supervisor && !j->log_file && (getppid() == 1 || access("/dev/log", W_OK) < 0);
    return 0;
}
