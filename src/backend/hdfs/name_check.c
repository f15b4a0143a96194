/* SPDX-License-Identifier: Apache-2.0 */
/* Validation of paths against HDFS's rules (DFSUtil.isValidName, FSDirectory.verifyINodeName). */
#include "backend/hdfs/internal.h"
#include "backend/temp_name.h"

#include <errno.h>
#include <string.h>

#define NAME_PATH_MOST 8000 /* HDFS counts characters; counting bytes is stricter */

static bool name_is(const char *name, size_t n, const char *other)
{
    return strlen(other) == n && memcmp(name, other, n) == 0;
}

int hdfs_path_ok(const struct hdfs *h, const char *path, struct zc_error *err)
{
    const struct zc_backend *be = &h->be;
    if (!hdfs_name_is_text(path, strlen(path)))
        return zc_error_set(err, -EILSEQ, "%s/%s: HDFS takes names in UTF-8 only", be->url, path);
    if (strchr(path, ':'))
        return zc_error_set(err, -EINVAL, "%s/%s: HDFS does not allow names with a colon", be->url,
                            path);
    if (strlen(h->root) + 1 + strlen(path) > NAME_PATH_MOST)
        return zc_error_set(err, -ENAMETOOLONG,
                            "%s/%.300s...: HDFS does not allow a path of more than %d characters",
                            be->url, path, NAME_PATH_MOST);
    bool top = !h->root[0];
    for (const char *at = path; *at; top = false) {
        size_t n = strcspn(at, "/");
        if (name_is(at, n, ".snapshot") || (top && name_is(at, n, ".reserved")))
            return zc_error_set(err, -EINVAL, "%s/%s: HDFS reserves the name %.*s", be->url, path,
                                (int)n, at);
        at += n + (at[n] == '/');
    }
    return 0;
}

int hdfs_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err)
{
    const char *slash = strrchr(path, '/');
    if (zc_temp_is(slash ? slash + 1 : path))
        return zc_error_set(err, -EINVAL,
                            "%s/%s: this name is reserved for zcache's temporary files", be->url,
                            path);
    return hdfs_path_ok(zc_container_of(be, struct hdfs, be), path, err);
}
