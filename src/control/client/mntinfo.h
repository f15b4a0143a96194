/* SPDX-License-Identifier: Apache-2.0 */
/* The mount table in memory, which identifies zcache mounts and finds the mount that
 * contains a path. */
#ifndef ZC_CLIENT_MNTINFO_H
#define ZC_CLIENT_MNTINFO_H

#include "base/path.h"

#include <sys/types.h>

#define ZC_FSTYPE "fuse.zcache"

struct zc_mnt {
    unsigned long long id;     /* mount ID; usually higher for newer mounts */
    unsigned long long parent; /* ID of the parent mount */
    unsigned major, minor;     /* device number of the file system */
    char *root;  /* the mounted directory of the file system: "/" except for bind mounts */
    char *point; /* the mount point */
    const char *fstype, *source;
    bool ours; /* this is a zcache mount */
    /* For the kernel view of one source, and its bind mounts: the overlay's device number, else 0.
     * The rest of the entry then describes a bind mount of the FUSE mount, and owns `root`. */
    dev_t view;
    bool server; /* the entry stands for a server (servers.h), and owns `point` */
    bool shared; /* FUSE's allow_other */
    uid_t uid;   /* the mounting user (FUSE's user_id=), or 0 if not given */
};

struct zc_mnts {
    struct zc_mnt *m; /* in the kernel's order */
    size_t n;
    char *text; /* the buffer into which the entries' strings point */
};

/* Parses the text of a mountinfo file, skipping malformed lines. */
int zc_mnts_parse(const char *text, struct zc_mnts *out);
int zc_mnts_read(struct zc_mnts *out, struct zc_error *err);
void zc_mnts_free(struct zc_mnts *m);
#define zc_automnts __attribute__((cleanup(zc_mnts_free)))

/* Returns the mount that is visible at exactly this absolute path, or NULL. */
const struct zc_mnt *zc_mnts_at(const struct zc_mnts *m, const char *path);
/* Returns the mount that contains this absolute, normalized path, or NULL. */
const struct zc_mnt *zc_mnts_of(const struct zc_mnts *m, const char *path);
/* Returns the first mount of the file system on this device, or NULL. */
const struct zc_mnt *zc_mnts_device(const struct zc_mnts *m, unsigned major, unsigned minor);
bool zc_mnt_is_ours(const struct zc_mnt *m); /* false for NULL */
/* Returns true if `m` is the kernel view of one source, at its place inside the mount. */
bool zc_mnt_is_inner_view(const struct zc_mnts *all, const struct zc_mnt *m);

#endif
