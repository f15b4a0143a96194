/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A trial mount. Capabilities, no_new_privs, seccomp, AppArmor, SELinux and /etc/fuse.conf all
 * decide whether a process may mount, so only an attempt gives a reliable answer. The attempt takes
 * the same steps as libfuse: mount(2) first, and fusermount3 if that is not permitted.
 */
#include "cli/trial_mount.h"

#include "base/text.h"
#include "base/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/socket.h>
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

/* Returns the path of a new directory, which the caller frees, or NULL. TMPDIR comes last, because
 * it may be on a network file system, where fusermount3 has no access as root. */
static char *trial_directory(void)
{
    const char *parents[] = {"/tmp", "/dev/shm", getenv("TMPDIR")};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(parents) && parents[i]; i++) {
        char *dir = zc_text_format("%s/" TRIAL_NAME "-XXXXXX", parents[i]);
        if (dir && mkdtemp(dir))
            return dir;
        free(dir);
    }
    return NULL;
}

int zc_trial_mount(bool allow_other, struct zc_error *err)
{
    zc_autofree char *dir = trial_directory();
    if (!dir)
        return 1;
    int r = trial_with_syscall(dir);
    if (r == -EPERM && geteuid() != 0)
        r = trial_with_helper(dir, allow_other, err);
    else if (r < 0)
        zc_error_set(err, r, "mount(2) fails: %s", strerror(-r));
    rmdir(dir);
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
