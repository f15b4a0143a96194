/* SPDX-License-Identifier: Apache-2.0 */
/* Atomic replacement of a file. */
#include "base/replace.h"

#include "base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/random.h>

static char *replace_temporary_name(const struct zc_replacement *file)
{
    uint32_t random;
    if (file->temporary)
        return strdup(file->temporary);
    if (!file->shared)
        return zc_text_format("%s.new", file->path);
    if (getrandom(&random, sizeof(random), 0) < 0)
        return NULL;
    return zc_text_format("%s.%08x", file->path, random);
}

int zc_replace_with(const struct zc_replacement *file, int (*fill)(void *user, int fd), void *user)
{
    zc_autofree char *name = replace_temporary_name(file);
    if (!name)
        return -errno;
    if (!file->shared)
        unlinkat(file->dir, name, 0);
    zc_autoclose int fd = openat(file->dir, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    int r = fill(user, fd);
    if (r == 0 &&
        ((file->sync && fsync(fd) < 0) || renameat(file->dir, name, file->dir, file->path) < 0))
        r = -errno;
    if (r < 0)
        unlinkat(file->dir, name, 0);
    return r;
}

struct replace_bytes {
    const char *p;
    size_t n;
};

static int replace_write(void *user, int fd)
{
    const struct replace_bytes *bytes = user;
    for (size_t done = 0; done < bytes->n;) {
        ssize_t n = TEMP_FAILURE_RETRY(write(fd, bytes->p + done, bytes->n - done));
        if (n < 0)
            return -errno;
        done += (size_t)n;
    }
    return 0;
}

int zc_replace(const struct zc_replacement *file, const void *p, size_t n)
{
    return zc_replace_with(file, replace_write, &(struct replace_bytes){p, n});
}
