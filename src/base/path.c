/* SPDX-License-Identifier: Apache-2.0 */
#include "base/path.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool zc_path_below(const char *path, const char *dir)
{
    size_t n = strlen(dir);
    while (n && dir[n - 1] == '/')
        n--;
    return strncmp(path, dir, n) == 0 && (path[n] == 0 || path[n] == '/');
}

void zc_path_make_parents(const char *path, unsigned mode)
{
    zc_autofree char *copy = strdup(path);
    for (char *s = copy && *copy ? strchr(copy + 1, '/') : NULL; s; s = strchr(s + 1, '/')) {
        *s = '\0';
        mkdir(copy, mode);
        *s = '/';
    }
}

int zc_path_nearest(char *path)
{
    struct stat st;
    while (stat(path, &st) < 0) {
        char *slash = strrchr(path, '/');
        if (errno != ENOENT || !slash)
            return -errno;
        slash[slash == path] = '\0';
    }
    return 0;
}

int zc_path_unresolved(const char *path, char **out, struct zc_error *err)
{
    zc_autofree char *cwd = *path == '/' ? strdup("") : getcwd(NULL, 0);
    if (!cwd)
        return zc_error_set(err, -errno,
                            "'%.300s' is relative to a working directory that was removed: %s",
                            path, strerror(errno));
    if (asprintf(out, "%s%s%s", cwd, *path == '/' ? "" : "/", path) < 0)
        return zc_error_set(err, -ENOMEM, "no memory");
    return 0;
}

int zc_path_fd(const char *path)
{
    int fd, n = 0;
    return sscanf(path, "/dev/fd/%9d%n", &fd, &n) == 1 && !path[n] && fd >= 0 ? fd : -1;
}

bool zc_path_has_entries(const char *path)
{
    zc_autoclose int place = open(path, O_PATH | O_CLOEXEC);
    int fd = place < 0 ? -1 : openat(place, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (!dir) {
        if (fd >= 0)
            close(fd);
        return false;
    }
    bool found = false;
    for (const struct dirent *e; !found && (e = readdir(dir));)
        found = strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0;
    closedir(dir);
    return found;
}
