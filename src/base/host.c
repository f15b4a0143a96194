/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of file system types, of the mount privilege and of the machine's ID.
 *
 * An unknown file system counts as shared unless a block device backs it. There are many network
 * file systems and new ones keep appearing, whereas few local file systems lack a block device.
 */
#include "base/host.h"

#include "base/digest.h"
#include "base/mountinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/mount.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#define HOST_FUSE 0x65735546
#define HOST_INITIAL_USER_NAMESPACE 0xEFFFFFFDu /* its inode number, which is fixed */

struct zc_fs zc_fs_describe(uint64_t magic, bool block_device, const char *type)
{
    static const struct {
        uint64_t magic;
        enum zc_fs_kind kind;
        const char *name;
    } known[] = {
        {0xEF53, ZC_FS_DISK, "ext4"},           {0x58465342, ZC_FS_DISK, "xfs"},
        {0x9123683E, ZC_FS_DISK, "btrfs"},      {0x2FC12FC1, ZC_FS_DISK, "zfs"},
        {0xF2F52010, ZC_FS_DISK, "f2fs"},       {0xCA451A4E, ZC_FS_DISK, "bcachefs"},
        {0x24051905, ZC_FS_DISK, "ubifs"},      {0xF15F, ZC_FS_DISK, "ecryptfs"},
        {0x01021994, ZC_FS_MEMORY, "tmpfs"},    {0x858458F6, ZC_FS_MEMORY, "ramfs"},
        {0x794C7630, ZC_FS_OVERLAY, "overlay"}, {0x6969, ZC_FS_SHARED, "NFS"},
        {0xFF534D42, ZC_FS_SHARED, "CIFS"},     {0xFE534D42, ZC_FS_SHARED, "SMB"},
        {0x517B, ZC_FS_SHARED, "SMB"},          {0x0BD00BD0, ZC_FS_SHARED, "Lustre"},
        {0x19830326, ZC_FS_SHARED, "BeeGFS"},   {0x47504653, ZC_FS_SHARED, "GPFS"},
        {0x00C36400, ZC_FS_SHARED, "Ceph"},     {0x01021997, ZC_FS_SHARED, "9p"},
        {0x5346414F, ZC_FS_SHARED, "AFS"},      {0x6B414653, ZC_FS_SHARED, "AFS"},
        {0x01161970, ZC_FS_SHARED, "GFS2"},     {0x7461636F, ZC_FS_SHARED, "OCFS2"},
    };
    struct zc_fs fs = {.kind = block_device ? ZC_FS_DISK : ZC_FS_SHARED};
    const char *name = type ? type : "of an unknown kind";
    for (size_t i = 0; i < ZC_ARRAY_SIZE(known); i++) {
        if (known[i].magic == magic) {
            fs.kind = known[i].kind;
            name = known[i].name;
        }
    }
    snprintf(fs.name, sizeof(fs.name), "%s", name);
    return fs;
}

/* Looks up the type of the file system on device `dev` in mountinfo. statfs reports the same f_type
 * for virtiofs and for all FUSE file systems, so only mountinfo distinguishes them. */
static bool host_mounted_type(dev_t dev, char *out, size_t n)
{
    zc_autofree char *all = zc_mountinfo_read();
    struct zc_mountinfo m;
    for (char *rest = all; zc_mountinfo_next(&rest, &m);) {
        if (makedev(m.major, m.minor) != dev)
            continue;
        snprintf(out, n, "%s", m.fstype);
        return true;
    }
    return false;
}

int zc_fs_at(const char *path, struct zc_fs *out)
{
    struct statfs fs;
    struct stat st;
    char type[40];
    if (statfs(path, &fs) < 0 || stat(path, &st) < 0)
        return -errno;
    const char *name = NULL;
    if (fs.f_type == HOST_FUSE)
        name = host_mounted_type(st.st_dev, type, sizeof(type)) ? type : "FUSE";
    /* The cast is needed because f_type is signed, and only 32 bits wide on some architectures. */
    *out = zc_fs_describe((uint32_t)fs.f_type, major(st.st_dev) != 0, name);
    return 0;
}

bool zc_fs_refuses_o_direct(const char *dir)
{
    zc_autoclose int fd = open(dir, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    return fd >= 0 && fcntl(fd, F_SETFL, O_DIRECT) < 0 && errno == EINVAL;
}

bool zc_may_mount(void)
{
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct has[2] = {0};
    return syscall(SYS_capget, &head, has) < 0 || (has[0].effective >> CAP_SYS_ADMIN & 1);
}

bool zc_in_user_namespace(void)
{
    struct stat st;
    return stat("/proc/self/ns/user", &st) == 0 && st.st_ino != HOST_INITIAL_USER_NAMESPACE;
}

const char *zc_overlay_obstacle(void)
{
    zc_autoclose int fs = (int)syscall(SYS_fsopen, "overlay", FSOPEN_CLOEXEC);
    if (fs < 0 && errno == ENODEV)
        return "needs overlayfs (modprobe overlay)";
    if (fs < 0 && errno != ENOSYS)
        return "needs CAP_SYS_ADMIN, and a sandbox that allows fsopen(2)";
    if (fs < 0 || (syscall(SYS_openat2, -1, "", NULL, 0) < 0 && errno == ENOSYS))
        return "needs Linux 5.6 or later";
    return access(ZC_SYSFS_BDI, F_OK) < 0 ? "needs sysfs at /sys" : NULL;
}

uint64_t zc_address_space_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_AS, &limit) < 0 || limit.rlim_cur == RLIM_INFINITY)
        return UINT64_MAX;
    return limit.rlim_cur;
}

uint64_t zc_machine_id(void)
{
    char text[512] = "";
    struct utsname u;
    size_t len = 0;
    zc_autoclose int fd = open("/etc/machine-id", O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? 0 : read(fd, text, 64);
    if (n > 0)
        len = strcspn(text, "\n");
    if (uname(&u) == 0)
        len += (size_t)snprintf(text + len, sizeof(text) - len, "\n%s", u.nodename);
    return zc_hash64(0, text, len);
}
