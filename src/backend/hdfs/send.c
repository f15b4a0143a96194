/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bytes of a file that is written: the NameNode, asked for CREATE or APPEND, names a DataNode, which
 * takes them and closes the file. HttpFS takes them itself.
 *
 * A new file has a temporary name, so that another DataNode may get all of it when one fails. Bytes
 * that are appended twice would be there twice. So they are sent again only when a server has refused
 * the connection or the credentials, and over connections that curl has not used before, since it
 * repeats a request by itself when an old one breaks.
 */
#include "backend/hdfs/write.h"
#include "backend/wrap.h"

#include "base/log.h"

#include <errno.h>
#include <string.h>

#define SEND_TRIES 4
#define SEND_AUTH_TRIES 3
#define SEND_CONNECT_NS (5 * ZC_NS_PER_S)
#define SEND_STALL_NS (90 * ZC_NS_PER_S) /* DataNodes may replace one of them for a minute */
#define SEND_FILLS ZC_MIB
#define SEND_ANSWER_MAX ((size_t)16 << 10)

static void send_ask(struct hdfs_write *w);
static void send_bytes(struct hdfs_write *w);

void hdfs_send_free(struct hdfs_send *s)
{
    free(s->location);
    free(s->rpc);
    zc_secret_free(&s->url);
    zc_buf_free(&s->answer);
}

/* ---- to a DataNode ---- */

/* Another DataNode gets all of it, if that may help. */
static void send_elsewhere(struct hdfs_write *w, int err, const char *why)
{
    struct hdfs_op *op = &w->op;
    struct hdfs_send *s = &w->send;
    zc_debug("%s/%s: DataNode %s: %s", op->h->be.url, op->req->path, s->dn->authority, why);
    if (zc_retry_useful(err) && !(s->appends && s->tried) && ++s->tries < SEND_TRIES &&
        !hdfs_op_cancelled(op)) {
        zc_stat_count(&op->h->stats.retries, 1);
        send_ask(w);
        return;
    }
    s->done(w, hdfs_op_fail(op, err, why));
}

static int send_data(struct zc_http *http, const void *p, size_t n)
{
    struct hdfs_write *w = http->user;
    zc_buf_add(&w->send.answer, p, ZC_MIN(n, SEND_ANSWER_MAX - w->send.answer.len));
    return 0;
}

static void send_done(struct zc_http *http, int err)
{
    struct hdfs_write *w = http->user;
    struct hdfs_op *op = &w->op;
    struct hdfs_send *s = &w->send;
    struct hdfs_fault f;
    hdfs_op_ended(op);
    hdfs_op_moved(op);
    s->late = s->late || (http->status == 0 && err != -ECONNREFUSED && err != -EHOSTUNREACH);
    if (err == 0 && (http->status == 200 || http->status == 201)) {
        hdfs_node_good(s->dn);
        zc_stat_count(&op->h->stats.sent_bytes, op->req->len);
        s->done(w, 0);
    } else if (err == 0) {
        hdfs_fault_of(http->status, s->answer.p, s->answer.len, &f);
        if (f.auth && s->auth_tries++ < SEND_AUTH_TRIES &&
            hdfs_auth_refused(op->h->auth, s->gen, false)) {
            send_bytes(w);
            return;
        }
        s->tried = true;
        send_elsewhere(w, f.err, f.text);
    } else if (err == -ECANCELED || err == -ENOMEM || err == -EAGAIN || err == -EIO) {
        s->tried = true;
        s->done(w, hdfs_op_fail(op, err, http->why)); /* the file changes, or cannot be read */
    } else {
        s->tried = s->tried || (err != -ECONNREFUSED && err != -EHOSTUNREACH);
        hdfs_node_bad(s->dn);
        send_elsewhere(w, err, http->why[0] ? http->why : strerror(-err));
    }
}

