/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and commits of files that are written here. */
#include "file/internal.h"

#include <errno.h>
#include <unistd.h>

/* ------------------------------------------------------------------ writes */

/* The open file, with a reference, if it may write. */
static struct handle *staged_writer(struct zc_files *fs, uint64_t handle)
{
    struct handle *h = handle_get(fs, handle);
    if (!h || (h->staged && h->writes))
        return h;
    handle_unref(h);
    return NULL;
}

uint64_t zc_file_end(struct zc_files *fs, uint64_t handle, uint64_t off)
{
    struct handle *h = staged_writer(fs, handle);
    if (h) {
        off = zc_staged_size(h->staged);
        handle_unref(h);
    }
    return off;
}

/* To the local file: how many bytes, or the error of the first piece. */
static ssize_t staged_put(int fd, uint64_t off, const char *p, size_t len)
{
    size_t done = 0;
    while (done < len) {
        ssize_t n = pwrite(fd, p + done, len - done, (off_t)(off + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return done ? (ssize_t)done : n < 0 ? -errno : -EIO;
        done += (size_t)n;
    }
    return (ssize_t)done;
}

ssize_t zc_file_write(struct zc_files *fs, uint64_t handle, uint64_t off, const void *p, size_t len,
                      bool *stale)
{
    struct handle *h = staged_writer(fs, handle);
    if (!h)
        return -EBADF;
    ssize_t n = zc_staged_write_begin(h->staged, off, len);
    if (n == 0) {
        if (h->passed)
            maps_before(h);
        n = staged_put(zc_staged_fd(h->staged), off, p, len);
        if (h->passed)
            maps_after(h);
        if (n > 0)
            zc_staged_sum(h->staged, off, p, (size_t)n);
        zc_staged_wrote(h->staged, off, n < 0 ? 0 : (uint64_t)n);
        if (n > 0 && h->access)
            zc_stat_count(&h->access->written, (uint64_t)n);
        if (stale && h->direct && !h->passed)
            *stale = inode_is_shared(h);
    }
    handle_unref(h);
    return n;
}

int zc_file_reserve(struct zc_files *fs, uint64_t handle, uint64_t end, bool grows)
{
    struct handle *h = staged_writer(fs, handle);
    if (!h)
        return -EOPNOTSUPP;
    int r = zc_staged_reserve(h->staged, end);
    if (r == 0 && grows && end > zc_staged_size(h->staged))
        r = zc_staged_resize(h->staged, end);
    handle_unref(h);
    return r;
}

/* ------------------------------------------------------------------ commits */

void zc_file_commit(struct zc_files *fs, uint64_t handle, enum zc_commit how, pid_t by,
                    zc_vfs_done_fn *fn, void *user)
{
    struct handle *h = staged_writer(fs, handle);
    if (!h) {
        fn(user, 0);
        return;
    }
    if (h->passed)
        maps_collect(h);
    bool closes = how == ZC_COMMIT_CLOSE && by;
    if (closes &&
        (closer_goes_on(h, by) || (closer_was_killed(by) && zc_staged_abandon(h->staged))))
        fn(user, 0);
    else
        zc_staged_commit(h->staged, how, fn, user);
    handle_unref(h);
}
