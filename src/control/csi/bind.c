/* SPDX-License-Identifier: Apache-2.0 */
/* Bind mounts, made with the mount API of Linux 5.12.
 *
 * mount(2) cannot set flags while it creates a bind mount, and a later remount does not propagate
 * from the driver's container to the node. So the mount is cloned, configured while it is detached,
 * and then attached. Older C libraries have neither the functions nor the constants. */
#include "control/csi/bind.h"

#include "base/mount.h"
#include "base/text.h"
#include "control/client/mntinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#ifndef SYS_mount_setattr
#define SYS_mount_setattr 442
#endif

#define BIND_ATTR_RDONLY 1
#define BIND_ATTR_NOSUID 2
#define BIND_ATTR_NODEV 4

/* The kernel's struct mount_attr. */
struct bind_attributes {
    uint64_t set, clear, propagation, userns_fd;
};

/* Returns true for a bind mount of a kernel view that the daemon has withdrawn. */
static bool bind_is_withdrawn(const struct zc_mnts *mounts, const char *mountpoint,
                              const struct zc_mnt *m)
{
    zc_autofree char *origin = m->view ? zc_text_format("%s%s", mountpoint, m->root) : NULL;
    return origin && !zc_mnts_at(mounts, origin);
}

int csi_bind_is_current(const char *mountpoint, const char *target, struct zc_error *err)
{
    zc_automnts struct zc_mnts mounts = {0};
    int r = zc_mnts_read(&mounts, err);
    if (r < 0)
        return r;
    const struct zc_mnt *whole = zc_mnts_at(&mounts, mountpoint);
    const struct zc_mnt *part = zc_mnts_at(&mounts, target);
    return zc_mnt_is_ours(whole) && part && part->major == whole->major &&
           part->minor == whole->minor && !bind_is_withdrawn(&mounts, mountpoint, part);
}

int csi_bind_condition(const char *mountpoint, const char *target, struct zc_error *err)
{
    zc_automnts struct zc_mnts mounts = {0};
    int r = zc_mnts_read(&mounts, err);
    if (r < 0)
        return r;
    const struct zc_mnt *whole = zc_mnts_at(&mounts, mountpoint);
    if (!zc_mnt_is_ours(whole) || !zc_mnts_at(&mounts, target))
        return CSI_BIND_LOST;
    for (const struct zc_mnt *m = mounts.m; m < mounts.m + mounts.n; m++) {
        if (strcmp(m->point, target) != 0)
            continue;
        if (m->major != whole->major || m->minor != whole->minor)
            return CSI_BIND_LOST;
        if (bind_is_withdrawn(&mounts, mountpoint, m))
            return CSI_BIND_WITHDRAWN;
    }
    return CSI_BIND_INTACT;
}

/* Checks that a cloned tree belongs to the zcache mount, and not to the directory underneath it. */
static int bind_check_tree(int tree, const char *mountpoint, const char *from, struct zc_error *err)
{
    zc_automnts struct zc_mnts mounts = {0};
    struct stat st;
    int r = zc_mnts_read(&mounts, err);
    if (r < 0)
        return r;
    const struct zc_mnt *whole = zc_mnts_at(&mounts, mountpoint);
    const struct zc_mnt *inner = zc_mnts_at(&mounts, from);
    if (fstat(tree, &st) < 0 || !zc_mnt_is_ours(whole) ||
        (st.st_dev != makedev(whole->major, whole->minor) && !(inner && st.st_dev == inner->view)))
        return zc_error_set(err, -ENODEV, "zcache is not mounted at '%.300s' in the driver's pod",
                            mountpoint);
    return 0;
}

static int bind_failed(const char *target, int code, struct zc_error *err)
{
    return zc_error_set(err, -code, "cannot mount the volume on '%.400s': %s", target,
                        code == ENOSYS ? "the driver needs Linux 5.12 or later" : strerror(code));
}

static int bind_attach(int tree, const char *target, bool read_only, struct zc_error *err)
{
    struct bind_attributes attributes = {
        .set = BIND_ATTR_NOSUID | BIND_ATTR_NODEV | (read_only ? BIND_ATTR_RDONLY : 0),
        .propagation = MS_PRIVATE, /* a pod's mounts must not appear in other pods */
    };
    if (syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, &attributes, sizeof(attributes)) < 0)
        return bind_failed(target, errno, err);
    int r = zc_mount_attach(tree, AT_FDCWD, target);
    return r < 0 ? bind_failed(target, -r, err) : 0;
}

int csi_bind(const char *mountpoint, const char *path, const char *target, bool read_only,
             struct zc_error *err)
{
    zc_autofree char *from = zc_text_format("%s%s", mountpoint, path);
    if (!from)
        return zc_error_set(err, -ENOMEM, "out of memory");
    zc_autoclose int tree = zc_mount_clone(AT_FDCWD, from);
    if (tree < 0)
        return bind_failed(target, -tree, err);
    int r = bind_check_tree(tree, mountpoint, from, err);
    return r < 0 ? r : bind_attach(tree, target, read_only, err);
}

int csi_bind_directory(const char *directory, const char *target, struct zc_error *err)
{
    zc_automnts struct zc_mnts mounts = {0};
    int r = zc_mnts_read(&mounts, err);
    if (r < 0 || zc_mnts_at(&mounts, target))
        return r;
    zc_autoclose int tree = zc_mount_clone(AT_FDCWD, directory);
    return tree < 0 ? bind_failed(target, -tree, err) : bind_attach(tree, target, true, err);
}

int csi_unbind(const char *target, struct zc_error *err)
{
    while (umount2(target, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
        continue;
    if (errno == EINVAL || errno == ENOENT) /* it is not a mount point */
        return 0;
    return zc_error_set(err, -errno, "cannot unmount '%.400s': %s", target, strerror(errno));
}

bool csi_target_is_gone(const char *target)
{
    zc_autoclose int fd = open(target, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 && errno == ENOENT;
}
