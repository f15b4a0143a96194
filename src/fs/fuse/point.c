/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mount at its point. A path is no proof that what is seen there is ours: the mount may have
 * been taken away while readers keep its file system alive, and then something else is seen, such
 * as the disk or the volume that was mounted there before. So the number of our device is noted
 * when the mount is made, and nothing is unmounted, or tuned, that has another one.
 */
#include "fs/fuse/internal.h"
#include "base/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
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

void zc_fuse_device_number(const struct zc_fuse *f, unsigned *major, unsigned *minor)
{
    *major = f->major;
    *minor = f->minor;
}

/* Is our file system mounted anywhere? Where an automounter has unmounted it and is asked for it
   again, a look at the path waits for the new mount, which waits for our end. */
static bool point_listed(unsigned of_major, unsigned of_minor)
{
    zc_autofree char *all = zc_proc_text("/proc/self/mountinfo");
    unsigned major, minor;
    bool found = !all; /* the path tells */
    for (char *rest = all, *line; !found && (line = strsep(&rest, "\n"));)
        found = sscanf(line, "%*u %*u %u:%u", &major, &minor) == 2 && major == of_major &&
                minor == of_minor;
    return found;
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
    if (fd < 0 || point_device(fd, &major, &minor, &id) < 0 || major != f->major ||
        minor != f->minor || id != f->mount_id)
        return -1;
    if (id)
        return zc_steal_fd(&fd);
    return poll(&p, 1, 0) == 1 && (p.revents & POLLERR) ? -1 : zc_steal_fd(&fd);
}

static int point_detach(int fd)
{
    char path[64];
    /* By the descriptor: what takes our place from here on is not hit. */
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    return umount2(path, MNT_DETACH) < 0 ? -errno : 0;
}

bool fuse_point_detach(struct zc_fuse *f)
{
    pthread_mutex_lock(&f->point_lock);
    zc_autoclose int fd = f->cfg.device >= 0 ? -1 : point_ours(f);
    bool gone = fd < 0 || point_detach(fd) == 0;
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

/* linux/mount.h, which does not go together with sys/mount.h; the last one since 6.5. */
#define POINT_FROM_FD 0x4
#define POINT_TO_FD 0x40
#define POINT_BENEATH 0x200

/* It comes beneath the other one, which then goes: no reader sees an empty folder in between. */
static int point_replace(int mount, int former)
{
    if (syscall(SYS_move_mount, mount, "", former, "",
                POINT_FROM_FD | POINT_TO_FD | POINT_BENEATH) < 0)
        return -errno;
    int r = point_detach(former);
    if (r < 0)
        point_detach(mount);
    return r;
}

/* Is anything mounted in the mount with this root? It would go with the mount. */
static bool point_has_mounts(int root)
{
    zc_autofree char *all = zc_proc_text("/proc/self/mountinfo");
    struct statx st;
    unsigned parent;
    bool found = false;
    bool known = statx(root, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &st) == 0 &&
                 st.stx_mask & STATX_MNT_ID;
    for (char *rest = all, *line; known && !found && (line = strsep(&rest, "\n"));)
        found = sscanf(line, "%*u %u", &parent) == 1 && parent == st.stx_mnt_id;
    return found;
}

int fuse_point_swap(struct zc_fuse *f, int mount)
{
    pthread_mutex_lock(&f->point_lock);
    zc_autoclose int fd = f->unmounting ? -1 : point_ours(f);
    int r = fd < 0 || point_has_mounts(fd) ? -EBUSY : point_replace(mount, fd);
    if (r == 0)
        r = fuse_point_note(f);
    pthread_mutex_unlock(&f->point_lock);
    return r;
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
    snprintf(path, sizeof(path), "/sys/class/bdi/%u:%u/read_ahead_kb", major(f->bdi),
             minor(f->bdi));
    FILE *out = fopen(path, "we");
    if (out) {
        fprintf(out, "%d\n", kib);
        fclose(out);
    }
}
