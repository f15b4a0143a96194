/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshots for clients of the control socket. A snapshot is first written to an unlinked file on
 * the cache disk, so the client gets either the complete snapshot or an error message. */
#include "daemon/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int snapshot_file(const char *dir, FILE **out)
{
    zc_autofree char *path = NULL;
    if (asprintf(&path, "%s/snapshot-XXXXXX", dir) < 0)
        return -ENOMEM;
    int fd = mkostemp(path, O_CLOEXEC);
    if (fd < 0)
        return -errno;
    unlink(path);
    *out = fdopen(fd, "w+");
    if (*out)
        return 0;
    close(fd);
    return -ENOMEM;
}

int zc_daemon_snapshot(struct zc_daemon *d, const char *path, uint64_t *len, struct zc_error *err)
{
    FILE *f = NULL;
    int r = snapshot_file(d->cfg->cache_dir, &f);
    if (r < 0)
        return zc_error_set(err, r, "cannot write to %s: %s", d->cfg->cache_dir, strerror(-r));
    r = zc_vfs_snapshot(d->vfs, path, f, err);
    off_t end = r == 0 ? ftello(f) : 0;
    int fd = r == 0 ? fcntl(fileno(f), F_DUPFD_CLOEXEC, 0) : -1;
    if (r == 0 && (end < 0 || fd < 0))
        r = zc_error_set(err, -errno, "cannot read the snapshot back: %s", strerror(errno));
    fclose(f);
    *len = (uint64_t)end;
    return r < 0 ? r : fd;
}
