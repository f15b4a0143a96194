/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Multipart uploads to HDFS. Each part is a file in a temporary directory next to the target.
 * CONCAT joins the parts without moving data, and the result is published like the file of a PUT:
 *
 *   BEGIN   CREATE, GETFILESTATUS and DELETE of an empty file -> MKDIRS .zcache-X.part
 *   PART    CREATE .zcache-X.part/LENGTH-N -> data to a DataNode
 *   FINISH  CONCAT onto the first part, in batches -> attributes -> RENAME -> DELETE
 *
 * CONCAT keeps the blocks of the parts, and HDFS's file checksum depends on where blocks end. So
 * BEGIN reports the size of a block, or of a block group with erasure coding, as the unit of parts.
 * The empty file reveals it; no query does so through a Router.
 *
 * A part's name contains its length, so the length of the joined file shows which parts it has,
 * even if the response to a CONCAT is lost.
 *
 * HDFS cannot concatenate files in an encryption zone; BEGIN fails there, and the caller sends a
 * single PUT. Nor can it concatenate files that are in a snapshot; those parts are copied (concat_fallback.c).
 */
#include "backend/hdfs/write.h"
#include "backend/temp_name.h"
#include "backend/layers/layers.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define JOIN_URL 3000 /* about this many bytes of paths per CONCAT, as servers refuse long URLs */

/* Completes a BEGIN or PART, whose result has a text but no attributes. */
static void parts_end(struct hdfs_write *w)
{
    json_decref(zc_steal_ptr(&w->doc));
    hdfs_write_end(w);
}

/* Returns the directory of the request's upload, which the caller frees, or NULL after failing
 * the request. The upload ID may come from a recovery record, so it is checked to be a temporary
 * name. */
static char *parts_folder(struct hdfs_write *w)
{
    const char *upload = w->op.req->upload;
    char *folder = zc_temp_is(upload) ? hdfs_write_sibling(w, upload) : NULL;
    if (!folder)
        hdfs_write_fail(w, hdfs_op_fail(&w->op, zc_temp_is(upload) ? -ENOMEM : -ENOENT, NULL));
    return folder;
}

/* ---- begin ---- */

static void begin_made(struct hdfs_write *w, int err)
{
    w->send.late = err == -ECANCELED || zc_error_is_retryable(err);
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        parts_end(w);
}

static void begin_cleared(struct hdfs_write *w, int err)
{
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_write_call(w, "MKDIRS", w->temp, strdup("&permission=700"), begin_made);
}

static void begin_sampled(struct hdfs_write *w)
{
    w->op.req->result.part_unit = w->file.block_span;
    hdfs_write_call(w, "DELETE", w->temp, strdup(""), begin_cleared);
}

/* Handles the status of the parent directory, which is checked first because MKDIRS would create
 * it. */
static void begin_looked(struct hdfs_write *w, int err)
{
    char name[ZC_TEMP_BYTES];
    err = hdfs_write_status(w, err);
    if (err == 0 && w->file.encrypted)
        err = hdfs_op_fail(&w->op, -ENOTSUP, "HDFS cannot concatenate files in an encryption zone");
    if (err == 0)
        err = zc_temp_name(name);
    if (err == 0 && !(w->temp = hdfs_write_sibling(w, name)))
        err = -ENOMEM;
    if (err < 0) {
        hdfs_write_fail(w, err);
        return;
    }
    snprintf(w->text, sizeof(w->text), "%s", name);
    hdfs_put_temp(w, begin_sampled);
}

void hdfs_begin(struct hdfs_write *w)
{
    const char *path = w->op.req->path, *slash = strrchr(path, '/');
    zc_autofree char *above = zc_text_format("%.*s", slash ? (int)(slash - path) : 0, path);
    if (strchr(path, ',') || strchr(w->op.h->root, ','))
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -ENOTSUP, "CONCAT takes no names with a comma"));
    else if (!above)
        hdfs_write_fail(w, -ENOMEM);
    else
        hdfs_write_stat(w, above, begin_looked);
}

/* ---- a part ---- */

