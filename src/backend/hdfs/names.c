/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names: RENAME, also of a file that was written under a temporary name, REMOVE and MKDIR.
 *
 * The answer to a RENAME may get lost. The file keeps its id, time and length, by which it is
 * recognised at its new place (rename_looked). The request ends only when that is known, or its
 * time is over.
 *
 * HttpFS ignores OVERWRITE: there a file that is replaced is deleted first, and for a moment there is
 * none.
 */
#include "backend/hdfs/write.h"
#include "backend/temp.h"
#include "backend/wrap.h"

#include <errno.h>
#include <string.h>

#define RENAME_PAUSE_NS (ZC_NS_PER_S / 2)

/* ---- rename ---- */

static void rename_begin(struct hdfs_write *w);

static const char *rename_from(const struct hdfs_write *w)
{
    return w->temp ? w->temp : w->op.req->path;
}

static const char *rename_to(const struct hdfs_write *w)
{
    return w->temp ? w->op.req->path : w->op.req->to;
}

static bool rename_replaces(const struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    return w->temp ? !req->version || *req->version : !req->no_replace;
}

static void rename_again(void *arg, bool cancelled)
{
    struct hdfs_write *w = arg;
    if (cancelled)
        hdfs_write_fail(w, -ECANCELED);
    else
        rename_begin(w);
}

static bool rename_is_same(const struct hdfs_file *a, const struct hdfs_file *b)
{
    return a->type == b->type && a->inode == b->inode && a->length == b->length &&
           a->mtime_ms == b->mtime_ms;
}

/* After a failure: it may have been done all the same. */
static void rename_looked(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_file f;
    json_t *doc = NULL;
    bool done = err == 0 && hdfs_json_status(op->call.body.p, op->call.body.len, &doc, &f) == 0 &&
                rename_is_same(&f, &w->file);
    bool lost = zc_retry_useful(w->err) || zc_retry_useful(err);
    json_decref(doc);
    op->req->err = (struct zc_error){0};
    if (done) {
        hdfs_write_end(w);
    } else if (!lost || zc_now_ns() + RENAME_PAUSE_NS >= op->deadline_ns ||
               zc_net_timer(op->h->net, op->lane, RENAME_PAUSE_NS, rename_again, w) < 0) {
        op->req->err = w->why;
        hdfs_write_fail(w, w->err);
    }
}

static void rename_cleared(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    w->cleared = true;
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        rename_begin(w);
}

/* HttpFS has refused it. Either something has the name, or an answer was lost and curl has asked once more: then
   the file has left its former place. The file at the new one does not tell: HttpFS has no inodes, and a copy may have
   the same length and time. */
static void rename_blocked(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    if (err == 0) {
        hdfs_write_call(w, "DELETE", rename_to(w), strdup(""), rename_cleared);
    } else if (err == -ENOENT) {
        w->err = err;
        w->why = op->req->err;
        hdfs_write_look(w, rename_to(w), rename_looked);
    } else {
        hdfs_write_fail(w, err);
    }
}

static void rename_done(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    bool refused = err == 0 && hdfs_json_is_false(op->call.body.p, op->call.body.len);
    if (err == 0 && !refused) {
        hdfs_write_end(w);
        return;
    }
    if (refused && rename_replaces(w) && !w->cleared) {
        hdfs_write_look(w, rename_from(w), rename_blocked);
        return;
    }
    if (refused)
        err = hdfs_op_fail(op, rename_replaces(w) ? -EIO : -EEXIST, "the server did not rename it");
    w->err = err;
    w->why = op->req->err;
    if (err == -ECANCELED || err == -ENOMEM)
        hdfs_write_fail(w, err);
    else
        hdfs_write_look(w, rename_to(w), rename_looked);
}

static void rename_begin(struct hdfs_write *w)
{
    struct hdfs *h = w->op.h;
    bool replaces = rename_replaces(w);
    zc_autofree char *to = hdfs_path(h, rename_to(w));
    hdfs_write_call(
        w, "RENAME", rename_from(w),
        to ? zc_textf("&destination=%s&renameoptions=%s", to, replaces ? "OVERWRITE" : "NONE")
           : NULL,
        rename_done);
}

/* A directory that is there has to be empty, and goes first: HttpFS would move this one into it. */
static void rename_onto(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_file f;
    json_t *doc = NULL;
    if (err == -ENOENT) {
        op->req->err = (struct zc_error){0};
        rename_begin(w);
        return;
    }
    if (err == 0)
        err = hdfs_json_status(op->call.body.p, op->call.body.len, &doc, &f);
    if (err == 0 && f.type != HDFS_DIR)
        err = -ENOTDIR;
    json_decref(doc);
    if (err < 0)
        hdfs_write_fail(w, hdfs_op_fail(op, err, NULL));
    else
        hdfs_write_call(w, "DELETE", op->req->to, strdup(""), rename_cleared);
}

void hdfs_rename_temp(struct hdfs_write *w)
{
    rename_begin(w);
}

