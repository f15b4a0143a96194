/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file that comes in parts. Each part is a file in a folder with a temporary name beside the
 * target. CONCAT joins them without moving a byte, and then the file is named like one that was sent
 * as a whole (put.c):
 *
 *   BEGIN   MKDIRS .zcache-X.part
 *   PART    CREATE .zcache-X.part/LENGTH-N -> the bytes, to a DataNode
 *   FINISH  CONCAT to the first part, some at a time -> attributes -> RENAME -> DELETE of the folder
 *
 * The names of the parts say how long they are. So the length of the joined file says which of them
 * are in it, whatever became of the answer to a CONCAT.
 *
 * HDFS does not join files in an encryption zone, which BEGIN refuses, so that the caller sends the
 * file as a whole; nor those that a snapshot has meanwhile: they are copied (join.c).
 */
#include "backend/hdfs/write.h"
#include "backend/temp.h"
#include "backend/wrap.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define JOIN_URL 3000 /* bytes of names in one CONCAT, about; servers refuse long URLs */

/* It ends with a text, and without attributes. */
static void parts_end(struct hdfs_write *w)
{
    json_decref(zc_steal_ptr(&w->doc));
    hdfs_write_end(w);
}

/* The folder of the request's upload, which a record may have named: it leads nowhere else. Caller
   frees; NULL: the request has ended. */
static char *parts_folder(struct hdfs_write *w)
{
    const char *upload = w->op.req->upload;
    char *folder = zc_temp_is(upload) ? hdfs_write_beside(w, upload) : NULL;
    if (!folder)
        hdfs_write_fail(w, hdfs_op_fail(&w->op, zc_temp_is(upload) ? -ENOMEM : -ENOENT, NULL));
    return folder;
}

/* ---- begin ---- */

static void begin_made(struct hdfs_write *w, int err)
{
    w->send.late = err == -ECANCELED || zc_retry_useful(err);
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        parts_end(w);
}

/* MKDIRS would make the folder above, too. */
static void begin_looked(struct hdfs_write *w, int err)
{
    char name[ZC_TEMP_BYTES];
    err = hdfs_write_status(w, err);
    if (err == 0 && w->file.encrypted)
        err = hdfs_op_fail(&w->op, -ENOTSUP, "HDFS joins no files in an encryption zone");
    if (err == 0)
        err = zc_temp_name(name);
    if (err == 0 && !(w->temp = hdfs_write_beside(w, name)))
        err = -ENOMEM;
    if (err < 0) {
        hdfs_write_fail(w, err);
        return;
    }
    snprintf(w->text, sizeof(w->text), "%s", name);
    w->created = true;
    hdfs_write_call(w, "MKDIRS", w->temp, strdup("&permission=700"), begin_made);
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
        hdfs_write_look(w, above, begin_looked);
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
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -ENOTSUP, "HDFS copies nothing by itself"));
    else
        hdfs_put_temp(w, parts_end);
}

/* ---- the end ---- */

static void finish_looked(struct hdfs_write *w, int err);

static void finish_look(struct hdfs_write *w)
{
    w->op.req->err = (struct zc_error){0};
    if (w->err == -ECANCELED)
        hdfs_write_fail(w, w->err);
    else
        hdfs_write_look(w, w->temp, finish_looked);
}

static void finish_joined(struct hdfs_write *w, int err)
{
    hdfs_write_note(w, err);
    finish_look(w);
}

/* Joins some of the parts that begin at `line`. */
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

/* The file has `length` bytes: adds those that follow. */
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
        /* An attempt that was given up has gone on: some bytes are there twice, so all of it goes. */
        w->created = true;
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -ENOENT, "a part was added twice"));
    } else if (stuck && (w->copies || zc_retry_useful(w->err))) {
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
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -EIO, "the parts do not make the file"));
    }
}

/* The length tells how far it has come, whatever went wrong. */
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
        hdfs_write_look(w, w->temp, finish_looked);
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
