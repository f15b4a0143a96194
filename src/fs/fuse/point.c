/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mount at its point. A path is no proof that what is seen there is ours: the mount may have
 * been taken away while readers keep its file system alive, and then something else is seen, such
 * as the disk or the volume that was mounted there before. So the number of our device is noted
 * when the mount is made, and nothing is unmounted, or tuned, that has another one.
 */
#include "fs/fuse/caller_mounts.h"
#include "fs/fuse/internal.h"
#include "fs/fuse/overlay.h"

#include "base/host.h"
#include "base/mount.h"
#include "base/mountinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/* The kernel's read-ahead on files that are still being fetched. Behind the end of each read the
   kernel asks for up to two times as much, which random readers of some MiB have fetched in vain; and
   for as much around a page fault in a mapped file. It fits into one request (FUSE_REQUEST_MAX), so
   that a sequential reader costs the daemon no more than with a longer one. */
#define READ_AHEAD_KIB 448
/* Before Linux 6.6, tables and archives cannot bypass the page cache (direct_io_formats.c). This
   size limits the excess of each of their random reads to about 512 KiB. */
#define READ_AHEAD_NO_DIRECT_IO_KIB 256
#define READ_AHEAD_SMALL_KIB 128 /* the kernel's default */

/* Neither call asks the file system that is there, which may be our own and not serve yet, or no
   more. O_DIRECTORY would have an automounter mount something. */
static int point_open(const struct zc_fuse *f)
{
    int fd = open(f->mountpoint, O_PATH | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

/* linux/stat.h, since 6.8; older kernels leave it out of the answer's mask. */
#ifndef STATX_MNT_ID_UNIQUE
#define STATX_MNT_ID_UNIQUE 0x4000u
#endif

/* *id: 0 where the kernel has no numbers of mounts that are never given out again. */
static int point_device(int fd, unsigned *major, unsigned *minor, uint64_t *id)
{
    struct statx st;
    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID_UNIQUE, &st) < 0)
        return -errno;
    *major = st.stx_dev_major;
    *minor = st.stx_dev_minor;
    *id = st.stx_mask & STATX_MNT_ID_UNIQUE ? st.stx_mnt_id : 0;
    return 0;
}

int fuse_point_note(struct zc_fuse *f)
{
    if (f->cfg.device >= 0)
        return 0;
    zc_autoclose int fd = point_open(f);
    return fd < 0 ? fd : point_device(fd, &f->major, &f->minor, &f->mount_id);
}

void fuse_point_find(struct zc_fuse *f)
{
    unsigned major = 0, minor = 0;
    uint64_t id = 0;
    zc_autoclose int fd = point_open(f);
    if (fd >= 0 && point_device(fd, &major, &minor, &id) == 0 && major == f->major &&
        minor == f->minor)
        f->mount_id = id;
}

void zc_fuse_device_number(struct zc_fuse *f, unsigned *major, unsigned *minor)
{
    pthread_mutex_lock(&f->point_lock);
    *major = f->major;
    *minor = f->minor;
    pthread_mutex_unlock(&f->point_lock);
}

/* Is our file system mounted anywhere? Where an automounter has unmounted it and is asked for it
   again, a look at the path waits for the new mount, which waits for our end. */
static bool point_listed(unsigned of_major, unsigned of_minor)
{
    zc_autofree char *all = zc_mountinfo_read();
    struct zc_mountinfo m;
    bool found = !all; /* the path tells */
    for (char *rest = all; !found && zc_mountinfo_next(&rest, &m);)
        found = m.major == of_major && m.minor == of_minor;
    return found;
}

/* Recognizes our overlay without statx(2), which fails if the cache disk is a dead XFS. */
static bool point_is_our_overlay(const struct zc_fuse *f, int fd)
{
    zc_autofree char *all = f->covered ? zc_mountinfo_read() : NULL;
    uint64_t own = zc_mountinfo_id(fd);
    struct zc_mountinfo m;
    for (char *rest = all; zc_mountinfo_next(&rest, &m);) {
        if (m.id == own)
            return m.major == f->major && m.minor == f->minor;
    }
    return false;
}

/* A descriptor of our mount's root when that is what is seen, else -1. A device's number is given
   out again once its file system has ended, which the device tells by an error (but also when the
   connection was aborted and the mount stays): asked while the descriptor keeps from ending what it
   is of. The number of a mount is not, where the kernel has it. */
static int point_ours(const struct zc_fuse *f)
{
    struct pollfd p = {.fd = fuse_session_fd(f->se)};
    unsigned major = 0, minor = 0;
    uint64_t id = 0;
    zc_autoclose int fd = point_listed(f->major, f->minor) ? point_open(f) : -1;
    if (fd < 0)
        return -1;
    bool same = point_device(fd, &major, &minor, &id) < 0
                    ? point_is_our_overlay(f, fd)
                    : major == f->major && minor == f->minor && id == f->mount_id;
    if (!same)
        return -1;
    if (id)
        return zc_steal_fd(&fd);
    return poll(&p, 1, 0) == 1 && (p.revents & POLLERR) ? -1 : zc_steal_fd(&fd);
}

