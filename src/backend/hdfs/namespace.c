/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HDFS namespace operations: RENAME (also of temporary files), REMOVE and MKDIR.
 *
 * If the response to a RENAME is lost, the target is checked for the file's ID, mtime and length,
 * which a rename preserves (rename_looked). The request ends only when its outcome is known or its
 * deadline has passed.
 *
 * HttpFS ignores OVERWRITE, so there the target is deleted first, and is missing for a moment.
 */
#include "backend/hdfs/write.h"
#include "backend/temp_name.h"
#include "backend/layers/layers.h"

#include <errno.h>
#include <string.h>

/* ---- rename ---- */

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

/* Returns true if the last GETFILESTATUS shows a file that looks like the one being renamed. */
static bool rename_sees_file(const struct hdfs_write *w)
{
    struct hdfs_file f;
    json_auto_t *doc = NULL;
    return hdfs_json_status(w->op.call.body.p, w->op.call.body.len, &doc, &f) == 0 &&
           f.type == w->file.type && f.inode == w->file.inode && f.length == w->file.length &&
           f.mtime_ms == w->file.mtime_ms;
}

/* Handles a RENAME that has not happened: retries it if the failure was transient. `err` is the
 * result of the last GETFILESTATUS. After a foreign response, the retry is left to the retry layer,
 * which reports the cause. */
static void rename_not_done(struct hdfs_write *w, int err)
{
    bool lost = (zc_error_is_retryable(w->err) && w->err != -EREMOTE) || zc_error_is_retryable(err);
    w->op.req->err = (struct zc_error){0};
    if (!lost || !hdfs_write_later(w, hdfs_rename_file))
        hdfs_write_fail_saved(w);
}

/* Handles the status of the source. The rename has happened if the source is gone, or is a file
 * that another client has created since. */
static void rename_source_looked(struct hdfs_write *w, int err)
{
    uint64_t inode = w->file.inode;
    struct hdfs_file f;
    json_auto_t *doc = NULL;
    if (err == 0)
        err = hdfs_json_status(w->op.call.body.p, w->op.call.body.len, &doc, &f);
    w->op.req->err = (struct zc_error){0};
    if (err == -ENOENT || (err == 0 && f.inode != inode))
        hdfs_write_end(w);
    else
        rename_not_done(w, err);
}

/* Handles the STAT of the target after a RENAME has failed, since it may have happened anyway. A
 * copy can have the same length and time as the file, and in another nameservice the same ID. So
 * the source must have disappeared as well. */
static void rename_looked(struct hdfs_write *w, int err)
{
    w->op.req->err = (struct zc_error){0};
    if (err == 0 && rename_sees_file(w))
        hdfs_write_stat(w, rename_from(w), rename_source_looked);
    else
        rename_not_done(w, err);
}

static void rename_cleared(struct hdfs_write *w, int err)
{
    w->cleared = true;
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_rename_file(w);
}

/* Handles the status of the source after HttpFS has refused a RENAME. If the source exists, the
 * target is in the way. If not, curl has repeated a RENAME whose response was lost. The target
 * alone proves nothing, since without file IDs a copy can have the same length and mtime. */
static void rename_blocked(struct hdfs_write *w, int err)
{
    if (err == 0) {
        hdfs_write_call(w, "DELETE", rename_to(w), strdup(""), rename_cleared);
    } else if (err == -ENOENT) {
        hdfs_write_save_error(w, err);
        hdfs_write_stat(w, rename_to(w), rename_looked);
    } else {
        hdfs_write_fail(w, err);
    }
}

static void rename_done(struct hdfs_write *w, int err)
{
    bool refused = err == 0 && hdfs_write_refused(w);
    if (err == 0 && w->op.call.unproven) {
        hdfs_write_save_error(w, hdfs_op_fail(&w->op, -EREMOTE,
                                              "a rename was confirmed but has not happened: "
                                              "probably a proxy answers in place of HDFS"));
        hdfs_write_stat(w, rename_from(w), rename_source_looked);
        return;
    }
    if (err == 0 && !refused) {
        hdfs_write_end(w);
        return;
    }
    if (refused && rename_replaces(w) && !w->cleared) {
        hdfs_write_stat(w, rename_from(w), rename_blocked);
        return;
    }
    if (refused)
        err = hdfs_op_fail(&w->op, rename_replaces(w) ? -EIO : -EEXIST,
                           "the server did not rename it");
    hdfs_write_save_error(w, err);
    if (err == -ECANCELED || err == -ENOMEM)
        hdfs_write_fail(w, err);
    else
        hdfs_write_stat(w, rename_to(w), rename_looked);
}

