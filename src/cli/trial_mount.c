/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A trial mount. Capabilities, no_new_privs, seccomp, AppArmor, SELinux and /etc/fuse.conf all
 * decide whether a process may mount, so only an attempt gives a reliable answer. The attempt takes
 * the same steps as libfuse: mount(2) first, and fusermount3 if that is not permitted.
 * AppArmor and NFS refuse only some directories, so the attempt uses the intended mount point.
 */
#include "cli/trial_mount.h"

#include "base/fusermount.h"
#include "base/path.h"
#include "base/proc.h"
#include "control/client/mntinfo.h"
#include "control/client/place.h"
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
#include <sys/wait.h>

#define TRIAL_NAME "zcache-doctor"

/* Runs fusermount3 with the given arguments and environment. Its output becomes the message. */
static int trial_run(char *const argv[], char *const env[], struct zc_error *err)
{
    posix_spawn_file_actions_t actions;
    char said[300] = "";
    pid_t pid;
    int status = 0;
    zc_autoclose int output = memfd_create(TRIAL_NAME, MFD_CLOEXEC);
    if (output < 0)
        return zc_error_set(err, -errno, "cannot run fusermount3: %s", strerror(errno));
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
    int r = posix_spawnp(&pid, argv[0], &actions, NULL, argv, env);
    posix_spawn_file_actions_destroy(&actions);
    if (r != 0)
        return zc_error_set(err, -r, "cannot run fusermount3: %s", strerror(r));
    if (TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) == pid && status == 0)
        return 0;
    if (pread(output, said, sizeof(said) - 1, 0) <= 0)
        return zc_error_set(err, -EPERM, "fusermount3 failed without a message");
    return zc_error_set(err, -EPERM, "%.*s", (int)strcspn(said, "\n"), said);
}

static int trial_with_helper(char *dir, bool allow_other, struct zc_error *err)
{
    char variable[32];
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, pair) < 0)
        return zc_error_set(err, -errno, "cannot run fusermount3: %s", strerror(errno));
    snprintf(variable, sizeof(variable), "_FUSE_COMMFD=%d", pair[1]);
    char *options = allow_other ? "ro,allow_other,fsname=" TRIAL_NAME : "ro,fsname=" TRIAL_NAME;
    char *const env[] = {variable, NULL};
    int r = trial_run((char *[]){"fusermount3", "-o", options, "--", dir, NULL}, env, err);
    /* fusermount3 has sent the open device to the socket. Closing it aborts the file system, so
     * that no process can block on it. */
    close(pair[0]);
    close(pair[1]);
    return r < 0 ? r : trial_run((char *[]){"fusermount3", "-uz", "--", dir, NULL}, env, err);
}

/* Returns 0 or a negative errno. */
static int trial_with_syscall(const char *dir)
{
    char options[100];
    int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    if (device < 0)
        return -errno;
    snprintf(options, sizeof(options), "fd=%d,rootmode=40000,user_id=%u,group_id=%u", device,
             (unsigned)getuid(), (unsigned)getgid());
    int r = mount(TRIAL_NAME, dir, "fuse." TRIAL_NAME, MS_RDONLY | MS_NOSUID | MS_NODEV, options);
    r = r < 0 ? -errno : 0;
    close(device);
    if (r == 0 && umount2(dir, MNT_DETACH | UMOUNT_NOFOLLOW) < 0)
        return -errno;
    return r;
}

static int trial_at(char *dir, bool allow_other, struct zc_error *err)
{
    int r = trial_with_syscall(dir);
    if (r == -EPERM && geteuid() != 0)
        r = trial_with_helper(dir, allow_other, err);
    else if (r < 0)
        zc_error_set(err, r, "mount(2) fails: %s", strerror(-r));
    return r;
}

/* Tries a new directory with the given mode in `parent`. Returns 1 if it cannot be created. */
static int trial_below(struct zc_trial *t, const char *parent, mode_t mode, struct zc_error *err)
{
    char dir[PATH_MAX];
    if (snprintf(dir, sizeof(dir), "%s/" TRIAL_NAME "-XXXXXX", parent) >= PATH_MAX || !mkdtemp(dir))
        return 1;
    snprintf(t->place, sizeof(t->place), "%s", parent);
    chmod(dir, mode);
    int r = trial_at(dir, t->allow_other, err);
    rmdir(dir);
    return r;
}

/* Tries the intended mount point. Returns 1 if it is unusable, which doctor reports separately. */
static int trial_at_point(struct zc_trial *t, struct zc_error *err)
{
    zc_automnts struct zc_mnts mnts = {0};
    zc_autofree char *point = NULL;
    struct stat st;
    if (!t->point || zc_target_point(t->point, &point, NULL) < 0)
        return 1;
    /* Without the lock, the trial could unmount a mount that another command has just made. */
    int r = zc_place_lock(point, NULL);
    zc_autoclose int lock = r > 0 ? r : -1;
    if (lock < 0 || zc_mnts_read(&mnts, NULL) < 0 || zc_mnt_is_ours(zc_mnts_at(&mnts, point)) ||
        stat(point, &st) < 0 || !S_ISDIR(st.st_mode) ||
        (geteuid() != 0 && !zc_fusermount_accepts(point)))
        return 1;
    /* A running job may use the files there, so they must not be hidden even briefly. */
    if (zc_path_has_entries(point))
        return trial_below(t, point, S_IRWXU | (st.st_mode & 0055), err);
    snprintf(t->place, sizeof(t->place), "%s", point);
    return trial_at(point, t->allow_other, err);
}

int zc_trial_mount(struct zc_trial *t, struct zc_error *err)
{
    /* TMPDIR comes last, because it may be on a network file system. */
    const char *parents[] = {"/tmp", "/dev/shm", getenv("TMPDIR")};
    int r = trial_at_point(t, err);
    for (size_t i = 0; r == 1 && i < ZC_ARRAY_SIZE(parents) && parents[i]; i++)
        r = trial_below(t, parents[i], S_IRWXU, err);
    return r;
}

bool zc_may_allow_other(void)
{
    bool allowed = geteuid() == 0;
    zc_autofree char *text = allowed ? NULL : zc_proc_text("/etc/fuse.conf");
    for (char *rest = text, *line; (line = strsep(&rest, "\n"));)
        allowed |= strcmp(strsep(&line, " \t#"), "user_allow_other") == 0;
    return allowed;
}
