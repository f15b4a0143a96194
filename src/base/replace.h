/* SPDX-License-Identifier: Apache-2.0 */
/* Atomic replacement of a file: a temporary file is written and then renamed. */
#ifndef ZC_REPLACE_H
#define ZC_REPLACE_H

#include "base/base.h"

struct zc_replacement {
    int dir; /* as for openat(2) */
    const char *path;
    /* The temporary file, if its name may not start with `path`. By default it is PATH.new, so that
     * the next replacement removes what a crash has left. */
    const char *temporary;
    bool shared; /* other processes may replace the file too, so the temporary name is random */
    bool sync;   /* the data reaches the disk before the rename */
};

/* Replaces or creates the file, with mode 0600. Blocks on disk I/O. Returns 0 or a negative errno,
 * after which the previous file remains. */
int zc_replace(const struct zc_replacement *file, const void *p, size_t n);
/* The same with contents that `fill` writes to fd. It returns 0 or a negative errno. */
int zc_replace_with(const struct zc_replacement *file, int (*fill)(void *user, int fd), void *user);

#endif
