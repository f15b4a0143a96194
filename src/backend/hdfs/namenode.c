/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One question to the NameNodes, and the ways of a request (op) that asks it.
 *
 * A question goes to the NameNode that answered last. One that is a standby, starts up, refuses the
 * connection or is silent for its share of the time hands it to the next; when all have been asked,
 * the question fails with what each of them said, and the retry wrapper asks again later, within
 * the reader's deadline. Credentials that are not taken are replaced, and the same NameNode is
 * asked again.
 *
 * An observer answers too, and may be a minute behind. So where there are several NameNodes, the
 * one that answers is asked now and then what it is, right before a question and by the same op. An
 * observer is asked only when none of the others answers. The role comes from JMX. If that is
 * unavailable, as when the web UI requires Kerberos, it comes from the refusal of a write request
 * that can change nothing.
 */
#include "backend/hdfs/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define CALL_AUTH_TRIES 2
#define CALL_ALONE_STALL_NS (15 * ZC_NS_PER_S)
#define CALL_LOOK_NS (30 * ZC_NS_PER_S) /* for so long a NameNode is taken for what it said to be */
#define CALL_LOOK_STALL_NS (2 * ZC_NS_PER_S)
#define OP_DEADLINE_NS (60 * ZC_NS_PER_S) /* of requests that have none */

/* ---- ops ---- */

int hdfs_login_error(const struct hdfs *h, int err)
{
    return err == -EACCES && atomic_load(&h->logged_in) ? -EKEYEXPIRED : err;
}

static void op_waited(void *arg, int err)
{
    struct hdfs_op *op = arg;
    if (hdfs_op_cancelled(op))
        err = -ECANCELED;
    if (err < 0 && err != -ECANCELED)
        hdfs_auth_why(op->h->auth, err == -ETIME, &op->req->err);
    op->resume(op, err == -ETIME ? -ETIMEDOUT : hdfs_login_error(op->h, err));
}

void hdfs_op_moved(struct hdfs_op *op)
{
    const struct zc_req *req = op->req;
    op->excused_ns = req->silence.excused_ns;
    op->deadline_ns = req->deadline_ns ? req->deadline_ns
                      : req->stall_ns  ? zc_now_ns() + req->stall_ns
                                       : zc_now_ns() + OP_DEADLINE_NS;
}

int64_t hdfs_op_stall_ns(const struct hdfs_op *op, int64_t most_ns)
{
    return ZC_MAX(ZC_MIN(op->deadline_ns - zc_now_ns(), most_ns), ZC_NS_PER_MS);
}

void *hdfs_op_new(struct hdfs *h, struct zc_req *req, size_t size)
{
    bool text = hdfs_name_is_text(req->path, strlen(req->path));
    struct hdfs_op *op = text ? calloc(1, size) : NULL;
    if (!op) {
        int r = text ? -ENOMEM : -ENOENT;
        req->result.answered_locally = true;
        req->done(req, zc_error_set(&req->err, r, "%s/%s: %s", h->be.url, req->path, strerror(-r)));
        return NULL;
    }
    op->h = h;
    op->req = req;
    op->net = zc_req_is_upload(req) ? zc_net_for_uploads(h->net) : h->net;
    op->lane = req->op == ZC_OP_GET ? req->lane : atomic_fetch_add(&h->turn, 1);
    hdfs_op_moved(op);
    pthread_mutex_lock(&h->lock);
    req->priv[0] = op;
    pthread_mutex_unlock(&h->lock);
    atomic_fetch_add(&h->stats.in_flight, 1);
    return op;
}

static void call_free(struct hdfs_call *c)
{
    free(c->path);
    free(c->args);
    free(c->location);
    zc_buf_free(&c->body);
    zc_buf_free(&c->said);
    zc_secret_free(&c->url);
}

void hdfs_op_end(struct hdfs_op *op, int err)
{
    struct hdfs *h = op->h;
    pthread_mutex_lock(&h->lock);
    op->req->priv[0] = NULL;
    pthread_mutex_unlock(&h->lock);
    call_free(&op->call);
    zc_secret_free(&op->login);
    zc_secret_free(&op->node.url);
    zc_buf_free(&op->node.said);
    free(op->node.rpc);
    free(op->node.location);
    if (err < 0 && err != -ENOENT && err != -ECANCELED && err != -ESTALE)
        zc_stat_count(&h->stats.errors, 1);
    atomic_fetch_sub(&h->stats.in_flight, 1);
    op->req->result.answered_locally = !op->has_response;
    op->req->done(op->req, err);
}

