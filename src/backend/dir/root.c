/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The root descriptor of a directory source, which follows the source's path across remounts.
 *
 * A descriptor keeps working after a lazy unmount, in a file system that no other process sees. The
 * path alone is no better: until the next mount it leads into the bare mount point, where the source
 * would look empty and uploads would fill another disk. So the path is opened again only once a
 * file system is mounted at the original mount point.
 */
#include "backend/dir/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>

/* Identifies the mount of a path, or returns 0. Before Linux 5.8, the device has to serve. */
static uint64_t mount_id(int at, const char *path)
{
    struct statx x;
    if (statx(at, path, AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &x) < 0)
        return 0;
    return x.stx_mask & STATX_MNT_ID ? x.stx_mnt_id + 1 : makedev(x.stx_dev_major, x.stx_dev_minor);
}

/* Returns the length of the prefix of `path` at which the file system of `fd` is mounted, or -1 if
 * the path does not lead through it. */
static int mount_point_length(const char *path, int fd)
{
    char prefix[PATH_MAX];
    uint64_t id = mount_id(fd, "");
    size_t len = strnlen(path, sizeof(prefix) - 1);
    for (size_t n = 1; n <= len; n++) {
        if (n > 1 && n < len && path[n] != '/')
            continue;
        memcpy(prefix, path, n);
        prefix[n] = '\0';
        if (mount_id(AT_FDCWD, prefix) == id)
            return (int)n;
    }
    return -1;
}

int dir_root(struct dir_src *src)
{
    int fd = atomic_load(&src->root);
    if (fd >= 0)
        return fd;
    zc_autoclose int mine = open(src->path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (mine < 0)
        return -errno;
    atomic_store(&src->mount_point_length, mount_point_length(src->path, mine));
    return atomic_compare_exchange_strong(&src->root, &fd, mine) ? zc_steal_fd(&mine) : fd;
}

ssize_t dir_fd_path(int fd, char out[PATH_MAX])
{
    char link[40];
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, out, PATH_MAX - 1);
    if (n >= 0)
        out[n] = '\0';
    return n < 0 ? -errno : n;
}

bool dir_is_detached(struct dir_src *src, int fd)
{
    char path[PATH_MAX];
    int n = atomic_load(&src->mount_point_length);
    if (n <= 1 || dir_fd_path(fd, path) < 0)
        return false;
    /* The kernel's path of a detached file lacks the mount point. Unlike a lookup, reading it sends
     * no request to a network file system. */
    size_t len = strlen(src->path);
    if (strncmp(path, src->path, len) == 0 && (path[len] == '/' || !path[len]))
        return false;
    return mount_point_length(src->path, fd) < 0;
}

int dir_root_follow(struct dir_src *src)
{
    int root = atomic_load(&src->root);
    if (root < 0 || !dir_is_detached(src, root))
        return 0;
    zc_autoclose int fd = open(src->path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || mount_point_length(src->path, fd) != atomic_load(&src->mount_point_length))
        return -EREMOTE;
    /* Other workers are using the descriptor's number. */
    return dup3(fd, root, O_CLOEXEC) < 0 ? -errno : 0;
}