bool fuse_point_detach(struct zc_fuse *f)
{
    pthread_mutex_lock(&f->point_lock);
    zc_autoclose int fd = f->cfg.device >= 0 ? -1 : point_ours(f);
    bool gone = fd < 0 || zc_mount_detach(fd) == 0;
    f->unmounting = true;
    pthread_mutex_unlock(&f->point_lock);
    return gone;
}

int fuse_point_open(struct zc_fuse *f)
{
    pthread_mutex_lock(&f->point_lock);
    int fd = f->unmounting ? -1 : point_ours(f);
    pthread_mutex_unlock(&f->point_lock);
    return fd;
}

bool zc_fuse_is_mounted(struct zc_fuse *f)
{
    pthread_mutex_lock(&f->point_lock);
    bool mounted = point_listed(f->major, f->minor);
    pthread_mutex_unlock(&f->point_lock);
    return mounted;
}

/* Replaces the mount with the root `current` by a detached one. Kernels before 6.5 can do that only
 * with a `gap`, in which the mount point is empty. `copy` is a clone of the current mount. */
static int point_replace(struct zc_fuse *f, int mount, int current, int copy, bool gap)
{
    int r = zc_mount_attach_beneath(mount, current);
    if (r == 0 && (r = zc_mount_detach(current)) < 0)
        zc_mount_detach(mount);
    if (r != -EINVAL || !gap)
        return r;
    r = zc_mount_detach(current);
    if (r == 0 && (r = zc_mount_attach(mount, AT_FDCWD, f->mountpoint)) < 0 &&
        zc_mount_attach(copy, AT_FDCWD, f->mountpoint) == 0)
        fuse_point_note(f);
    return r;
}

/* Is anything mounted in the mount with this root? It would go with the mount. */
static bool point_has_mounts(int root)
{
    zc_autofree char *all = zc_mountinfo_read();
    uint64_t id = zc_mountinfo_id(root);
    struct zc_mountinfo m;
    bool found = false;
    for (char *rest = all; id && !found && zc_mountinfo_next(&rest, &m);)
        found = m.parent == id;
    return found;
}

/* Puts a detached mount in the place of ours. Returns a clone of the previous one. */
static int point_swap(struct zc_fuse *f, int mount, bool gap)
{
    zc_autoclose int current = f->unmounting ? -1 : point_ours(f);
    if (current < 0 || point_has_mounts(current))
        return -EBUSY;
    zc_autoclose int copy = zc_mount_clone(current, "");
    int r = copy < 0 ? copy : point_replace(f, mount, current, copy, gap);
    if (r < 0)
        return r;
    point_device(mount, &f->major, &f->minor, &f->mount_id);
    return zc_steal_fd(&copy);
}

int fuse_point_cover(struct zc_fuse *f, int overlay, bool in_use)
{
    pthread_mutex_lock(&f->point_lock);
    int root = point_swap(f, overlay, !in_use);
    if (root >= 0) {
        f->covered = true;
        f->covered_root = root;
        fuse_caller_mounts_note_device(f->caller_mounts, makedev(f->major, f->minor), true);
    }
    pthread_mutex_unlock(&f->point_lock);
    return ZC_MIN(root, 0);
}

int fuse_point_uncover(struct zc_fuse *f)
{
    pthread_mutex_lock(&f->point_lock);
    int overlay = f->covered_root < 0 ? -ENOTSUP : point_swap(f, f->covered_root, true);
    if (overlay >= 0) {
        f->covered = false;
        close(zc_steal_fd(&f->covered_root));
    }
    pthread_mutex_unlock(&f->point_lock);
    return overlay;
}

bool zc_fuse_is_covered(struct zc_fuse *f, int *root)
{
    pthread_mutex_lock(&f->point_lock);
    bool covered = f->covered;
    if (root)
        *root = f->covered_root < 0 ? -1 : fcntl(f->covered_root, F_DUPFD_CLOEXEC, 0);
    pthread_mutex_unlock(&f->point_lock);
    return covered;
}

void zc_fuse_release_covered(struct zc_fuse *f)
{
    pthread_mutex_lock(&f->point_lock);
    if (f->covered_root >= 0)
        close(zc_steal_fd(&f->covered_root));
    pthread_mutex_unlock(&f->point_lock);
}

dev_t fuse_point_own_device(const struct zc_fuse *f)
{
    unsigned major = f->major, minor = f->minor;
    uint64_t id;
    if (f->covered_root >= 0)
        point_device(f->covered_root, &major, &minor, &id);
    return makedev(major, minor);
}

void fuse_read_ahead(struct zc_fuse *f, bool large)
{
    bool direct_io = f->capabilities & FUSE_CAP_DIRECT_IO_ALLOW_MMAP;
    int kib = READ_AHEAD_SMALL_KIB;
    if (large)
        kib = direct_io ? READ_AHEAD_KIB : READ_AHEAD_NO_DIRECT_IO_KIB;
    if (atomic_exchange(&f->read_ahead_kib, kib) == kib)
        return;
    char path[96];
    snprintf(path, sizeof(path), ZC_SYSFS_BDI "/%u:%u/read_ahead_kb", major(f->bdi), minor(f->bdi));
    FILE *out = fopen(path, "we");
    if (out) {
        fprintf(out, "%d\n", kib);
        fclose(out);
    }
}
