/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that orders the daemon's calls and other events, such as an unmount.
 *
 * The daemon pauses before a call while the directory ZC_PAUSE_AT has a file with the call's name,
 * and appends a byte to that file. A rename goes by the name of its target, the removal of a directory
 * by that one's name, and an HTTP request by its method. Commands pause likewise.
 * A command deletes the file ZC_RESUME when it gets EBUSY.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/mount.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* sys/mount.h conflicts with linux/mount.h. */
int umount2(const char *target, int flags);

static void pause_at(const char *call)
{
    const char *dir = getenv("ZC_PAUSE_AT");
    if (!dir)
        return;
    char control[PATH_MAX];
    snprintf(control, sizeof(control), "%s/%s", dir, call);
    int out = open(control, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (out < 0)
        return;
    if (write(out, ".", 1) != 1)
        abort();
    close(out);
    while (access(control, F_OK) == 0)
        usleep(10000);
}

long syscall(long sysno, ...)
{
    __typeof__(syscall) *next = (__typeof__(syscall) *)dlsym(RTLD_NEXT, "syscall");
    long args[6];
    va_list ap;
    va_start(ap, sysno);
    for (int i = 0; i < 6; i++)
        args[i] = va_arg(ap, long);
    va_end(ap);
    if (sysno == SYS_fsconfig && (int)args[1] == FSCONFIG_CMD_RECONFIGURE)
        pause_at("reconfigure");
    if (sysno == SYS_pidfd_send_signal)
        pause_at("signal");
    return next(sysno, args[0], args[1], args[2], args[3], args[4], args[5]);
}

int fchdir(int fd)
{
    pause_at("fchdir");
    return (int)syscall(SYS_fchdir, fd);
}

int unlinkat(int fd, const char *name, int flag)
{
    if (flag & AT_REMOVEDIR)
        pause_at(name);
    return (int)syscall(SYS_unlinkat, fd, name, flag);
}

int renameat2(int oldfd, const char *old, int newfd, const char *new, unsigned flags)
{
    pause_at(new);
    return (int)syscall(SYS_renameat2, oldfd, old, newfd, new, flags);
}

int listen(int fd, int n)
{
    pause_at("listen");
    return (int)syscall(SYS_listen, fd, n);
}

ssize_t send(int fd, const void *buf, size_t n, int flags)
{
    if (n > 4 && memcmp(buf, "GET ", 4) == 0)
        pause_at("GET");
    if (n > 5 && memcmp(buf, "POST ", 5) == 0)
        pause_at("POST");
    return sendto(fd, buf, n, flags, NULL, 0);
}

int umount2(const char *target, int flags)
{
    pause_at("umount2");
    const char *control = getenv("ZC_RESUME");
    int r = (int)syscall(SYS_umount2, target, flags);
    if (r < 0 && errno == EBUSY && control) {
        unlink(control);
        errno = EBUSY;
    }
    return r;
}