void hdfs_rename_file(struct hdfs_write *w)
{
    struct hdfs *h = w->op.h;
    bool replaces = rename_replaces(w);
    if (!w->cleared && zc_req_needs_check(w->op.req)) {
        hdfs_write_fail(w, -EOWNERDEAD);
        return;
    }
    zc_autofree char *to = hdfs_path(h, rename_to(w));
    hdfs_write_call(
        w, "RENAME", rename_from(w),
        to ? zc_text_format("&destination=%s&renameoptions=%s", to, replaces ? "OVERWRITE" : "NONE")
           : NULL,
        rename_done);
}

/* Handles the status of a directory rename's target. An existing directory must be empty and is
 * deleted first, because HttpFS would move the source into it. */
static void rename_onto(struct hdfs_write *w, int err)
{
    struct hdfs_file f;
    json_t *doc = NULL;
    if (err == -ENOENT) {
        w->op.req->err = (struct zc_error){0};
        hdfs_rename_file(w);
        return;
    }
    if (err == 0)
        err = hdfs_json_status(w->op.call.body.p, w->op.call.body.len, &doc, &f);
    if (err == 0 && w->op.req->no_replace)
        err = -EEXIST;
    if (err == 0 && f.type != HDFS_DIR)
        err = -ENOTDIR;
    json_decref(doc);
    if (err < 0)
        hdfs_write_fail(w, hdfs_op_fail(&w->op, err, NULL));
    else
        hdfs_write_call(w, "DELETE", w->op.req->to, strdup(""), rename_cleared);
}

static void rename_found(struct hdfs_write *w, int err)
{
    char version[HDFS_VERSION_BYTES];
    err = hdfs_write_status(w, err);
    if (err == 0 && w->op.req->version) {
        hdfs_version(&w->file, version);
        w->op.req->result.same = strcmp(version, w->op.req->version) == 0;
    }
    if (err < 0)
        hdfs_write_fail(w, err);
    else if (w->file.type == HDFS_DIR)
        hdfs_write_stat(w, w->op.req->to, rename_onto);
    else
        hdfs_rename_file(w);
}

void hdfs_rename(struct hdfs_write *w)
{
    hdfs_write_stat(w, w->op.req->path, rename_found);
}

/* ---- remove ---- */

static void remove_done(struct hdfs_write *w, int err);
static void remove_looked(struct hdfs_write *w, int err);

static void remove_begin(struct hdfs_write *w)
{
    hdfs_write_call(w, "DELETE", w->op.req->path, strdup(""), remove_done);
}

static void remove_cleared(struct hdfs_write *w, int err)
{
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        remove_begin(w);
}

/* Handles the listing of a directory that DELETE found non-empty. If it holds only hidden temporary
 * files of unfinished uploads, deletes one and tries again. */
static void remove_listed(struct hdfs_write *w, int err)
{
    zc_autofree struct hdfs_file *f = NULL;
    zc_autofree char *text = NULL, *left = NULL;
    size_t n = 0;
    uint64_t more = 0;
    if (err == 0)
        err = hdfs_json_list(w->op.call.body.p, w->op.call.body.len, &text, &f, &n, &more);
    bool others = err < 0 || more || n == 0;
    for (size_t i = 0; i < n; i++)
        others = others || !zc_temp_is(f[i].name);
    if (!others)
        left = zc_text_format("%s/%s", w->op.req->path, f[0].name);
    if (left)
        hdfs_write_call(w, "DELETE", left, strdup("&recursive=true"), remove_cleared);
    else if (zc_error_is_retryable(err))
        hdfs_write_fail(w, err);
    else
        hdfs_write_fail_saved(w);
}