bool hdfs_op_cancelled(const struct hdfs_op *op)
{
    return !op->cleans && atomic_load_explicit(&op->req->cancelled, memory_order_relaxed);
}

void hdfs_op_cancel(struct zc_backend *be, struct zc_req *req)
{
    struct hdfs *h = zc_container_of(be, struct hdfs, be);
    /* Its end may not come from here: the caller may hold locks. Under the lock it cannot go. */
    pthread_mutex_lock(&h->lock);
    struct hdfs_op *op = req->priv[0];
    if (op && op->cleans)
        op = NULL;
    if (op && op->http)
        zc_net_cancel(op->net, op->http);
    else if (op)
        hdfs_auth_cancel(h->auth, op);
    pthread_mutex_unlock(&h->lock);
}

void hdfs_op_clean(struct hdfs_op *op, int64_t most_ns)
{
    pthread_mutex_lock(&op->h->lock);
    op->cleans = true;
    pthread_mutex_unlock(&op->h->lock);
    op->deadline_ns = zc_now_ns() + most_ns;
}

/* A cancel sets its flag before it takes the lock: what is looked at and entered under the lock is
 * either seen by it, or sees it.
 *
 * No proxy, unless the cluster cannot be reached otherwise: as with Hadoop's own tools, http_proxy
 * is meant for the internet. Its log would also keep the delegation tokens, which are part of the
 * URL. */
int hdfs_op_start(struct hdfs_op *op, struct zc_http *http)
{
    struct hdfs *h = op->h;
    http->loop = op->lane;
    http->silence = &op->req->silence;
    op->excused_ns = op->req->silence.excused_ns;
    http->tls = atomic_load(&h->tls);
    http->direct = !atomic_load(&h->by_proxy);
    if (op->login.len && hdfs_is_own(h, http->url)) {
        size_t n = 0;
        for (; http->headers && http->headers != op->headers && http->headers[n] &&
               n + 2 < ZC_ARRAY_SIZE(op->headers);
             n++)
            op->headers[n] = http->headers[n];
        op->headers[n] = op->login.p;
        http->headers = op->headers;
    }
    pthread_mutex_lock(&h->lock);
    int r = hdfs_op_cancelled(op) ? -ECANCELED : 0;
    if (r == 0) {
        op->http = http;
        r = zc_net_start(op->net, http);
        if (r < 0)
            op->http = NULL;
    }
    pthread_mutex_unlock(&h->lock);
    return r;
}

void hdfs_op_ended(struct hdfs_op *op)
{
    pthread_mutex_lock(&op->h->lock);
    op->has_response |= op->http && op->http->status;
    op->http = NULL;
    pthread_mutex_unlock(&op->h->lock);
    if (!op->req->deadline_ns && !op->cleans)
        op->deadline_ns += op->req->silence.excused_ns - op->excused_ns;
}

int hdfs_op_auth(struct hdfs_op *op, struct zc_buf *url, uint64_t *gen)
{
    struct hdfs *h = op->h;
    const struct zc_wait wait = {op_waited, op, op->net, op->lane, op->deadline_ns};
    zc_buf_reset(&op->login);
    pthread_mutex_lock(&h->lock);
    int r =
        hdfs_op_cancelled(op) ? -ECANCELED : hdfs_auth_query(h->auth, url, &op->login, &wait, gen);
    pthread_mutex_unlock(&h->lock);
    /* With 0, op may be gone already. */
    if (r < 0 && r != -ECANCELED && r != -ENOMEM)
        hdfs_auth_why(h->auth, false, &op->req->err);
    return hdfs_login_error(h, r);
}

