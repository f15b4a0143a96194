/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creation, mounting and flushing of the kernel view's overlays.
 *
 * Layers are named by their descriptors in /proc. That needs no escaping, and fits into the 256
 * bytes that fsconfig(2) allows.
 */
#include "fs/fuse/overlay.h"
#include "fs/fuse/internal.h"

#include "base/host.h"
#include "base/mount.h"
#include "base/path.h"
#include "base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <stdio.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#define OVERLAY_VALUE 256 /* size limit of a string value in fsconfig(2) */

static int overlay_set(int fs, const char *option, const char *value)
{
    unsigned command = value ? FSCONFIG_SET_STRING : FSCONFIG_SET_FLAG;
    return (int)syscall(SYS_fsconfig, fs, command, option, value, 0);
}

/* Opens the directory `at` of the mount, or the overlay on it. */
static int overlay_open_place(struct zc_fuse *f, const char *at)
{
    zc_autoclose int root = fuse_point_open(f);
    if (root < 0)
        return -ENOENT;
    int fd = *at ? openat(root, at, O_PATH | O_NOFOLLOW | O_CLOEXEC) : zc_steal_fd(&root);
    return fd < 0 ? -errno : fd;
}

/* Reports a failed system call, with the kernel's own message if there is one. */
static int overlay_refused(int fs, struct zc_error *err)
{
    char why[256];
    int e = errno;
    ssize_t len = read(fs, why, sizeof(why) - 1);
    why[ZC_MAX(len, (ssize_t)0)] = '\0';
    why[strcspn(why, "\n")] = '\0';
    if (e == EPERM && zc_in_user_namespace())
        return zc_error_set(err, -e, "needs Linux 5.11 or later in a user namespace");
    return zc_error_set(err, -e, "the kernel refuses an overlay: %s",
                        strncmp(why, "e ", 2) == 0 ? why + 2 : strerror(e));
}

int zc_overlay_create(struct zc_fuse *f, const char *at, int directories, int links,
                      struct zc_error *err)
{
    char source[OVERLAY_VALUE], lower[OVERLAY_VALUE];
    zc_autoclose int place = overlay_open_place(f, at);
    if (place < 0)
        return zc_error_set(err, place, "cannot open the mount: %s", strerror(-place));
    /* Commands recognize an overlay of the whole mount by the name of its link layer, and mount(8)
     * by its source. That of one source names its FUSE mount. */
    if (!*at)
        snprintf(source, sizeof(source), "%s", f->cfg.fsname);
    else if (snprintf(source, sizeof(source), ZC_VIEW_SOURCE "/%s", major(f->bdi), minor(f->bdi),
                      at) >= OVERLAY_VALUE)
        return zc_error_set(err, -ENAMETOOLONG, "the source's path in the mount is too long");
    snprintf(lower, sizeof(lower), "/proc/self/fd/%d:/proc/self/fd/%d%s:/proc/self/fd/%d",
             directories, links, *at ? "" : "/../" ZC_VIEW_DIR, place);
    zc_autoclose int fs = (int)syscall(SYS_fsopen, "overlay", FSOPEN_CLOEXEC);
    /* FUSE inode numbers use all 64 bits, which leaves none for xino. */
    if (fs < 0 || overlay_set(fs, "source", source) < 0 || overlay_set(fs, "lowerdir", lower) < 0 ||
        overlay_set(fs, "xino", "off") < 0 || overlay_set(fs, "ro", NULL) < 0 ||
        syscall(SYS_fsconfig, fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0)
        return overlay_refused(fs, err);
    unsigned attr = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV |
                    (f->cfg.noexec ? MOUNT_ATTR_NOEXEC : 0);
    int fd = (int)syscall(SYS_fsmount, fs, FSMOUNT_CLOEXEC, attr);
    return fd < 0 ? overlay_refused(fs, err) : fd;
}

int zc_overlay_attach(struct zc_fuse *f, const char *at, int overlay, bool in_use)
{
    if (!*at)
        return fuse_point_cover(f, overlay, in_use);
    zc_autoclose int place = overlay_open_place(f, at);
    return place < 0 ? place : zc_mount_attach(overlay, place, "");
}

int zc_overlay_clone(struct zc_fuse *f, const char *at)
{
    zc_autoclose int place = overlay_open_place(f, at);
    return place < 0 ? place : zc_mount_clone(place, "");
}

int zc_overlay_detach(struct zc_fuse *f, const char *at)
{
    if (!*at)
        return fuse_point_uncover(f);
    zc_autoclose int place = overlay_open_place(f, at);
    zc_autoclose int copy = place < 0 ? place : zc_mount_clone(place, "");
    int r = copy < 0 ? copy : zc_mount_detach(place);
    return r < 0 ? r : zc_steal_fd(&copy);
}

int zc_overlay_watch(struct zc_fuse *f, const char *at, int inotify)
{
    char path[32];
    zc_autoclose int place = overlay_open_place(f, at);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", place);
    return place < 0 ? -1 : inotify_add_watch(inotify, path, IN_UNMOUNT);
}

dev_t zc_overlay_lower_device(const struct zc_fuse *f)
{
    return f->bdi;
}

bool zc_overlay_is_busy(struct zc_fuse *f, const char *at)
{
    zc_autofree char *path = zc_text_format("%s/%s", f->mountpoint, at);
    return path && zc_mount_is_busy(path);
}

static int overlay_pick(int root)
{
    int control = (int)syscall(SYS_fspick, root, "", FSPICK_EMPTY_PATH | FSPICK_CLOEXEC);
    return control < 0 ? -errno : control;
}

int zc_overlay_open(struct zc_fuse *f, const char *at)
{
    zc_autoclose int place = overlay_open_place(f, at);
    return place < 0 ? place : overlay_pick(place);
}

/* Any remount shrinks the dentry cache of its file system. */
int zc_overlay_flush(int control)
{
    if (overlay_set(control, "ro", NULL) < 0 ||
        syscall(SYS_fsconfig, control, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0) < 0)
        return -errno;
    return 0;
}

void zc_overlay_flush_fuse(struct zc_fuse *f)
{
    zc_autoclose int root = -1;
    if (!zc_fuse_is_covered(f, &root))
        root = fuse_point_open(f);
    zc_autoclose int control = overlay_pick(root);
    syscall(SYS_fsconfig, control, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0);
}