static void remove_done(struct hdfs_write *w, int err)
{
    if (err == 0 || err == -ENOENT) {
        hdfs_write_end(w);
    } else if (zc_error_is_retryable(err) && w->op.req->version &&
               w->op.req->kind == ZC_KIND_FILE) {
        hdfs_write_save_error(w, err); /* the DELETE may have succeeded */
        hdfs_write_stat(w, w->op.req->path, remove_looked);
    } else if (err == -EEXIST) {
        hdfs_write_save_error(w, err);
        w->op.req->err = (struct zc_error){0};
        hdfs_write_call(w, "LISTSTATUS", w->op.req->path, strdup(""), remove_listed);
    } else {
        hdfs_write_fail(w, err);
    }
}

static void remove_look(struct hdfs_write *w)
{
    hdfs_write_stat(w, w->op.req->path, remove_looked);
}

/* Handles the file's status in two cases: before a conditional REMOVE, and after a lost response
 * (w->err), when another writer may have created the file again. */
static void remove_looked(struct hdfs_write *w, int err)
{
    const struct zc_req *req = w->op.req;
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
        if (!w->err || !zc_error_is_retryable(err) || !hdfs_write_later(w, remove_look))
            hdfs_write_fail(w, err);
    } else if (err == 0 && !req->overwrite_until_ns && (there || !w->err) &&
               strcmp(version, req->version) != 0) {
        hdfs_write_fail(w, hdfs_op_fail(&w->op, -ESTALE, "the file was replaced or changed"));
    } else if (there && !w->err) {
        remove_begin(w);
    } else if (there) { /* a NameNode in safe mode refuses changes but still answers queries */
        if (w->err == -EREMOTE || !hdfs_write_later(w, remove_begin))
            hdfs_write_fail_saved(w);
    } else {
        w->op.req->err = (struct zc_error){0};
        hdfs_write_end(w);
    }
}

void hdfs_remove(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    if (!req->overwrite_until_ns && req->version && req->kind == ZC_KIND_FILE)
        hdfs_write_stat(w, req->path, remove_looked);
    else
        remove_begin(w);
}

/* ---- mkdir ---- */

static void mkdir_temp_looked(struct hdfs_write *w, int err)
{
    err = hdfs_write_status(w, err);
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_rename_file(w);
}

static void mkdir_done(struct hdfs_write *w, int err)
{
    if (err == 0 && hdfs_write_refused(w))
        err = hdfs_op_fail(&w->op, -EIO, "the server did not make the directory");
    if (err == 0 && w->temp)
        hdfs_write_stat(w, w->temp, mkdir_temp_looked);
    else
        hdfs_write_done(w, err);
}

static void mkdir_begin(struct hdfs_write *w, const char *path)
{
    const struct zc_set *set = &w->op.req->set;
    char *args = set->mode_set ? zc_text_format("&permission=%o", set->mode & 01777) : strdup("");
    hdfs_write_call(w, "MKDIRS", path, args, mkdir_done);
}

/* MKDIRS succeeds for a directory that exists. So an exclusive mkdir creates a temporary directory
   and renames it without OVERWRITE. HttpFS would move it into an existing directory instead of
   refusing, which is why the target is checked first. */
static void mkdir_target_looked(struct hdfs_write *w, int err)
{
    char name[ZC_TEMP_BYTES];
    if (err != -ENOENT) {
        hdfs_write_fail(w, err < 0 ? err : hdfs_op_fail(&w->op, -EEXIST, NULL));
        return;
    }
    w->op.req->err = (struct zc_error){0};
    err = zc_temp_name(name);
    if (err == 0 && !(w->temp = hdfs_write_sibling(w, name)))
        err = -ENOMEM;
    if (err < 0) {
        hdfs_write_fail(w, err);
        return;
    }
    w->created = true;
    mkdir_begin(w, w->temp);
}

void hdfs_mkdir(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    if (req->version && !*req->version)
        hdfs_write_stat(w, req->path, mkdir_target_looked);
    else
        mkdir_begin(w, req->path);
}