/* As hdfs_op_auth. */
static int send_url(struct hdfs_write *w)
{
    struct hdfs *h = w->op.h;
    struct hdfs_send *s = &w->send;
    zc_buf_reset(&s->url);
    if (s->location) {
        zc_autobuf struct zc_buf unused = {0}; /* the Location says who is asking */
        zc_buf_adds(&s->url, s->location);
        return s->url.failed ? -ENOMEM : hdfs_op_auth(&w->op, &unused, &s->gen);
    }
    zc_buf_addf(&s->url, "http%s://%s/webhdfs/v1%s?op=%s", h->target.tls ? "s" : "",
                s->dn->authority, w->op.call.path, w->op.call.op);
    int r = hdfs_op_auth(&w->op, &s->url, &s->gen);
    if (r > 0 && zc_buf_addf(&s->url, "&namenoderpcaddress=%s%s", s->rpc, w->op.call.args) < 0)
        r = -ENOMEM;
    return r;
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
    zc_buf_reset(&s->answer);
    int r = send_url(w);
    if (r == 0)
        return;
    int latest = r > 0 ? zc_req_latest(req) : 0;
    r = latest < 0 ? latest : r;
    if (r > 0) {
        s->http = (struct zc_http){
            .method = s->appends ? "POST" : "PUT",
            .url = s->url.p,
            .headers = headers,
            .body_in_file = req->len > 0,
            .body_fd = req->fd,
            .body_off = req->off,
            .body_len = req->len,
            .body_fills = s->appends ? 0 : SEND_FILLS,
            .deadline_ns = req->deadline_ns,
            .connect_timeout_ns = SEND_CONNECT_NS,
            .stall_ns = hdfs_op_stall_ns(&w->op, SEND_STALL_NS),
            .data = send_data,
            .done = send_done,
            .user = w,
        };
        zc_stat_count(&w->op.h->stats.puts, 1);
        w->created = !s->appends;
        r = hdfs_op_start(&w->op, &s->http);
    }
    if (r < 0)
        s->done(w, hdfs_op_fail(&w->op, r, NULL));
}

/* ---- which one ---- */

static void send_redirected(struct hdfs_op *op, int err)
{
    struct hdfs_write *w = hdfs_write_of(op);
    struct hdfs_send *s = &w->send;
    const char *authority, *rpc;
    size_t len, rpc_len;
    if (err < 0 && err != -ECANCELED && s->avoids) { /* there may be no others */
        op->req->err = (struct zc_error){0};
        s->any = true;
        send_ask(w);
        return;
    }
    if (err == 0 && (!op->call.location || hdfs_location(op->call.location, op->h->target.tls,
                                                         &authority, &len, &rpc, &rpc_len) < 0))
        err = hdfs_op_fail(op, -EBADMSG, "a redirect that leads to no DataNode");
    free(zc_steal_ptr(&s->location));
    free(zc_steal_ptr(&s->rpc));
    if (err == 0) {
        s->dn = hdfs_node(op->h->nodes, authority, len);
        if (rpc)
            s->rpc = strndup(rpc, rpc_len);
        else
            s->location = zc_steal_ptr(&op->call.location);
        if (!s->dn || (rpc && !s->rpc))
            err = -ENOMEM;
    }
    if (err < 0)
        s->done(w, err);
    else
        send_bytes(w);
}

/* Adds the host of a DataNode that failed. A NameNode takes no IPv6 address there. */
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
    char *path = s->appends ? hdfs_inode_path(w->file.inode) : hdfs_path(h, w->temp);
    hdfs_call_start(&w->op, s->appends ? "APPEND" : "CREATE", path, zc_buf_steal(&args),
                    HDFS_SMALL_MAX, &h->stats.puts, send_redirected);
}

void hdfs_send(struct hdfs_write *w, bool appends, void (*done)(struct hdfs_write *, int err))
{
    w->send.appends = appends;
    w->send.answer.max = SEND_ANSWER_MAX;
    w->send.done = done;
    send_ask(w);
}