void hdfs_part(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    zc_autofree char *folder = parts_folder(w);
    if (!folder)
        return;
    snprintf(w->text, sizeof(w->text), "%" PRIu64 "-%u", req->len,
             atomic_fetch_add(&w->op.h->turn, 1));
    w->temp = zc_text_format("%s/%s", folder, w->text);
    if (!w->temp)
        hdfs_write_fail(w, -ENOMEM);
    else if (req->source)
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -ENOTSUP, "HDFS cannot copy parts on the server"));
    else
        hdfs_put_temp(w, parts_end);
}

/* ---- finish and abort ---- */

static void finish_looked(struct hdfs_write *w, int err);

static void finish_look(struct hdfs_write *w)
{
    w->op.req->err = (struct zc_error){0};
    if (w->err == -ECANCELED)
        hdfs_write_fail(w, w->err);
    else
        hdfs_write_stat(w, w->temp, finish_looked);
}

static void finish_joined(struct hdfs_write *w, int err)
{
    hdfs_write_save_error(w, err);
    finish_look(w);
}

/* Concatenates a batch of parts, starting with the one at `line` of the part list. */
static void finish_join(struct hdfs_write *w, const char *line)
{
    zc_autobuf struct zc_buf args = {0};
    zc_autofree char *folder = hdfs_path(w->op.h, w->folder);
    const char *comma = "&sources=";
    for (; folder && *line && args.len < JOIN_URL; line += strcspn(line, "\n") + 1) {
        zc_buf_addf(&args, "%s%s/%.*s", comma, folder, (int)strcspn(line, "\n"), line);
        comma = ",";
    }
    hdfs_write_call(w, "CONCAT", w->temp, folder ? zc_buf_steal(&args) : NULL, finish_joined);
}

/* Works out from the joined file's length which parts it has, and adds the next ones or publishes
 * it. */
static void finish_next(struct hdfs_write *w)
{
    uint64_t length = w->file.length, begin = 0, end;
    const char *line = w->op.req->parts;
    bool stuck = w->joined == length;
    while (*line && (end = begin + strtoull(line, NULL, 10)) <= length) {
        begin = end;
        line += strcspn(line, "\n") + 1;
    }
    if (w->copies && length > w->most) {
        /* An abandoned append completed after all, so some bytes are duplicated. Delete the
         * file. */
        w->created = true;
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -ENOENT, "a part was added twice"));
    } else if (stuck && (w->copies || zc_error_is_retryable(w->err))) {
        w->op.req->err = w->why;
        hdfs_write_fail(w, hdfs_op_fail(&w->op, w->err < 0 ? w->err : -EIO, "no part was added"));
    } else if (*line) {
        w->joined = length;
        w->copies = stuck || begin < length;
        w->then = finish_look;
        if (w->copies)
            hdfs_join(w, zc_text_format("%s/%.*s", w->folder, (int)strcspn(line, "\n"), line),
                      length - begin);
        else
            finish_join(w, line);
    } else if (length == w->op.req->size && begin == length) {
        hdfs_put_whole(w);
    } else {
        hdfs_write_fail(w,
                        hdfs_op_fail(&w->op, -EIO, "the joined parts do not have the file's size"));
    }
}

/* Handles the status of the joined file, whose length shows the progress whatever has failed
 * before. */
static void finish_looked(struct hdfs_write *w, int err)
{
    err = hdfs_write_status(w, err);
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        finish_next(w);
}

void hdfs_finish(struct hdfs_write *w)
{
    const char *parts = w->op.req->parts;
    w->folder = parts_folder(w);
    if (!w->folder)
        return;
    w->joined = UINT64_MAX;
    w->temp = zc_text_format("%s/%.*s", w->folder, (int)strcspn(parts, "\n"), parts);
    if (w->temp)
        hdfs_write_stat(w, w->temp, finish_looked);
    else
        hdfs_write_fail(w, -ENOMEM);
}

static void abort_done(struct hdfs_write *w, int err)
{
    hdfs_write_done(w, err == -ENOENT ? 0 : err);
}

void hdfs_abort(struct hdfs_write *w)
{
    zc_autofree char *folder = parts_folder(w);
    if (folder)
        hdfs_write_call(w, "DELETE", folder, strdup("&recursive=true"), abort_done);
}
