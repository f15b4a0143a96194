/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for paths in the local file system. */
#ifndef ZC_PATH_H
#define ZC_PATH_H

#include "base/base.h"
#include "base/error.h"

/* The subdirectory of a cache from which the kernel serves files directly, without the daemon
 * (daemon/view/kernel_view.c). A mount whose options contain this name is recognized as a zcache
 * mount. */
#define ZC_VIEW_DIR "zcache-view"
/* The device name of one source's kernel view begins with the device number of its FUSE mount. The
 * source's path in that mount follows. */
#define ZC_VIEW_SOURCE "zcache:%u:%u"
/* The subdirectory of a cache in which the gateway stores parts of multipart uploads
 * (gateway/s3/local_multipart.c). */
#define ZC_UPLOADS_DIR "uploads"

/* Returns true if `path` is the directory `dir` or lies below it. Both must be absolute and
 * normalized. */
bool zc_path_below(const char *path, const char *dir);

/* Creates the parent directories of `path`, ignoring errors. It does not stat any of them. */
void zc_path_make_parents(const char *path, unsigned mode);

/* Truncates an absolute path in place to its longest existing prefix: the path itself or its
 * nearest existing ancestor. Returns 0, or -errno if existence cannot be determined. */
int zc_path_nearest(char *path);

/* Returns true if `path` is a readable directory that is not empty. Triggers no automount there. */
bool zc_path_has_entries(const char *path);

/* Makes a path absolute without resolving symbolic links or checking that it exists. This is for
 * files that the daemon rereads after changing its working directory, and whose link targets may be
 * replaced. Returns 0 and a path that the caller frees, or -errno with an error message. */
int zc_path_unresolved(const char *path, char **out, struct zc_error *err);

/* Returns N for a path of the form /dev/fd/N, and -1 for any other path. */
int zc_path_fd(const char *path);

#endif
