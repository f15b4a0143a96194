/* SPDX-License-Identifier: Apache-2.0 */
/* The guard of mounted layers. Its text is "MAJOR:MINOR INODE BOOT_ID": the kernel reuses device
 * numbers, but not the inode numbers of sysfs within one boot. */
#include "data/cache/view/guard.h"

#include "base/host.h"
#include "base/log.h"
#include "base/path.h"
#include "base/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#define GUARD_NAME ZC_VIEW_DIR ".guard"
#define GUARD_MAX 128

/* Computes the text for the file system that currently has this device number. */
static int guard_text(unsigned major, unsigned minor, char out[GUARD_MAX])
{
    char path[64];
    struct stat st;
    snprintf(path, sizeof(path), ZC_SYSFS_BDI "/%u:%u", major, minor);
    if (stat(path, &st) < 0)
        return -errno;
    zc_autofree char *boot = zc_proc_text("/proc/sys/kernel/random/boot_id");
    if (!boot)
        return -EIO;
    snprintf(out, GUARD_MAX, "%u:%u %llu %.36s", major, minor, (unsigned long long)st.st_ino, boot);
    return 0;
}

int view_guard_set(int dir, dev_t device)
{
    char wanted[GUARD_MAX] = "", found[GUARD_MAX] = "";
    int r = guard_text(major(device), minor(device), wanted);
    if (r < 0)
        return r;
    if (readlinkat(dir, GUARD_NAME, found, sizeof(found) - 1) > 0 && strcmp(found, wanted) != 0)
        unlinkat(dir, GUARD_NAME, 0);
    return symlinkat(wanted, dir, GUARD_NAME) < 0 && errno != EEXIST ? -errno : 0;
}

void view_guard_init(int dir)
{
    if (symlinkat("unmounted", dir, GUARD_NAME) < 0 && errno != EEXIST)
        zc_debug("kernel view: cannot create the guard: %s", strerror(errno));
}

/* Releases before 0.5.0 set no guard, so only a reboot proves that their layers are unmounted. */
static bool guard_has_layers_of_this_boot(int dir)
{
    struct statx st;
    struct timespec uptime;
    if (statx(dir, ZC_VIEW_DIR, AT_SYMLINK_NOFOLLOW, STATX_BTIME | STATX_CTIME, &st) < 0)
        return false;
    clock_gettime(CLOCK_BOOTTIME, &uptime);
    int64_t created_s = st.stx_mask & STATX_BTIME ? st.stx_btime.tv_sec : st.stx_ctime.tv_sec;
    return created_s >= zc_wall_ns() / ZC_NS_PER_S - uptime.tv_sec;
}

bool view_guard_holds(int dir)
{
    char found[GUARD_MAX] = "", current[GUARD_MAX] = "";
    unsigned major, minor;
    if (readlinkat(dir, GUARD_NAME, found, sizeof(found) - 1) < 0)
        return guard_has_layers_of_this_boot(dir);
    if (sscanf(found, "%u:%u", &major, &minor) != 2)
        return false;
    int r = guard_text(major, minor, current);
    if (r == -ENOENT) /* without sysfs, the missing entry proves nothing */
        return access(ZC_SYSFS_BDI, F_OK) < 0;
    return r < 0 || strcmp(found, current) == 0;
}

bool view_guard_covers(const char *name)
{
    return strncmp(name, ZC_VIEW_DIR, strlen(ZC_VIEW_DIR)) == 0;
}
