/* SPDX-License-Identifier: Apache-2.0 */
/* Common steps of all HDFS writes: setup, NameNode calls, setting attributes, completion and
 * cleanup. */
#include "backend/hdfs/write.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define WRITE_CLEAN_NS (5 * ZC_NS_PER_S) /* short, because an unmount may wait for the cleanup */
/* DELETEs while a server may still create the file: 3 s in all */
#define WRITE_CLEANINGS 6
#define WRITE_PAUSE_NS (ZC_NS_PER_S / 2)
#define WRITE_CLEAN_PAUSE_NS (ZC_NS_PER_S / 10)

/* ---- setup ---- */

struct hdfs_write *hdfs_write_new(struct hdfs *h, struct zc_req *req)
{
    const char *to = req->op == ZC_OP_RENAME ? req->to : req->path;
    int r = req->op >= ZC_OP_WRITES ? hdfs_path_ok(h, to, &req->err) : 0;
    if (r == 0)
        return hdfs_op_new(h, req, sizeof(struct hdfs_write));
    req->result.answered_locally = true;
    req->done(req, r);
    return NULL;
}

/* ---- completion ---- */

/* Returns true if `file` is the inode of the request's version, and has not shrunk. An append that
 * is cut off before its first byte changes only the mtime. */
static bool write_is_appended(const struct hdfs_write *w)
{
    const char *version = w->op.req->version;
    struct hdfs_key was;
    return version && hdfs_version_parse(version, &was) == 0 && was.inode &&
           was.inode == w->file.inode && was.length <= w->file.length;
}

static void write_finish(struct hdfs_write *w, int err, struct hdfs_id id)
{
    struct zc_req *req = w->op.req;
    char version[HDFS_VERSION_BYTES];
    req->result.text = *w->text ? w->text : NULL;
    if (err == 0 && w->doc) {
        hdfs_version(&w->file, version);
        hdfs_attr(&w->file, id, version, &req->result.attr);
        req->result.fingerprint = w->file.inode ? version : NULL;
        req->result.appended = write_is_appended(w);
    }
    hdfs_op_end(&w->op, err);
    json_decref(w->doc);
    json_decref(w->keep.xattrs);
    free(w->keep.group);
    free(w->temp);
    free(w->folder);
    free(w);
}

static void write_find_owner(struct zc_job *job, bool ending)
{
    struct hdfs_write *w = zc_container_of(job, struct hdfs_write, job);
    write_finish(w, 0,
                 w->op.req->op < ZC_OP_WRITES
                     ? hdfs_owner(&w->op, &w->file)
                     : hdfs_ids_find(w->op.h->ids, w->file.owner, w->file.group));
}

/* Ignores a failure to delete the upload's directory, which is harmless. */
static void write_emptied(struct hdfs_write *w, int err)
{
    w->op.req->err = (struct zc_error){0};
    hdfs_write_end(w);
}

void hdfs_write_end(struct hdfs_write *w)
{
    zc_autofree char *folder = zc_steal_ptr(&w->folder);
    if (folder) {
        hdfs_write_call(w, "DELETE", folder, strdup("&recursive=true"), write_emptied);
        return;
    }
    struct hdfs_id id = {ZC_ID_UNSET, ZC_ID_UNSET};
    if (w->doc && !hdfs_ids_known(w->op.h->ids, w->file.owner, w->file.group, &id)) {
        w->job.run = write_find_owner;
        if (zc_worker_post(&w->op.h->worker, &w->job, 0))
            return;
    }
    write_finish(w, 0, id);
}

static void write_failed(struct hdfs_write *w)
{
    w->op.req->err = w->why;
    write_finish(w, w->err, (struct hdfs_id){ZC_ID_UNSET, ZC_ID_UNSET});
}

static void write_clean(struct hdfs_write *w);

static void write_clean_again(void *arg, bool net_ends)
{
    if (net_ends)
        write_failed(arg);
    else
        write_clean(arg);
}

static void write_cleaned(struct hdfs_write *w, int err)
{
    bool none = err == 0 && hdfs_write_refused(w);
    int64_t pause_ns = WRITE_CLEAN_PAUSE_NS << w->cleanings;
    if (!none || !w->send.late || ++w->cleanings == WRITE_CLEANINGS ||
        zc_net_timer(w->op.net, w->op.lane, pause_ns, write_clean_again, w) < 0)
        write_failed(w);
}

static void write_clean(struct hdfs_write *w)
{
    hdfs_write_call(w, "DELETE", w->temp, strdup(""), write_cleaned);
}

void hdfs_write_fail(struct hdfs_write *w, int err)
{
    hdfs_write_save_error(w, err);
    if (!w->created) {
        write_failed(w);
        return;
    }
    hdfs_op_clean(&w->op, WRITE_CLEAN_NS);
    write_clean(w);
}

void hdfs_write_done(struct hdfs_write *w, int err)
{
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_write_end(w);
}

void hdfs_write_save_error(struct hdfs_write *w, int err)
{
    w->err = err;
    w->why = w->op.req->err;
}

void hdfs_write_fail_saved(struct hdfs_write *w)
{
    w->op.req->err = w->why;
    hdfs_write_fail(w, w->err);
}

/* ---- NameNode calls ---- */

static void write_paused(void *arg, bool net_ends)
{
    struct hdfs_write *w = arg;
    if (net_ends)
        hdfs_write_fail(w, -ECANCELED);
    else
        w->later(w);
}

