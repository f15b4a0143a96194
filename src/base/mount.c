/* SPDX-License-Identifier: Apache-2.0 */
/* Wrappers for the mount API. Older C libraries have neither its functions nor its constants. */
#include "base/mount.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/syscall.h>

#ifndef SYS_open_tree
#define SYS_open_tree 428
#define SYS_move_mount 429
#endif

#define MOUNT_CLONE 0x1
#define MOUNT_FROM_FD 0x4
#define MOUNT_TO_FD 0x40
#define MOUNT_BENEATH 0x200

int zc_mount_clone(int dir, const char *path)
{
    long fd = syscall(SYS_open_tree, dir, path,
                      MOUNT_CLONE | O_CLOEXEC | AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW);
    return fd < 0 ? -errno : (int)fd;
}

static int mount_move(int mount, int dir, const char *path, int flags)
{
    flags |= MOUNT_FROM_FD | (*path ? 0 : MOUNT_TO_FD);
    return syscall(SYS_move_mount, mount, "", dir, path, flags) < 0 ? -errno : 0;
}

int zc_mount_attach(int mount, int dir, const char *path)
{
    return mount_move(mount, dir, path, 0);
}

int zc_mount_attach_beneath(int mount, int top)
{
    return mount_move(mount, top, "", MOUNT_BENEATH);
}

int zc_mount_detach(int root)
{
    char path[40];
    snprintf(path, sizeof(path), "/proc/self/fd/%d", root);
    return umount2(path, MNT_DETACH) < 0 ? -errno : 0;
}

/* MNT_EXPIRE only marks an idle mount, and the next access removes the mark. */
bool zc_mount_is_busy(const char *path)
{
    bool busy = umount2(path, MNT_EXPIRE | UMOUNT_NOFOLLOW) < 0 && errno == EBUSY;
    int fd = open(path, O_PATH | O_CLOEXEC);
    if (fd >= 0)
        close(fd);
    return busy;
}
