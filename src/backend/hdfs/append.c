/* SPDX-License-Identifier: Apache-2.0 */
/*
 * APPEND to an existing HDFS file:
 *
 *   GETFILESTATUS -> APPEND -> data to a DataNode -> GETFILESTATUS -> attributes
 *
 * HDFS has no conditional append, so the file's status is checked right before and after. If the
 * response is lost, or another writer appends in between, the appended range is read back and
 * compared. After a mismatch the append is never repeated: the caller uploads the whole file, which
 * gets a new inode. Where inode IDs are usable (inodes.c), the DataNode addresses the file by its
 * ID, so a delayed append cannot reach that new file.
 */
#include "backend/hdfs/write.h"
#include "backend/layers/layers.h"

#include <errno.h>
#include <string.h>

/* Fails with -ESTALE, upon which the caller uploads the whole file. That repairs any failed
 * append. */
static void append_refuse(struct hdfs_write *w, const char *why)
{
    hdfs_op_fail(&w->op, -ESTALE, why);
    w->op.req->lost = w->op.node.dn; /* some of the bytes may have been appended */
    hdfs_write_fail(w, -ESTALE);
}

static void append_set(struct hdfs_write *w)
{
    const struct zc_set *set = &w->op.req->set;
    w->set.mtime_set = set->mtime_set;
    w->set.mtime_ns = set->mtime_ns;
    w->then = hdfs_write_end;
    hdfs_write_set(w);
}

/* ---- verifying the appended bytes ---- */

struct append_check {
    struct zc_req req;
    struct hdfs_write *w;
    uint64_t at; /* offset of the next byte to compare in the local file */
    char version[HDFS_VERSION_BYTES];
};

static int check_data(struct zc_req *req, const void *p, size_t n)
{
    struct append_check *c = zc_container_of(req, struct append_check, req);
    char own[4096];
    for (size_t done = 0; done < n;) {
        ssize_t got = pread(c->w->op.req->fd, own, ZC_MIN(n - done, sizeof(own)), (off_t)c->at);
        if (got <= 0 || memcmp(own, (const char *)p + done, (size_t)got) != 0)
            return -ESTALE;
        done += (size_t)got;
        c->at += (uint64_t)got;
    }
    return hdfs_op_cancelled(&c->w->op) ? -ECANCELED : 0;
}

static void check_done(struct zc_req *req, int err)
{
    struct append_check *c = zc_container_of(req, struct append_check, req);
    struct hdfs_write *w = c->w;
    free(c);
    if (err == 0)
        append_set(w);
    else
        append_refuse(w, "another writer changed the file during the append");
}

static void append_check(struct hdfs_write *w)
{
    const struct zc_req *req = w->op.req;
    struct append_check *c = calloc(1, sizeof(*c));
    if (!c) {
        append_refuse(w, "out of memory");
        return;
    }
    hdfs_version(&w->file, c->version);
    c->w = w;
    c->at = req->off;
    c->req = (struct zc_req){.op = ZC_OP_GET,
                             .path = req->path,
                             .version = c->version,
                             .off = req->off,
                             .len = req->len,
                             .size = w->file.length,
                             .deadline_ns = req->deadline_ns,
                             .stall_ns = req->stall_ns,
                             .data = check_data,
                             .done = check_done};
    zc_backend_submit(&w->op.h->be, &c->req);
}

/* ---- appending ---- */

static void append_look(struct hdfs_write *w);

static void append_looked(struct hdfs_write *w, int err)
{
    const struct zc_req *req = w->op.req;
    uint64_t inode = w->file.inode, end = req->off + req->len;
    if (zc_error_is_retryable(err) && hdfs_write_later(w, append_look))
        return;
    err = hdfs_write_status(w, err);
    if (err == 0)
        w->op.req->err = (struct zc_error){0};
    if (err == -ECANCELED)
        hdfs_write_fail(w, err);
    else if (err < 0 || w->file.inode != inode || w->file.length < end)
        append_refuse(w, "not all of it was appended");
    else if (w->err == 0 && w->file.length == end)
        append_set(w);
    else
        append_check(w);
}

static void append_look(struct hdfs_write *w)
{
    hdfs_write_stat(w, w->op.req->path, append_looked);
}

static void append_sent(struct hdfs_write *w, int err)
{
    w->err = err;
    if (err == -ECANCELED || (!w->op.node.dn && zc_error_is_retryable(err)))
        hdfs_write_fail(w, err);
    else if (err < 0 && !w->send.tried)
        append_refuse(w, "it cannot be appended to");
    else
        append_look(w);
}

static void append_found(struct hdfs_write *w, int err)
{
    const struct zc_set *set = &w->op.req->set;
    char version[HDFS_VERSION_BYTES] = "";
    err = hdfs_write_status(w, err);
    if (err == 0)
        hdfs_version(&w->file, version);
    if (err < 0 && err != -ENOENT)
        hdfs_write_fail(w, err);
    else if (strcmp(version, w->op.req->version) != 0 || w->file.inode == 0)
        append_refuse(w, "the file was replaced or changed");
    else if (set->mode_set && (set->mode & 01777) != w->file.mode)
        append_refuse(w, "its mode changes, which only its owner may do");
    else
        hdfs_send(w, true, append_sent);
}

/* Handles the status of the inode path, which the append uses only if it shows the same version. */
static void append_inode_found(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_file f;
    json_auto_t *doc = NULL;
    char version[HDFS_VERSION_BYTES] = "";
    if (err == 0 && hdfs_json_status(op->call.body.p, op->call.body.len, &doc, &f) == 0)
        hdfs_version(&f, version);
    w->send.by_inode = strcmp(version, op->req->version) == 0;
    op->req->err = (struct zc_error){0};
    hdfs_write_stat(w, op->req->path, append_found);
}

static void append_identified(struct hdfs_op *op)
{
    struct hdfs *h = op->h;
    struct hdfs_key key;
    if (hdfs_inodes_usable(h) && !h->target.gateway &&
        hdfs_version_parse(op->req->version, &key) == 0)
        hdfs_call_start(op, "GETFILESTATUS", hdfs_inode_path(key.inode), strdup(""), HDFS_SMALL_MAX,
                        &h->stats.heads, append_inode_found);
    else
        hdfs_write_stat(hdfs_write_of(op), op->req->path, append_found);
}

void hdfs_append(struct hdfs_write *w)
{
    hdfs_inodes_identify(&w->op, append_identified);
}
