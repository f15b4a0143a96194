/* SPDX-License-Identifier: Apache-2.0 */
/* A directory as a source. */
#include "config/source/doctor.h"
#include "config/source/kinds.h"

#include "backend/dir/dir.h"
#include "base/host.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

void source_dir_doctor(struct zc_doctor *d)
{
    struct zc_error err = {0};
    struct zc_backend *be = NULL;
    struct stat st;
    const char *path = d->src->path;
    zc_doc_group(d, "directory");
    if (stat(path, &st) < 0 || !S_ISDIR(st.st_mode)) {
        int e = stat(path, &st) < 0 ? errno : ENOTDIR;
        zc_doc_step(d, "directory", ZC_DOC_FAILED, -1,
                    e == EACCES ? "check its permissions, and those of its parent directories"
                                : "check the path: file:// is followed by an absolute path",
                    "%s: %s", path, strerror(e));
        return;
    }
    struct zc_fs fs; /* the lock of a directory does not reach other machines */
    d->store.replace_races = zc_fs_at(path, &fs) == 0 && fs.kind == ZC_FS_SHARED;
    struct zc_dir_config cfg = {.path = path};
    int r = zc_dirsrc_new(&cfg, &be, &err);
    if (r == 0)
        r = zc_backend_probe(be, &err);
    if (r < 0) {
        zc_doc_step(d, "directory", ZC_DOC_FAILED, -1,
                    r == -EACCES ? "check its permissions" : NULL, "%s", err.text);
    } else {
        zc_doc_step(d, "directory", ZC_DOC_OK, -1, NULL, "%s", path);
        if (!zc_doc_read(d, be, "check the file's permissions", &err))
            zc_doc_step(d, "list", ZC_DOC_FAILED, -1, "check its permissions", "%s", err.text);
    }
    zc_backend_free(be);
}