struct hdfs_id hdfs_owner(const struct hdfs_op *op, const struct hdfs_file *f)
{
    struct hdfs_id id = {ZC_ID_UNSET, ZC_ID_UNSET};
    if (hdfs_ids_known(op->h->ids, f->owner, f->group, &id) || hdfs_op_cancelled(op) ||
        zc_now_ns() >= op->deadline_ns)
        return id;
    return hdfs_ids_find(op->h->ids, f->owner, f->group);
}

int hdfs_op_fail(struct hdfs_op *op, int err, const char *text)
{
    if (err < 0 && err != -ECANCELED && op->req->err.code == 0)
        zc_error_set(&op->req->err, err, "%s%s%s: %s", op->h->be.url, *op->req->path ? "/" : "",
                     op->req->path, text && *text ? text : strerror(-err));
    return err;
}

/* ---- calls ---- */

static void call_try(struct hdfs_op *op);

static void call_finish(struct hdfs_op *op, int err)
{
    struct hdfs_call *c = &op->call;
    if (err == 0 && atomic_exchange(&op->h->active, c->nn) != c->nn)
        atomic_store(&op->h->look_ns, 0);
    c->done(op, err);
}

/* What a NameNode said, for when all of them fail; a cause that names itself outweighs "try again".
 */
static void call_note(struct hdfs_op *op, int err, const char *text)
{
    struct hdfs_call *c = &op->call;
    if (c->said.len < 600)
        zc_buf_addf(&c->said, "%s%s: %.300s", c->said.len ? "; " : "", op->h->target.nn[c->nn].name,
                    text);
    if (c->worst == 0 || c->worst == -EAGAIN)
        c->worst = err;
}

/* Goes to the next NameNode that this call has not asked; to an observer only if it may. */
static bool call_move(struct hdfs_op *op, bool observers)
{
    struct hdfs_call *c = &op->call;
    unsigned n = (unsigned)op->h->target.n;
    unsigned avoid = c->asked | (observers ? 0 : atomic_load(&op->h->observers));
    for (unsigned i = 1; i < n; i++) {
        unsigned nn = (c->nn + i) % n;
        if (avoid & 1u << nn)
            continue;
        c->nn = nn;
        return true;
    }
    return false;
}

static void call_next(struct hdfs_op *op)
{
    struct hdfs_call *c = &op->call;
    size_t n = op->h->target.n;
    c->tried++;
    c->asked |= 1u << c->nn;
    if (zc_now_ns() < op->deadline_ns && (call_move(op, false) || call_move(op, true))) {
        atomic_store(&op->h->look_ns, 0);
        call_try(op);
        return;
    }
    /* Several that are all of no use now: not one network's fault, but a cluster that is changing
     * hands. */
    int err = n > 1 && c->worst != -EPROTO && c->worst != -EREMOTE ? -EAGAIN : c->worst;
    call_finish(op, hdfs_op_fail(op, err, c->said.p));
}

static void call_header(struct zc_http *http, const char *line, size_t n)
{
    struct hdfs_call *c = http->user;
    const char *v;
    size_t len;
    if (http->status == 307 && zc_http_header_is(line, n, "Location", &v, &len)) {
        free(c->location);
        c->location = len && len < 65536 ? strndup(v, len) : NULL;
    }
    hdfs_headers_add(&c->headers, line, n);
}

static int call_data(struct zc_http *http, const void *p, size_t n)
{
    struct hdfs_call *c = http->user;
    int r = zc_buf_add(&c->body, p, n);
    return r == -EMSGSIZE ? -EFBIG : r;
}

static void call_answer(struct hdfs_op *op)
{
    struct hdfs_call *c = &op->call;
    struct hdfs_fault *f = &c->fault;
    const struct hdfs_response response = {.op = c->op,
                                           .http = &c->http,
                                           .headers = &c->headers,
                                           .body = &c->body,
                                           .sees_hadoop_headers = &op->h->sees_hadoop_headers};
    enum hdfs_verdict verdict = hdfs_judge(&response, f);
    c->unproven = verdict == HDFS_UNPROVEN;
    if (verdict == HDFS_FAILED && f->auth && c->gen)
        f->err = hdfs_login_error(op->h, f->err);
    if (verdict != HDFS_FAILED) {
        call_finish(op, 0);
    } else if (f->auth && c->auth_tries++ < CALL_AUTH_TRIES &&
               hdfs_auth_refused(op->h->auth, c->gen, c->headers.negotiate)) {
        atomic_store(&op->h->look_ns, 0); /* the role check may have been refused too */
        call_try(op);
    } else if (f->other_node) {
        call_note(op, f->err, f->text);
        call_next(op);
    } else {
        int err = f->err == -ERANGE ? -EIO : f->err;
        call_finish(op, err == -ENOTSUP ? err : hdfs_op_fail(op, err, f->text));
    }
}

