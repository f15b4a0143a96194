/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PUT of a whole file to HDFS. The file is created under a temporary name in the target directory,
 * and renamed once a DataNode has closed it:
 *
 *   CREATE -> data to a DataNode -> GETFILESTATUS -> attributes -> RENAME with OVERWRITE
 *
 * So readers never see a partial file, and the lease of an interrupted attempt cannot block the
 * next one. The file's owner is the user as whom the source is authenticated.
 */
#include "backend/hdfs/write.h"
#include "backend/temp_name.h"

#include <errno.h>
#include <string.h>

/* Reports the fingerprint of the temporary file to the requester, and renames the file into place.
 * A rename keeps the whole version, so the version serves as the fingerprint. */
static void put_publish(struct hdfs_write *w)
{
    struct zc_publishing *publishing = w->op.req->publishing;
    char version[HDFS_VERSION_BYTES];
    hdfs_version(&w->file, version);
    if (publishing && w->file.inode)
        publishing->fn(publishing, version);
    hdfs_rename_file(w);
}

/* Sets the mode and mtime of the temporary file, then publishes it. `mode` applies if the request
 * sets none. */
static void put_name(struct hdfs_write *w, uint32_t mode)
{
    const struct zc_set *set = &w->op.req->set;
    w->set.mtime_set = set->mtime_set;
    w->set.mtime_ns = set->mtime_ns;
    w->set.mode = set->mode_set ? set->mode : mode;
    w->set.mode_set = w->set.mode != w->file.mode && w->set.mode != (uint32_t)-1;
    w->then = put_publish;
    hdfs_write_set(w);
}

static void put_looked(struct hdfs_write *w, int err)
{
    const char *want = w->op.req->version;
    struct hdfs_file old;
    json_t *doc = NULL;
    char version[HDFS_VERSION_BYTES] = "";
    if (err == 0)
        err = hdfs_op_fail(&w->op,
                           hdfs_json_status(w->op.call.body.p, w->op.call.body.len, &doc, &old),
                           "malformed response");
    bool none = err == -ENOENT;
    if (none)
        w->op.req->err = (struct zc_error){0};
    else if (err == 0)
        hdfs_version(&old, version);
    if (err == 0 && old.type == HDFS_DIR)
        err = hdfs_op_fail(&w->op, -EISDIR, strerror(EISDIR));
    if ((err == 0 || none) && want && strcmp(want, version) != 0)
        err = hdfs_op_fail(&w->op, -ESTALE, "the file was replaced or changed");
    else if (none)
        err = 0;
    if (err < 0)
        hdfs_write_fail(w, err);
    else if (none)
        put_name(w, w->file.mode);
    else
        hdfs_keep(w, &old, put_name);
    json_decref(doc);
}

void hdfs_put_whole(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    if (req->keep != ZC_KEEP_NONE || (req->version ? *req->version != '\0' : !req->set.mode_set))
        hdfs_write_stat(w, req->path, put_looked);
    else
        put_name(w, w->file.mode);
}

static void put_closed(struct hdfs_write *w, int err)
{
    err = hdfs_write_status(w, err);
    if (err == -ENOENT) { /* a proxy may have confirmed the upload */
        w->op.req->err = (struct zc_error){0};
        err = hdfs_op_fail(&w->op, -EAGAIN, "the uploaded file is missing");
    }
    if (err == 0 && w->file.length != w->op.req->len)
        err = hdfs_op_fail(&w->op, -EAGAIN, "the uploaded file has the wrong length");
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        w->then(w);
}

static void put_sent(struct hdfs_write *w, int err)
{
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_write_stat(w, w->temp, put_closed);
}

void hdfs_put_temp(struct hdfs_write *w, hdfs_write_fn *then)
{
    w->then = then;
    hdfs_send(w, false, put_sent);
}

void hdfs_put(struct hdfs_write *w)
{
    char name[ZC_TEMP_BYTES];
    int r = zc_temp_name(name);
    if (r == 0)
        w->temp = hdfs_write_sibling(w, name);
    if (w->temp)
        hdfs_put_temp(w, hdfs_put_whole);
    else
        hdfs_write_fail(w, r < 0 ? r : -ENOMEM);
}
