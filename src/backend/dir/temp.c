/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Temporary files of the directory backend. A file that a crash leaves behind is deleted with its
 * directory, or by a listing after a week. Its age comes from the ctime, because a file gets the
 * mtime that its writer asked for before it is renamed into place.
 */
#include "backend/dir/internal.h"

#include "base/timestamp.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define TEMP_LEFT_NS (7 * 24 * 3600 * ZC_NS_PER_S)

void dir_temp_clean(struct dir_src *src, int folder, const char *name)
{
    struct stat st;
    if (atomic_load(&src->written) && fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
        S_ISREG(st.st_mode) &&
        zc_timestamp_from_timespec(&st.st_ctim) < zc_wall_ns() - TEMP_LEFT_NS)
        unlinkat(folder, name, 0);
}

int dir_temp_open(int folder, char name[ZC_TEMP_BYTES])
{
    int r = zc_temp_name(name);
    if (r < 0)
        return r;
    int fd = openat(folder, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd < 0 ? -errno : fd;
}

bool dir_temp_clear(struct dir_src *src, const char *path)
{
    DIR *d;
    int fd = dir_opendir(src, path, &d);
    if (fd < 0)
        return false;
    bool others = false;
    const struct dirent *e;
    while (!others && (e = readdir(d)))
        others =
            strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 && !zc_temp_is(e->d_name);
    rewinddir(d);
    while (!others && (e = readdir(d)))
        if (zc_temp_is(e->d_name))
            unlinkat(fd, e->d_name, 0);
    closedir(d);
    return !others;
}