static void call_done(struct zc_http *http, int err)
{
    struct hdfs_call *c = http->user;
    struct hdfs_op *op = zc_container_of(c, struct hdfs_op, call);
    hdfs_op_ended(op);
    c->status = http->status;
    if (err == 0) {
        call_answer(op);
    } else if (err == -ECANCELED || err == -ENOMEM || err == -EFBIG || err == -EMSGSIZE) {
        call_finish(op, err == -EFBIG ? hdfs_op_fail(op, -EFBIG, "the answer is too large") : err);
    } else {
        call_note(op, err, http->why[0] ? http->why : strerror(-err));
        call_next(op);
    }
}

/* ---- observers ---- */

/* Returns the text that starts with the NameNode's role, or NULL if the response has none. */
static const char *look_role(const struct hdfs_call *c)
{
    const char *key = c->looks_by_write ? "is not supported in state" : "\"State\"";
    const char *s = c->body.failed ? NULL : strstr(c->body.p, key);
    return s ? s + strlen(key) + strspn(s + strlen(key), " \t\r\n:\"") : NULL;
}

static void look_by_write(struct hdfs_op *op, int err);

static void look_done(struct zc_http *http, int err)
{
    struct hdfs_call *c = http->user;
    struct hdfs_op *op = zc_container_of(c, struct hdfs_op, call);
    unsigned bit = 1u << c->nn;
    hdfs_op_ended(op);
    if (err == -ECANCELED) {
        call_finish(op, err);
        return;
    }
    if (err == -ECONNREFUSED || err == -EHOSTUNREACH) { /* nor would it answer the question */
        call_note(op, err, http->why);
        call_next(op);
        return;
    }
    zc_buf_addc(&c->body, '\0');
    const char *role = err == 0 ? look_role(c) : NULL;
    if (!role && err == 0 && !c->looks_by_write) {
        look_by_write(op, 0);
        return;
    }
    if (!role || strncasecmp(role, "observer", strlen("observer")) != 0)
        atomic_fetch_and(&op->h->observers, ~bit);
    else if (atomic_fetch_or(&op->h->observers, bit), call_move(op, false))
        atomic_store(&op->h->look_ns, 0); /* the next one may be one too */
    call_try(op);
}

static int look_send(struct hdfs_op *op, bool by_write)
{
    struct hdfs_call *c = &op->call;
    c->looks_by_write = by_write;
    zc_buf_reset(&c->body);
    c->http = (struct zc_http){
        .method = by_write ? "PUT" : "GET",
        .url = c->url.p,
        .deadline_ns = op->req->deadline_ns,
        .connect_timeout_ns = CALL_LOOK_STALL_NS,
        .stall_ns = hdfs_op_stall_ns(op, by_write ? HDFS_STALL_NS : CALL_LOOK_STALL_NS),
        .data = call_data,
        .done = look_done,
        .user = c,
    };
    return c->url.failed ? -ENOMEM : hdfs_op_start(op, &c->http);
}

/* Sends a SETTIMES without times for an inode that never exists. A NameNode checks its role before
 * the path or any permission. `err` is the result of a wait for credentials. */
static void look_by_write(struct hdfs_op *op, int err)
{
    struct hdfs_call *c = &op->call;
    zc_buf_reset(&c->url);
    zc_buf_addf(&c->url, "%s/webhdfs/v1/.reserved/.inodes/0?op=SETTIMES",
                op->h->target.nn[c->nn].url);
    op->resume = look_by_write;
    int r = err < 0 ? err : hdfs_op_auth(op, &c->url, &c->gen);
    if (r > 0)
        r = look_send(op, true);
    if (r < 0) {
        atomic_store(&op->h->look_ns, 0);
        call_finish(op, hdfs_op_fail(op, r, NULL));
    }
}

