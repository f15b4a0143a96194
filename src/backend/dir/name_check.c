/* SPDX-License-Identifier: Apache-2.0 */
/* Validation of new names in a directory source: length limits, and the reserved temporary
 * names. */
#include "backend/dir/internal.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

int dir_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err)
{
    const struct dir_src *src = zc_container_of(be, struct dir_src, be);
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    size_t most = src->name_most ? src->name_most : NAME_MAX;
    if (strlen(name) > most)
        return zc_error_set(err, -ENAMETOOLONG,
                            "%s/%.300s...: the source allows names of %zu bytes at most", src->path,
                            path, most);
    if (strlen(path) >= PATH_MAX)
        return zc_error_set(err, -ENAMETOOLONG, "%s/%.300s...: a path has %d bytes at most",
                            src->path, path, PATH_MAX - 1);
    if (zc_temp_is(name))
        return zc_error_set(err, -EINVAL,
                            "%s/%s: this name is reserved for zcache's temporary files", src->path,
                            path);
    return 0;
}
