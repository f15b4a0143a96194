/* SPDX-License-Identifier: Apache-2.0 */
/* Paths of the local file system. */
#ifndef ZC_PATH_H
#define ZC_PATH_H

#include "base/base.h"
#include "base/error.h"

/* The folder in a cache out of which the kernel serves files alone (daemon/view.c). In the options
   of a mount its name tells that the mount is one of zcache. */
#define ZC_VIEW_FOLDER "zcache-view"
/* The folder in a cache in which parts of uploads wait (gate/parts.c). */
#define ZC_UPLOADS_FOLDER "uploads"

/* Is `path` the folder `dir` or below it? Both absolute and clean. */
bool zc_path_below(const char *path, const char *dir);

/* Makes the folders above a path, as far as it can. Looks at none of them. */
void zc_path_make_above(const char *path, unsigned mode);

/* Shortens an absolute path to what is there of it: itself, or the nearest folder above. Returns 0,
   or -errno when that cannot be told. */
int zc_path_nearest(char *path);

/* Absolute path of a file that a process which works from another folder reads again as time goes
   on: links in it stay, as what they lead to may be replaced. Whether it is there is not asked. 0
   and the path, which the caller frees; or -errno, with words. */
int zc_path_unresolved(const char *path, char **out, struct zc_error *err);

/* The number of a descriptor that is named as /dev/fd/N; -1 for any other path. */
int zc_path_fd(const char *path);

#endif