/* Asks the NameNode what it is, when it is time for that. False: the call goes on at once. */
static bool call_look(struct hdfs_op *op)
{
    struct hdfs *h = op->h;
    struct hdfs_call *c = &op->call;
    int64_t now = zc_now_ns(), at = atomic_load(&h->look_ns);
    if (h->target.n == 1 || h->target.gateway || now < at ||
        !atomic_compare_exchange_strong(&h->look_ns, &at, now + CALL_LOOK_NS))
        return false;
    if (at) /* a periodic check: an observer may have become the active NameNode */
        atomic_store(&h->observers, 0);
    zc_buf_reset(&c->url);
    zc_buf_adds(&c->url, h->target.nn[c->nn].url);
    zc_buf_adds(&c->url, "/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus");
    return look_send(op, false) == 0;
}

/* The login that the call waited for may have found that another NameNode is the active one. */
static void call_resume(struct hdfs_op *op, int err)
{
    unsigned active = atomic_load(&op->h->active);
    if (!((op->call.asked | atomic_load(&op->h->observers)) & 1u << active))
        op->call.nn = active;
    if (err == 0)
        call_try(op);
    else
        call_finish(op, hdfs_op_fail(op, err, NULL));
}

static void call_try(struct hdfs_op *op)
{
    struct hdfs *h = op->h;
    struct hdfs_call *c = &op->call;
    if (call_look(op))
        return;
    zc_buf_reset(&c->url);
    zc_buf_reset(&c->body);
    c->asked_ns = zc_wall_ns();
    free(zc_steal_ptr(&c->location));
    zc_buf_adds(&c->url, h->target.nn[c->nn].url);
    zc_buf_adds(&c->url, "/webhdfs/v1");
    zc_buf_adds(&c->url, c->path);
    zc_buf_adds(&c->url, "?op=");
    zc_buf_adds(&c->url, c->op);
    zc_buf_adds(&c->url, c->args);
    op->resume = call_resume;
    int r = hdfs_op_auth(op, &c->url, &c->gen);
    if (r == 0)
        return;
    if (r > 0) {
        /* One that is silent leaves those behind it their share of the time. */
        bool alone = h->target.n == 1;
        int64_t left = ZC_MAX(op->deadline_ns - zc_now_ns(), (int64_t)0);
        int64_t share = ZC_MAX(left / (int64_t)(h->target.n - c->tried), ZC_NS_PER_MS);
        c->http = (struct zc_http){
            .method = c->method,
            .url = c->url.p,
            .expect = c->expect,
            .deadline_ns = op->cleans ? op->deadline_ns : op->req->deadline_ns,
            .connect_timeout_ns = alone ? 0 : ZC_MIN(share, HDFS_CONNECT_NS),
            .stall_ns =
                hdfs_op_stall_ns(op, alone ? CALL_ALONE_STALL_NS : ZC_MIN(share, HDFS_STALL_NS)),
            .steady = strcmp(c->method, "GET") == 0,
            .header = call_header,
            .data = call_data,
            .done = call_done,
            .user = c,
        };
        atomic_fetch_add_explicit(c->counter, 1, memory_order_relaxed);
        if (strcmp(c->method, "DELETE") == 0)
            zc_stat_count(&h->stats.removes, 1);
        r = hdfs_op_start(op, &c->http);
    }
    if (r < 0)
        call_finish(op, hdfs_op_fail(op, r, NULL));
}

void hdfs_call_start(struct hdfs_op *op, const char *name, char *path, char *args, size_t max,
                     _Atomic uint64_t *counter, void (*done)(struct hdfs_op *, int err))
{
    struct hdfs_call *c = &op->call;
    call_free(c);
    *c = (struct hdfs_call){
        .method = hdfs_method(name),
        .op = name,
        .path = path,
        .args = args,
        .counter = counter,
        .done = done,
        .body = {.max = max},
        .nn = atomic_load_explicit(&op->h->active, memory_order_relaxed),
        .expect = max > HDFS_SMALL_MAX ? 256 * ZC_KIB : 0,
    };
    if (!path || !args) {
        call_finish(op, -ENOMEM);
        return;
    }
    call_try(op);
}
