/* SPDX-License-Identifier: Apache-2.0 */
/* Registration of backing files for FUSE passthrough, with which the kernel reads and maps a cached
 * file without the daemon. */
#include "base/log.h"
#include "fs/fuse/internal.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

/* These definitions are in linux/fuse.h since Linux 6.9, and older headers lack them. */
#ifndef FUSE_DEV_IOC_BACKING_OPEN
struct fuse_backing_map {
    int32_t fd;
    uint32_t flags;
    uint64_t padding;
};
#define FUSE_DEV_IOC_BACKING_OPEN _IOW(229, 1, struct fuse_backing_map)
#define FUSE_DEV_IOC_BACKING_CLOSE _IOW(229, 2, uint32_t)
#endif

bool fuse_disable_passthrough(struct zc_fuse *f, const char *why, ...)
{
    va_list ap;
    if (!atomic_exchange(&f->can_pass, false))
        return false; /* only the first caller records its reason */
    zc_fetch_set_passthrough(f->cfg.fetch, false);
    int n = snprintf(f->passthrough_off_text, sizeof(f->passthrough_off_text), "off: ");
    va_start(ap, why);
    vsnprintf(f->passthrough_off_text + n, sizeof(f->passthrough_off_text) - (size_t)n, why, ap);
    va_end(ap);
    atomic_store(&f->passthrough, f->passthrough_off_text);
    if (f->cfg.direct_passthrough)
        zc_warn("--direct-passthrough has no effect, because passthrough is %s",
                f->passthrough_off_text);
    return true;
}

/* Whether the error is a temporary shortage of resources, which does not disable passthrough. */
static bool backing_error_is_temporary(int e)
{
    return e == ENOMEM || e == EMFILE || e == ENFILE || e == ENOSPC || e == EAGAIN || e == EINTR;
}

int fuse_backing_open(void *user, int fd)
{
    struct zc_fuse *f = user;
    struct fuse_backing_map map = {.fd = fd};
    if (!atomic_load(&f->can_pass))
        return 0;
    /* The ioctl only takes a reference to the open file, so it does not wait for the disk. */
    int id = ioctl(fuse_session_fd(f->se), FUSE_DEV_IOC_BACKING_OPEN, &map);
    if (id > 0)
        return id;
    int e = errno;
    if (!backing_error_is_temporary(e) &&
        fuse_disable_passthrough(f, "the kernel refuses a backing file: %s%s", strerror(e),
                                 e == ELOOP ? " (the cache directory is on a stacked file system)"
                                            : ""))
        zc_warn("passthrough is %s", atomic_load(&f->passthrough));
    return 0;
}

void fuse_backing_close(void *user, int backing)
{
    const struct zc_fuse *f = user;
    uint32_t id = (uint32_t)backing;
    ioctl(fuse_session_fd(f->se), FUSE_DEV_IOC_BACKING_CLOSE, &id);
}