static void rename_found(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    char version[HDFS_VERSION_BYTES];
    err = hdfs_write_status(w, err);
    if (err == 0 && op->req->version) {
        hdfs_version(&w->file, version);
        op->req->result.same = strcmp(version, op->req->version) == 0;
    }
    if (err < 0)
        hdfs_write_fail(w, err);
    else if (w->file.type == HDFS_DIR)
        hdfs_write_look(w, op->req->to, rename_onto);
    else
        rename_begin(w);
}

void hdfs_rename(struct hdfs_write *w)
{
    hdfs_write_look(w, w->op.req->path, rename_found);
}

/* ---- remove, mkdir ---- */

static void remove_done(struct hdfs_op *op, int err);
static void remove_looked(struct hdfs_op *op, int err);

static void remove_begin(struct hdfs_write *w)
{
    hdfs_write_call(w, "DELETE", w->op.req->path, strdup(""), remove_done);
}

static void remove_cleared(struct hdfs_op *op, int err)
{
    if (err < 0)
        hdfs_write_fail(hdfs_write_of(op), err);
    else
        remove_begin(hdfs_write_of(op));
}

/* A directory that shows nothing may have what is left of files that were not finished. */
static void remove_listed(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_file *f = NULL;
    char *text = NULL, *left = NULL;
    size_t n = 0;
    uint64_t more = 0;
    if (err == 0)
        err = hdfs_json_list(op->call.body.p, op->call.body.len, &text, &f, &n, &more);
    bool others = err < 0 || more || n == 0;
    for (size_t i = 0; i < n; i++)
        others = others || !zc_temp_is(f[i].name);
    if (!others)
        left = zc_textf("%s/%s", op->req->path, f[0].name);
    free(f);
    free(text);
    if (left) {
        hdfs_write_call(w, "DELETE", left, strdup("&recursive=true"), remove_cleared);
        free(left);
        return;
    }
    op->req->err = w->why;
    hdfs_write_fail(w, w->err);
}

static void remove_done(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    if (err == 0 || err == -ENOENT) {
        hdfs_write_end(w);
    } else if (zc_retry_useful(err) && op->req->version && op->req->kind == ZC_KIND_FILE) {
        w->err = err; /* it may have been done */
        w->why = op->req->err;
        hdfs_write_look(w, op->req->path, remove_looked);
    } else if (err == -EEXIST) {
        w->err = err;
        w->why = op->req->err;
        hdfs_write_call(w, "LISTSTATUS", op->req->path, strdup(""), remove_listed);
    } else {
        hdfs_write_fail(w, err);
    }
}

static void mkdir_done(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    if (err == 0 && hdfs_json_is_false(op->call.body.p, op->call.body.len))
        err = hdfs_op_fail(op, -EIO, "the server did not make the directory");
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_write_end(w);
}

static void remove_look_again(void *arg, bool cancelled)
{
    struct hdfs_write *w = arg;
    if (cancelled)
        hdfs_write_fail(w, -ECANCELED);
    else
        hdfs_write_look(w, w->op.req->path, remove_looked);
}

static void remove_again(void *arg, bool cancelled)
{
    if (cancelled)
        hdfs_write_fail(arg, -ECANCELED);
    else
        remove_begin(arg);
}

/* An answer was lost (w->err), and others may have made the file again since; or only this version is to go. */
static void remove_looked(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    const struct zc_req *req = op->req;
    struct hdfs_key was;
    char version[HDFS_VERSION_BYTES] = "";
    err = hdfs_write_status(w, err);
    if (err == 0)
        hdfs_version(&w->file, version);
    bool there = err == 0 && hdfs_version_parse(req->version, &was) == 0 &&
                 was.inode == w->file.inode &&
                 (was.inode || (was.mtime_ms == w->file.mtime_ms && was.length == w->file.length));
    json_decref(zc_steal_ptr(&w->doc));
    if (err < 0 && err != -ENOENT) {
        bool waits =
            w->err && zc_retry_useful(err) && zc_now_ns() + RENAME_PAUSE_NS < op->deadline_ns;
        if (!waits || zc_net_timer(op->h->net, op->lane, RENAME_PAUSE_NS, remove_look_again, w) < 0)
            hdfs_write_fail(w, err);
    } else if (err == 0 && !req->wins_ns && (there || !w->err) &&
               strcmp(version, req->version) != 0) {
        hdfs_write_fail(w, hdfs_op_fail(op, -ESTALE, "the file was replaced or changed"));
    } else if (there && !w->err) {
        remove_begin(w);
    } else if (there) { /* a NameNode in safe mode refuses changes, and answers questions */
        if (zc_now_ns() + RENAME_PAUSE_NS >= op->deadline_ns ||
            zc_net_timer(op->h->net, op->lane, RENAME_PAUSE_NS, remove_again, w) < 0) {
            op->req->err = w->why;
            hdfs_write_fail(w, w->err);
        }
    } else {
        op->req->err = (struct zc_error){0};
        hdfs_write_end(w);
    }
}

void hdfs_remove(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    if (!req->wins_ns && req->version && req->kind == ZC_KIND_FILE)
        hdfs_write_look(w, req->path, remove_looked);
    else
        remove_begin(w);
}

void hdfs_mkdir(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    hdfs_write_call(w, "MKDIRS", req->path,
                    req->set.mode_set ? zc_textf("&permission=%o", req->set.mode & 01777)
                                      : strdup(""),
                    mkdir_done);
}
