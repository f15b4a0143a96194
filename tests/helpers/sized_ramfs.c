/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A preloaded library that reports a size for ramfs, so that it can hold a cache. ramfs then stands
 * in for disk file systems without O_DIRECT, such as UBIFS, which most kernels do not include.
 */
#include <dlfcn.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>

#define BLOCKS (1 << 20)

int fstatfs64(int fd, struct statfs64 *st)
{
    int (*next)(int, struct statfs64 *) = dlsym(RTLD_NEXT, "fstatfs64");
    int r = next(fd, st);
    if (r == 0 && st->f_blocks == 0)
        st->f_blocks = st->f_bfree = st->f_bavail = BLOCKS;
    return r;
}

int fstatvfs64(int fd, struct statvfs64 *st)
{
    int (*next)(int, struct statvfs64 *) = dlsym(RTLD_NEXT, "fstatvfs64");
    int r = next(fd, st);
    if (r == 0 && st->f_blocks == 0)
        st->f_blocks = st->f_bfree = st->f_bavail = BLOCKS;
    return r;
}
