/* SPDX-License-Identifier: Apache-2.0 */
/* The parser of /proc/PID/mountinfo. No function sends a request to a mounted file system. */
#ifndef ZC_MOUNTINFO_H
#define ZC_MOUNTINFO_H

#include "base/base.h"

#include <sys/types.h>

/* One mount. Its strings point into the parsed text. */
struct zc_mountinfo {
    uint64_t id, parent;   /* the kernel reuses these IDs */
    unsigned major, minor; /* the device number of the file system */
    char *root;            /* the mounted directory of the file system */
    char *point;
    const char *fstype, *source;
    const char *options; /* those of the file system, such as FUSE's user_id */
};

/* Returns the text of the caller's mount table, which the caller frees, or NULL with errno set. */
char *zc_mountinfo_read(void);
/* Parses the next mount in the text *rest, which may be NULL. It changes that text, advances *rest,
 * and skips malformed lines. Returns false at the end. */
bool zc_mountinfo_next(char **rest, struct zc_mountinfo *out);
/* Returns 1 if m is the kernel view of one source (ZC_VIEW_SOURCE), with the device number of its
 * FUSE mount and its root in that mount, which the caller frees. Otherwise returns 0 or -ENOMEM. */
int zc_mountinfo_view(const struct zc_mountinfo *m, dev_t *device, char **root);
/* Returns the ID of a descriptor's mount, or 0 if it is unknown. */
uint64_t zc_mountinfo_id(int fd);

#endif
