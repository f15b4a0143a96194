/* SPDX-License-Identifier: Apache-2.0 */
/* /proc/self/mountinfo: which mounts are ours, and which of them a path lies in. */
#ifndef ZC_CLIENT_MNTINFO_H
#define ZC_CLIENT_MNTINFO_H

#include "base/path.h"

#include <sys/types.h>

#define ZC_FSTYPE "fuse.zcache"

struct zc_mnt {
    unsigned long long id;     /* of the mount; higher is younger as a rule */
    unsigned long long parent; /* the id of the one it is mounted on */
    unsigned major, minor;     /* of its file system */
    char *root;  /* which folder of the file system is mounted: "/" but for bind mounts */
    char *point; /* where */
    const char *fstype, *source;
    bool ours; /* a mount of zcache */
    uid_t uid; /* who mounted it (FUSE's user_id=), 0 when it does not say */
};

struct zc_mnts {
    struct zc_mnt *m; /* in the kernel's order */
    size_t n;
    char *text; /* that they point into */
};

/* Reads the text of a mountinfo file; lines that cannot be understood are passed over. */
int zc_mnts_parse(const char *text, struct zc_mnts *out);
int zc_mnts_read(struct zc_mnts *out, struct zc_error *err);
void zc_mnts_free(struct zc_mnts *m);
#define zc_automnts __attribute__((cleanup(zc_mnts_free)))

/* The mount that is seen at exactly this absolute path, or NULL. */
const struct zc_mnt *zc_mnts_at(const struct zc_mnts *m, const char *path);
/* The mount that this absolute path (no "..", ".", or double slashes) lies in, or NULL. */
const struct zc_mnt *zc_mnts_of(const struct zc_mnts *m, const char *path);
/* The first mount of this device's file system, or NULL. */
const struct zc_mnt *zc_mnts_device(const struct zc_mnts *m, unsigned major, unsigned minor);
bool zc_mnt_is_ours(const struct zc_mnt *m); /* NULL is not */

#endif
