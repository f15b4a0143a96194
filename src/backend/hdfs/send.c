/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Data transfer for HDFS writes. The NameNode answers CREATE or APPEND with a redirect to a
 * DataNode, which receives the bytes and closes the file. HttpFS receives them itself.
 *
 * A new file has a temporary name, so after a failure it can be sent again to another DataNode. A
 * repeated append would duplicate bytes, so it is retried only if the server refused the connection
 * or the credentials. Appends also use fresh connections, because curl repeats a request by itself
 * when a reused connection breaks.
 */
#include "backend/hdfs/write.h"
#include "backend/layers/layers.h"

#include "base/log.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define SEND_TRIES 4
#define SEND_CONNECT_NS (5 * ZC_NS_PER_S)
#define SEND_STALL_NS (90 * ZC_NS_PER_S) /* recovery of a write pipeline can take a minute */
#define SEND_FILLS ZC_MIB

static void send_ask(struct hdfs_write *w);
static void send_bytes(struct hdfs_write *w);

/* ---- sending to a DataNode ---- */

/* Retries the whole transfer on another DataNode if that is safe and may help; otherwise fails
 * it. */
static void send_failover(struct hdfs_write *w, int err, const char *why)
{
    struct hdfs_op *op = &w->op;
    struct hdfs_send *s = &w->send;
    zc_debug("%s/%s: DataNode %s: %s", op->h->be.url, op->req->path, op->node.dn->authority, why);
    if (zc_error_is_retryable(err) && !(s->appends && s->tried) && ++s->tries < SEND_TRIES &&
        !hdfs_op_cancelled(op)) {
        zc_stat_count(&op->h->stats.retries, 1);
        send_ask(w);
        return;
    }
    s->done(w, hdfs_op_fail(op, err, why));
}

static int send_data(struct zc_http *http, const void *p, size_t n)
{
    hdfs_node_said(http->user, p, n);
    return 0;
}

static void send_done(struct zc_http *http, int err)
{
    struct hdfs_op *op = http->user;
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_send *s = &w->send;
    struct hdfs_fault f;
    hdfs_op_ended(op);
    hdfs_op_moved(op);
    s->late = s->late || (http->status == 0 && err != -ECONNREFUSED && err != -EHOSTUNREACH);
    if (err == 0 && hdfs_node_judge(op, op->call.op, &f) == 0) {
        hdfs_node_good(op->node.dn);
        zc_stat_count(&op->h->stats.sent_bytes, op->req->len);
        s->done(w, 0);
    } else if (err == 0) {
        if (hdfs_node_tries_again(op, &f)) {
            send_bytes(w);
            return;
        }
        s->tried = true;
        send_failover(w, f.err, f.text);
    } else if (err == -ECANCELED || err == -ENOMEM || err == -EAGAIN || err == -EIO) {
        s->tried = true;
        /* A local failure, such as a file that changed or cannot be read; the DataNode is not at
         * fault. */
        s->done(w, hdfs_op_fail(op, err, http->why));
    } else {
        s->tried = s->tried || (err != -ECONNREFUSED && err != -EHOSTUNREACH);
        hdfs_node_bad(op->node.dn);
        send_failover(w, err, http->why[0] ? http->why : strerror(-err));
    }
}

static void send_resume(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    if (err < 0)
        w->send.done(w, err);
    else
        send_bytes(w);
}

static void send_bytes(struct hdfs_write *w)
{
    static const char *const headers[] = {"Content-Type: application/octet-stream", NULL};
    struct zc_req *req = w->op.req;
    struct hdfs_send *s = &w->send;
    w->op.resume = send_resume;
    /* A redirect to a gateway is followed unchanged, and so keeps the file's path. */
    zc_autofree char *path = s->by_inode ? hdfs_inode_path(w->file.inode) : strdup(w->op.call.path);
    int r = hdfs_node_url(&w->op, w->op.call.op, path, w->op.call.args);
    if (r == 0)
        return;
    int latest = r > 0 ? zc_req_latest(req) : 0;
    r = latest < 0 ? latest : r;
    if (r > 0) {
        w->op.node.http = (struct zc_http){
            .method = s->appends ? "POST" : "PUT",
            .url = w->op.node.url.p,
            .headers = headers,
            .body_in_file = req->len > 0,
            .body_fd = req->fd,
            .progress = req->progress,
            .body_off = req->off,
            .body_len = req->len,
            .body_fills = s->appends ? 0 : SEND_FILLS,
            .deadline_ns = req->deadline_ns,
            .connect_timeout_ns = SEND_CONNECT_NS,
            .stall_ns = hdfs_op_stall_ns(&w->op, SEND_STALL_NS),
            .header = hdfs_node_header,
            .data = send_data,
            .done = send_done,
            .user = &w->op,
        };
        zc_stat_count(&w->op.h->stats.puts, 1);
        w->created = !s->appends;
        r = hdfs_op_start(&w->op, &w->op.node.http);
    }
    if (r < 0)
        s->done(w, hdfs_op_fail(&w->op, r, NULL));
}

/* ---- choosing a DataNode ---- */

static void send_redirected(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_send *s = &w->send;
    /* the excluded DataNodes may be the only ones */
    if (err < 0 && err != -ECANCELED && s->avoids) {
        op->req->err = (struct zc_error){0};
        s->any = true;
        send_ask(w);
        return;
    }
    if (err < 0 || (err = hdfs_node_redirected(op)) < 0)
        s->done(w, err);
    else
        send_bytes(w);
}

/* Adds a failed DataNode's host to excludedatanodes. NameNodes accept no IPv6 address in that
 * argument. */
static void send_avoid(void *arg, const char *authority, bool bad)
{
    struct zc_buf *b = arg;
    if (bad && *authority != '[')
        zc_buf_addf(b, "%s%.*s", b->len ? "," : "&excludedatanodes=", (int)strcspn(authority, ":"),
                    authority);
}

static void send_ask(struct hdfs_write *w)
{
    struct hdfs *h = w->op.h;
    struct hdfs_send *s = &w->send;
    const struct zc_set *set = &w->op.req->set;
    zc_autobuf struct zc_buf args = {0};
    if (!s->any)
        hdfs_nodes_each(h->nodes, send_avoid, &args);
    s->avoids = args.len > 0;
    if (!s->appends)
        zc_buf_addf(&args, "&permission=%o&overwrite=true&createparent=false",
                    set->mode_set ? set->mode & 0777 : 0644);
    if (!s->appends && h->target.block_size)
        zc_buf_addf(&args, "&blocksize=%" PRIu64, h->target.block_size);
    char *path = hdfs_path(h, s->appends ? w->op.req->path : w->temp);
    hdfs_call_start(&w->op, s->appends ? "APPEND" : "CREATE", path, zc_buf_steal(&args),
                    HDFS_SMALL_MAX, &h->stats.puts, send_redirected);
}

void hdfs_send(struct hdfs_write *w, bool appends, hdfs_call_fn *done)
{
    w->send.appends = appends;
    w->send.done = done;
    send_ask(w);
}
