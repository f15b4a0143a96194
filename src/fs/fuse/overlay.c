/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Overlay mount for the kernel view (daemon/kernel_view.c), in which the kernel serves cached files
 * without the daemon. The FUSE mount is replaced by an overlay whose top layer is a directory of
 * hard links to cached files, and whose bottom layer is the FUSE mount. Files that the directory
 * lacks still come through the FUSE mount, which exists as long as the overlay does.
 */
#include "fs/fuse/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>

static int overlay_set(int fs, const char *option, const char *value)
{
    unsigned command = value ? FSCONFIG_SET_STRING : FSCONFIG_SET_FLAG;
    return (int)syscall(SYS_fsconfig, fs, command, option, value, 0);
}

#define OVERLAY_NAME 256 /* size limit of a string value in fsconfig(2) */

/* Returns the device name for the overlay, truncated to what fsconfig(2) accepts. mount(8)
 * recognizes a mounted file system by this name. */
static const char *overlay_name(const char *fsname, char out[OVERLAY_NAME])
{
    snprintf(out, OVERLAY_NAME, "%.*s", OVERLAY_NAME - 1, fsname);
    return out;
}

/* Reads the kernel's error message for a failed mount, without the prefix "e " and the newline.
 * Returns "" if there is none. */
static const char *overlay_error_message(int fs, char *out, size_t n)
{
    ssize_t len = read(fs, out, n - 1);
    out[ZC_MAX(len, (ssize_t)0)] = '\0';
    out[strcspn(out, "\n")] = '\0';
    return strncmp(out, "e ", 2) == 0 ? out + 2 : out;
}

static int overlay_mount(const struct zc_fuse *f, const char *dir, struct zc_error *err)
{
    char why[256], name[OVERLAY_NAME];
    const char *source = overlay_name(f->cfg.fsname, name);
    unsigned attr = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV |
                    (f->cfg.noexec ? MOUNT_ATTR_NOEXEC : 0);
    zc_autoclose int fs = (int)syscall(SYS_fsopen, "overlay", FSOPEN_CLOEXEC);
    if (fs < 0)
        return zc_error_set(err, -errno, "the kernel has no overlayfs (%s)", strerror(errno));
    if (overlay_set(fs, "source", source) < 0 || overlay_set(fs, "lowerdir+", dir) < 0 ||
        overlay_set(fs, "lowerdir+", f->mountpoint) < 0 || overlay_set(fs, "ro", NULL) < 0 ||
        syscall(SYS_fsconfig, fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0) {
        int e = errno;
        return zc_error_set(err, -e, "the kernel refuses an overlay: %s",
                            *overlay_error_message(fs, why, sizeof(why)) ? why : strerror(e));
    }
    int fd = (int)syscall(SYS_fsmount, fs, FSMOUNT_CLOEXEC, attr);
    return fd < 0 ? zc_error_set(err, -errno, "the kernel refuses an overlay: %s", strerror(errno))
                  : fd;
}

int zc_fuse_mount_overlay(struct zc_fuse *f, const char *dir, struct zc_error *err)
{
    zc_autoclose int mount = overlay_mount(f, dir, err);
    if (mount < 0)
        return mount;
    int r = fuse_point_swap(f, mount);
    if (r < 0)
        return zc_error_set(err, r, "cannot replace the mount with the overlay: %s", strerror(-r));
    return 0;
}

int zc_fuse_invalidate_overlay(struct zc_fuse *f)
{
    zc_autoclose int root = fuse_point_open(f);
    if (root < 0)
        return 0; /* the overlay is not mounted any more */
    zc_autoclose int fs = (int)syscall(SYS_fspick, root, "", FSPICK_EMPTY_PATH | FSPICK_CLOEXEC);
    if (fs < 0)
        return -errno;
    /* The remount is slow, because it frees the evicted files. Unlike `fs`, `root` would keep the
     * mount busy meanwhile. */
    close(zc_steal_fd(&root));
    if (overlay_set(fs, "ro", NULL) < 0 ||
        syscall(SYS_fsconfig, fs, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0) < 0)
        return -errno;
    return 0;
}