bool hdfs_write_later(struct hdfs_write *w, hdfs_write_fn *then)
{
    w->later = then;
    return zc_now_ns() + WRITE_PAUSE_NS < w->op.deadline_ns &&
           zc_net_timer(w->op.net, w->op.lane, WRITE_PAUSE_NS, write_paused, w) == 0;
}

static void write_answered(struct hdfs_op *op, int err)
{
    hdfs_write_of(op)->answered(hdfs_write_of(op), err);
}

bool hdfs_write_refused(const struct hdfs_write *w)
{
    return hdfs_json_is_false(w->op.call.body.p, w->op.call.body.len);
}

char *hdfs_write_sibling(const struct hdfs_write *w, const char *name)
{
    const char *path = w->op.req->path, *slash = strrchr(path, '/');
    return zc_text_format("%.*s%s", slash ? (int)(slash + 1 - path) : 0, path, name);
}

void hdfs_write_call(struct hdfs_write *w, const char *name, const char *path, char *args,
                     hdfs_call_fn *done)
{
    struct hdfs *h = w->op.h;
    w->answered = done;
    hdfs_call_start(&w->op, name, hdfs_path(h, path), args, HDFS_SMALL_MAX, &h->stats.puts,
                    write_answered);
}

void hdfs_write_stat(struct hdfs_write *w, const char *path, hdfs_call_fn *done)
{
    struct hdfs *h = w->op.h;
    w->answered = done;
    hdfs_call_start(&w->op, "GETFILESTATUS", hdfs_path(h, path), strdup(""), HDFS_SMALL_MAX,
                    &h->stats.heads, write_answered);
}

int hdfs_write_status(struct hdfs_write *w, int err)
{
    const struct zc_buf *body = &w->op.call.body;
    json_decref(w->doc);
    w->doc = NULL;
    if (err == 0)
        err = hdfs_op_fail(&w->op, hdfs_json_status(body->p, body->len, &w->doc, &w->file),
                           "malformed response");
    return err;
}

/* ---- attributes ---- */

static void set_done(struct hdfs_write *w, int err)
{
    if (err < 0)
        hdfs_write_fail(w, err);
    else
        hdfs_write_set(w);
}

/* Only a superuser may change an owner. Ignore a refusal, as stores without owners do. */
static void set_owner_done(struct hdfs_write *w, int err)
{
    if (err == -EACCES)
        w->op.req->err = (struct zc_error){0};
    set_done(w, err == -EACCES ? 0 : err);
}

static void set_owner(struct zc_job *job, bool ending)
{
    struct hdfs_write *w = zc_container_of(job, struct hdfs_write, job);
    zc_autobuf struct zc_buf args = {0};
    zc_autofree char *user = w->set.uid_set ? hdfs_ids_name(w->set.uid, false) : NULL;
    zc_autofree char *group = w->set.gid_set ? hdfs_ids_name(w->set.gid, true) : NULL;
    w->set.uid_set = w->set.gid_set = false;
    if (user) {
        zc_query_add(&args, "&owner=", user);
    }
    if (group) {
        zc_query_add(&args, "&group=", group);
    }
    if (args.len || args.failed)
        hdfs_write_call(w, "SETOWNER", w->op.req->path, zc_buf_steal(&args), set_owner_done);
    else
        hdfs_write_set(w);
}

void hdfs_write_set(struct hdfs_write *w)
{
    struct zc_set *set = &w->set;
    const char *path = w->temp ? w->temp : w->op.req->path;
    if (set->uid_set || set->gid_set) {
        w->job.run = set_owner;
        if (!zc_worker_post(&w->op.h->worker, &w->job, 0))
            hdfs_write_fail(w, -ENOMEM);
    } else if (set->mode_set) {
        set->mode_set = false;
        w->file.mode = set->mode & 01777;
        hdfs_write_call(w, "SETPERMISSION", path, zc_text_format("&permission=%o", w->file.mode),
                        set_done);
    } else if (set->mtime_set) {
        int64_t ms = set->mtime_ns / ZC_NS_PER_MS - (set->mtime_ns % ZC_NS_PER_MS < 0);
        set->mtime_set = false;
        w->file.mtime_ms = ms;
        hdfs_write_call(w, "SETTIMES", path, zc_text_format("&modificationtime=%" PRId64, ms),
                        set_done);
    } else {
        w->then(w);
    }
}

/* Returns true if the file is still the request's version, apart from an mtime that the request
 * set. */
static bool set_is_same(const struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    struct hdfs_key was;
    return req->version && hdfs_version_parse(req->version, &was) == 0 &&
           was.inode == w->file.inode && was.length == w->file.length &&
           (req->set.mtime_set ? was.inode != 0 : was.mtime_ms == w->file.mtime_ms);
}

static void set_looked(struct hdfs_write *w, int err)
{
    err = hdfs_write_status(w, err);
    w->op.req->result.same = err == 0 && set_is_same(w);
    hdfs_write_done(w, err);
}

static void set_end(struct hdfs_write *w)
{
    hdfs_write_stat(w, w->op.req->path, set_looked);
}

void hdfs_set(struct hdfs_write *w)
{
    w->set = w->op.req->set;
    w->then = set_end;
    hdfs_write_set(w);
}
