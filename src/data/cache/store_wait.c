/* SPDX-License-Identifier: Apache-2.0 */
/* The wait for the lock of a cache directory whose daemon is shutting down. */
#include "data/cache/store_priv.h"

#include "base/log.h"
#include "data/cache/lock_file.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <stdio.h>
#include <sys/file.h>

#define STORE_COMMAND_WAIT_NS (2 * ZC_NS_PER_S)

bool store_is_named(int dir, const char *name, int dir_fd)
{
    struct stat a, b;
    return fstatat(dir, name, &a, AT_SYMLINK_NOFOLLOW) == 0 && fstat(dir_fd, &b) == 0 &&
           a.st_ino == b.st_ino && a.st_dev == b.st_dev;
}

bool store_is_held_by_command(int dir, const char *name)
{
    char staging[STORE_DIR_NAME_MAX + 8];
    snprintf(staging, sizeof(staging), "%s.staged", name);
    zc_autoclose int fd = cache_dir_open(dir, staging);
    return fd >= 0 && flock(fd, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK;
}

int store_lock_wait(int dir, const char *name, int dir_fd, int fd, int64_t until)
{
    struct marker m;
    bool waited = false;
    int64_t command_until = zc_now_ns() + STORE_COMMAND_WAIT_NS;
    int r;
    while ((r = marker_lock(dir_fd, fd)) == -EWOULDBLOCK && marker_read(fd, &m) && m.ending) {
        if (!store_is_named(dir, name, dir_fd))
            return 0;
        if (zc_now_ns() >= command_until && store_is_held_by_command(dir, name))
            break;
        if (zc_now_ns() >= until) {
            zc_warn("the daemon of the cache %s has not released it yet", name);
            break;
        }
        if (!waited)
            zc_info("waiting for the daemon of the cache %s, which is shutting down", name);
        waited = true;
        usleep(10 * 1000);
    }
    return r == 1 && !store_is_named(dir, name, dir_fd) ? 0 : r;
}
