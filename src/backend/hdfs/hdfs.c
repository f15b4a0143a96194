/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The op table of the HDFS source: listings and attributes. Reads are in get.c.
 *
 * A directory comes in pages of LISTSTATUS_BATCH, the next of which is asked for by the name of the
 * last entry. A page must be in the NameNode's order and begin behind that name: Hadoop 3.5.0 knows
 * the parameter in lower case only and gives the first page for ever otherwise. A server that has
 * no pages, or other ones, is asked for the whole directory at once (LISTSTATUS), from its
 * beginning, since in what order it gave the pages before is anybody's guess; names may well come
 * twice.
 */
#include "backend/hdfs/write.h"
#include "aws/text.h"
#include "backend/temp.h"

#include "base/log.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define HDFS_PART ((uint64_t)64 << 20) /* every read is a connection of its own: long ones pay */
#define HDFS_PARTS 16
#define HDFS_WRITE_PART ((uint64_t)64 << 20) /* becomes a block, of which there should be few */
#define HDFS_PARTS_MOST 10000                /* blocks that a NameNode allows a file */
#define HDFS_PROBE_NS (30 * ZC_NS_PER_S)

/* Names that HDFS cannot be asked for are not there. */
static bool hdfs_path_is_text(const char *path)
{
    return hdfs_name_is_text(path, strlen(path));
}

/* Blocks on the name services for an owner that is not remembered; but what is late or not wanted
   any more does without, since listings wait behind it. */
static struct hdfs_id hdfs_owner(const struct hdfs_op *op, const struct hdfs_file *f)
{
    struct hdfs_id id = {ZC_ID_UNSET, ZC_ID_UNSET};
    if (hdfs_ids_known(op->h->ids, f->owner, f->group, &id) || hdfs_op_cancelled(op) ||
        zc_now_ns() >= op->deadline_ns)
        return id;
    return hdfs_ids_find(op->h->ids, f->owner, f->group);
}

/* Whether it is the credentials that a server does not take. */
static void hdfs_note_refusal(struct hdfs_op *op, int err)
{
    atomic_store_explicit(&op->h->refused, err < 0 && op->call.fault.auth, memory_order_relaxed);
}

/* ---- stat ---- */

struct hdfs_stat {
    struct hdfs_op op;
    struct zc_job job;
    json_t *doc;
    struct hdfs_file file;
};

static void stat_finish(struct hdfs_stat *s, int err, struct hdfs_id id)
{
    struct zc_req *req = s->op.req;
    struct hdfs *h = s->op.h;
    char version[HDFS_VERSION_BYTES];
    if (err == 0) {
        hdfs_version(&s->file, version);
        hdfs_attr(&s->file, id, version, &req->result.attr);
        int64_t date_ns = 0;
        s3_text_date(s->op.call.http.date, strlen(s->op.call.http.date), &date_ns);
        req->result.ahead_ns = zc_ahead_ns(s->op.call.asked_ns, date_ns);
    }
    hdfs_op_leave(&s->op);
    json_decref(s->doc);
    hdfs_op_fini(&s->op);
    free(s);
    hdfs_ended(h, err);
    req->done(req, err);
}

static void stat_find_ids(struct zc_job *job, bool ending)
{
    struct hdfs_stat *s = zc_container_of(job, struct hdfs_stat, job);
    stat_finish(s, 0, hdfs_owner(&s->op, &s->file));
}

static void stat_done(struct hdfs_op *op, int err)
{
    struct hdfs_stat *s = zc_container_of(op, struct hdfs_stat, op);
    struct hdfs_id id = {ZC_ID_UNSET, ZC_ID_UNSET};
    hdfs_note_refusal(op, err);
    if (err == 0) {
        err = hdfs_json_status(op->call.body.p, op->call.body.len, &s->doc, &s->file);
        hdfs_op_fail(op, err, "an answer that cannot be understood");
    }
    if (err == 0 && s->file.type == HDFS_OTHER)
        err = hdfs_op_fail(op, -ENOENT, "a symbolic link, which is not shown");
    if (err == 0 && !hdfs_ids_known(op->h->ids, s->file.owner, s->file.group, &id)) {
        s->job.run = stat_find_ids;
        if (zc_worker_post(&op->h->worker, &s->job, 0))
            return;
    }
    stat_finish(s, err, id);
}

static void hdfs_stat(struct hdfs *h, struct zc_req *req)
{
    struct hdfs_stat *s = hdfs_path_is_text(req->path) ? calloc(1, sizeof(*s)) : NULL;
    if (!s) {
        int r = hdfs_path_is_text(req->path) ? -ENOMEM : -ENOENT;
        req->done(req, zc_error_set(&req->err, r, "%s/%s: %s", h->be.url, req->path, strerror(-r)));
        return;
    }
    hdfs_op_init(&s->op, h, req, atomic_fetch_add(&h->turn, 1));
    hdfs_call_start(&s->op, "GETFILESTATUS", hdfs_path(h, req->path), NULL, HDFS_SMALL_MAX,
                    &h->stats.heads, stat_done);
}

/* ---- list ---- */

struct hdfs_list {
    struct hdfs_op op;
    char *after; /* the page before, of the same kind, ended with this name; NULL on the first */
    bool batch;
    struct zc_job job;
};

static void list_start(struct hdfs_list *l);

static void list_finish(struct hdfs_list *l, int err, const struct zc_entry *e, size_t n,
                        const char *token, unsigned skipped)
{
    struct zc_req *req = l->op.req;
    struct hdfs *h = l->op.h;
    hdfs_op_leave(&l->op);
    hdfs_op_fini(&l->op);
    free(l->after);
    free(l);
    hdfs_ended(h, err);
    req->result = (struct zc_result){.entries = e, .n = n, .next_token = token, .skipped = skipped};
    req->done(req, err);
}

static int list_by_name(const void *a, const void *b)
{
    return hdfs_name_order(((const struct hdfs_file *)a)->name,
                           ((const struct hdfs_file *)b)->name);
}

/* Of a token: what asked for the page before. */
static char list_kind(const struct hdfs_list *l)
{
    return l->batch ? 'b' : 'w';
}

/* Entries behind the last page's end, as many as were asked for. */
static void list_deliver(struct hdfs_list *l, struct hdfs_file *f, size_t n, uint64_t remaining)
{
    size_t most = l->op.req->max ? l->op.req->max : SIZE_MAX, used = 0, out = 0;
    zc_autofree struct zc_entry *e = calloc(n ? n : 1, sizeof(*e));
    zc_autofree char(*versions)[HDFS_VERSION_BYTES] = calloc(n ? n : 1, sizeof(*versions));
    zc_autofree char *token = NULL;
    unsigned skipped = 0;
    int r = e && versions ? 0 : -ENOMEM;

    if (r == 0 && !l->batch)
        qsort(f, n, sizeof(*f), list_by_name);
    for (; r == 0 && used < n && out < most; used++) {
        if ((l->after && hdfs_name_order(f[used].name, l->after) <= 0) || zc_temp_is(f[used].name))
            continue;
        if (f[used].hidden || f[used].type == HDFS_OTHER) {
            skipped++;
            continue;
        }
        hdfs_version(&f[used], versions[out]);
        e[out].name = f[used].name;
        hdfs_attr(&f[used], hdfs_owner(&l->op, &f[used]), versions[out], &e[out].attr);
        out++;
    }
    if (r == 0 && (used < n || remaining)) {
        if (asprintf(&token, "%c%s", list_kind(l), f[used - 1].name) < 0) {
            token = NULL;
            r = -ENOMEM;
        }
    }
    list_finish(l, hdfs_op_fail(&l->op, r, NULL), e, r == 0 ? out : 0, r == 0 ? token : NULL,
                skipped);
}

/* On the worker: a page of strangers asks the name services for each. */
static void list_decode(struct zc_job *job, bool ending)
{
    struct hdfs_list *l = zc_container_of(job, struct hdfs_list, job);
    struct hdfs_op *op = &l->op;
    struct hdfs_file *f;
    char *text;
    size_t n;
    uint64_t remaining;
    int r = hdfs_json_list(op->call.body.p, op->call.body.len, &text, &f, &n, &remaining);
    if (r < 0) {
        list_finish(l, hdfs_op_fail(op, r, "a listing that cannot be understood"), NULL, 0, NULL,
                    0);
        return;
    }
    /* A listing of a file is the file, without a name. */
    if (n == 1 && !*f[0].name && f[0].type != HDFS_DIR) {
        r = hdfs_op_fail(op, -ENOTDIR, strerror(ENOTDIR));
    } else if (!l->batch && remaining) {
        r = hdfs_op_fail(op, -EBADMSG, "a whole listing that is none");
    } else if (l->batch && !hdfs_page_is_good(f, n, remaining, l->after)) {
        if (!atomic_exchange(&op->h->no_batch, true))
            zc_info("%s: the server does not page listings as it should; directories come whole",
                    op->h->be.url);
        r = -ENOTSUP;
    }
    if (r == 0)
        list_deliver(l, f, n, remaining);
    free(f);
    free(text);
    if (r == -ENOTSUP)
        list_start(l);
    else if (r < 0)
        list_finish(l, r, NULL, 0, NULL, 0);
}

static void list_done(struct hdfs_op *op, int err)
{
    struct hdfs_list *l = zc_container_of(op, struct hdfs_list, op);
    hdfs_note_refusal(op, err);
    if (err == -ENOTSUP && l->batch) {
        atomic_store(&op->h->no_batch, true);
        list_start(l);
        return;
    }
    if (err == 0) {
        l->job.run = list_decode;
        if (zc_worker_post(&op->h->worker, &l->job, 0))
            return;
        err = hdfs_op_fail(op, -EAGAIN, NULL);
    }
    list_finish(l, err, NULL, 0, NULL, 0);
}

static void list_start(struct hdfs_list *l)
{
    struct hdfs *h = l->op.h;
    char *args = NULL;
    l->batch = !atomic_load(&h->no_batch);
    free(zc_steal_ptr(&l->after));
    if (l->op.req->token && *l->op.req->token == list_kind(l)) {
        l->after = strdup(l->op.req->token + 1);
        if (!l->after) {
            list_finish(l, -ENOMEM, NULL, 0, NULL, 0);
            return;
        }
    }
    if (l->batch && l->after) {
        zc_autobuf struct zc_buf b = {0};
        zc_query_add(&b, "&startafter=", l->after);
        args = zc_buf_steal(&b);
        if (!args) {
            list_finish(l, -ENOMEM, NULL, 0, NULL, 0);
            return;
        }
    }
    hdfs_call_start(&l->op, l->batch ? "LISTSTATUS_BATCH" : "LISTSTATUS",
                    hdfs_path(h, l->op.req->path), args, HDFS_ANSWER_MAX, &h->stats.lists,
                    list_done);
}

static void hdfs_list(struct hdfs *h, struct zc_req *req)
{
    bool text = hdfs_path_is_text(req->path);
    struct hdfs_list *l = text ? calloc(1, sizeof(*l)) : NULL;
    if (!l) {
        int r = text ? -ENOMEM : -ENOENT;
        req->done(req, zc_error_set(&req->err, r, "%s/%s: %s", h->be.url, req->path, strerror(-r)));
        return;
    }
    hdfs_op_init(&l->op, h, req, atomic_fetch_add(&h->turn, 1));
    list_start(l);
}

/* ---- probe ---- */

struct hdfs_probe {
    struct zc_req req;
    enum zc_kind kind;
    bool gateway;
};

static void probe_seen(struct zc_req *req)
{
    struct hdfs_probe *p = req->user;
    const struct zc_result *got = &req->result;
    p->kind = got->attr.kind;
    for (size_t i = 0; i < got->n; i++)
        p->gateway = p->gateway || strncmp(got->entries[i].attr.version, "0:", 2) == 0;
}

/* An answer that drips for ever is asked for a second time: the first has a third of the time. */
static int probe_ask(struct hdfs *h, struct hdfs_probe *p, enum zc_op op, int64_t deadline_ns)
{
    int64_t now = zc_now_ns();
    p->req = (struct zc_req){
        .op = op, .deadline_ns = now + (deadline_ns - now) / 3, .path = "", .user = p};
    int r = zc_backend_wait(&h->be, &p->req, probe_seen);
    p->req.deadline_ns = deadline_ns;
    return r == -ETIMEDOUT ? zc_backend_wait(&h->be, &p->req, probe_seen) : r;
}

/* Nobody is there: most often the name is one of a configuration that was not given, or the port is
 * that of Hadoop's own protocol. */
static void probe_hint(const struct hdfs *h, int r, struct zc_error *err)
{
    struct zc_error was = *err;
    if (r != -EHOSTUNREACH && r != -ECONNREFUSED)
        return;
    if (h->target.guessed)
        zc_error_set(err, r,
                     "%.600s; no Hadoop configuration (--hadoop-conf, HADOOP_CONF_DIR) has a "
                     "nameservice '%.100s', so that it was taken for a host",
                     was.text, h->target.name);
    else
        zc_error_set(err, r, "%.600s; is the NameNode up, and is that its HTTP address?", was.text);
}

/* The NameNodes cannot be reached: tries the proxy. p->req.err keeps the first failure if that does
   not help either. */
static int probe_by_proxy(struct hdfs *h, struct hdfs_probe *p, int err)
{
    struct zc_error direct = p->req.err;
    const char *variable = zc_url_proxy(h->target.nn[0].url);
    if (!variable || (err != -EHOSTUNREACH && err != -ECONNREFUSED && err != -ETIMEDOUT))
        return err;
    atomic_store(&h->by_proxy, true);
    int r = probe_ask(h, p, ZC_OP_STAT, zc_now_ns() + h->probe_ns);
    if (r < 0 && r != -ENOENT) {
        atomic_store(&h->by_proxy, false);
        p->req.err = direct;
        return err;
    }
    zc_warn("%s is reached by the proxy that %s names, since it cannot be reached directly. The "
            "proxy's log can have delegation tokens",
            h->target.name, variable);
    return r;
}

/* What is there, and may it be listed? */
static int hdfs_op_probe(struct zc_backend *be, struct zc_error *err)
{
    struct hdfs *h = zc_container_of(be, struct hdfs, be);
    struct hdfs_probe p = {0};
    hdfs_trust(h);
    int64_t deadline = zc_now_ns() + h->probe_ns;

    int r = probe_ask(h, &p, ZC_OP_STAT, deadline);
    if (r < 0) {
        r = probe_by_proxy(h, &p, r);
        deadline = zc_now_ns() + h->probe_ns;
    }
    if (r == 0 && p.kind != ZC_KIND_DIR)
        r = zc_error_set(&p.req.err, -ENOTDIR, "%s is not a directory", be->url);
    else if (r == 0)
        r = probe_ask(h, &p, ZC_OP_LIST, deadline);
    else if (r == -ENOENT)
        zc_error_set(&p.req.err, r, "%s does not exist", be->url);
    if (r < 0 && err)
        *err = p.req.err;
    if (r < 0 && err)
        probe_hint(h, r, err);
    if (r == 0 && p.gateway) {
        atomic_store(&h->gateway, true);
        be->traits.part_size = HDFS_SMALL_MAX;
    }
    return r;
}

/* ---- writes ---- */

static void hdfs_write(struct hdfs *h, struct zc_req *req)
{
    static hdfs_write_fn *const ops[ZC_OP_N] = {
        [ZC_OP_PUT] = hdfs_put,     [ZC_OP_APPEND] = hdfs_append, [ZC_OP_REMOVE] = hdfs_remove,
        [ZC_OP_BEGIN] = hdfs_begin, [ZC_OP_PART] = hdfs_part,     [ZC_OP_FINISH] = hdfs_finish,
        [ZC_OP_ABORT] = hdfs_abort, [ZC_OP_RENAME] = hdfs_rename, [ZC_OP_MKDIR] = hdfs_mkdir,
        [ZC_OP_SET] = hdfs_set,
    };
    struct hdfs_write *w;
    if (!ops[req->op])
        zc_req_refuse(&h->be, req);
    else if ((w = hdfs_write_new(h, req)) != NULL)
        ops[req->op](w);
}

/* ---- life ---- */

static void hdfs_op_submit(struct zc_backend *be, struct zc_req *req)
{
    struct hdfs *h = zc_container_of(be, struct hdfs, be);
    switch (req->op) {
    case ZC_OP_LIST:
        hdfs_list(h, req);
        break;
    case ZC_OP_STAT:
    case ZC_OP_LOOK:
        hdfs_stat(h, req);
        break;
    case ZC_OP_GET:
        hdfs_get(h, req);
        break;
    default:
        hdfs_write(h, req);
    }
}

static void hdfs_op_cancel_req(struct zc_backend *be, struct zc_req *req)
{
    hdfs_op_cancel(zc_container_of(be, struct hdfs, be), req);
}

static void hdfs_op_free(struct zc_backend *be)
{
    struct hdfs *h = zc_container_of(be, struct hdfs, be);
    hdfs_auth_free(h->auth);
    zc_worker_end(&h->worker);
    zc_worker_free(&h->worker);
    hdfs_ids_free(h->ids);
    hdfs_nodes_free(h->nodes);
    hdfs_target_free(&h->target);
    pthread_mutex_destroy(&h->lock);
    pthread_mutex_destroy(&h->rpc_lock);
    free(h->ca_bundle);
    free(h->root);
    free(h->rpc);
    free(be->url);
    free(h);
}

static const struct zc_backend_ops hdfs_ops = {
    .name = "hdfs",
    .probe = hdfs_op_probe,
    .name_ok = hdfs_name_ok,
    .submit = hdfs_op_submit,
    .cancel = hdfs_op_cancel_req,
    .free = hdfs_op_free,
};

int zc_hdfs_new(struct zc_net *net, const struct zc_hdfs_config *cfg, struct zc_backend **out,
                struct zc_error *err)
{
    static const char *const schemes[] = {"hdfs", "webhdfs", "swebhdfs"};
    struct hdfs *h = calloc(1, sizeof(*h));
    if (!h)
        return zc_error_set(err, -ENOMEM, "out of memory");
    pthread_mutex_init(&h->lock, NULL);
    pthread_mutex_init(&h->rpc_lock, NULL);
    zc_worker_init(&h->worker, "zc-hdfs");
    h->net = net;
    h->probe_ns = cfg->probe_ns ? ZC_MIN(cfg->probe_ns, HDFS_PROBE_NS) : HDFS_PROBE_NS;
    h->be = (struct zc_backend){
        .ops = &hdfs_ops,
        .traits = {.part_size = HDFS_PART, .part_limit = HDFS_PARTS, .wired = true},
        .stats = &h->stats};
    h->be.traits.writes = true;
    h->be.traits.owned = true;
    h->be.traits.put_most = HDFS_WRITE_PART;
    h->be.traits.write_part = HDFS_WRITE_PART;
    h->be.traits.parts_most = HDFS_PARTS_MOST;
    h->be.traits.appends = true;
    int r = hdfs_path_is_text(cfg->path)
                ? hdfs_find(cfg, &h->target, err)
                : zc_error_set(err, -EINVAL,
                               "the path of the source is not UTF-8, which HDFS's names are");
    if (r == 0) {
        if (cfg->ca_bundle)
            h->ca_bundle = strdup(cfg->ca_bundle);
        h->tls_system = (struct zc_net_tls){.ca_bundle = h->ca_bundle,
                                            .no_verify = cfg->no_verify_ssl,
                                            .cert_pem = h->target.client.chain,
                                            .key_pem = h->target.client.key};
        h->tls_store = h->tls_system;
        h->tls_store.ca_pem = h->target.trusted.trusted;
        atomic_store(&h->tls, &h->tls_system);
        const char *path = h->target.path;
        h->root = zc_textf("%s%s", *path ? "/" : "", path);
        if (h->root &&
            asprintf(&h->be.url, "%s://%s%s%s", schemes[h->target.scheme], h->target.name,
                     h->target.gateway ? "/webhdfs/v1" : "", h->root) < 0)
            h->be.url = NULL;
        h->ids = hdfs_ids_new();
        h->nodes = hdfs_nodes_new();
        if (!h->root || !h->be.url || !h->ids || !h->nodes || (cfg->ca_bundle && !h->ca_bundle))
            r = zc_error_set(err, -ENOMEM, "out of memory");
    }
    if (r == 0)
        r = hdfs_auth_new(h, cfg, &h->auth, err);
    if (r < 0) {
        hdfs_op_free(&h->be);
        return r;
    }
    *out = &h->be;
    return 0;
}

/* ---- for who looks for faults ---- */

void zc_hdfs_settle(struct zc_backend *be)
{
    hdfs_trust(zc_container_of(be, struct hdfs, be));
}

void zc_hdfs_look(struct zc_backend *be, struct zc_hdfs_view *out)
{
    const struct hdfs *h = zc_container_of(be, struct hdfs, be);
    struct zc_error why = {0};
    hdfs_auth_why(h->auth, false, &why);
    *out = (struct zc_hdfs_view){.n = h->target.n,
                                 .active = atomic_load(&h->active),
                                 .kerberos = h->target.kerberos,
                                 .guessed = h->target.guessed,
                                 .gateway = atomic_load(&h->gateway),
                                 .login_failed = why.code < 0 || atomic_load(&h->refused),
                                 .tls = atomic_load(&h->tls),
                                 .root = h->root};
}

void zc_hdfs_look_namenode(struct zc_backend *be, size_t i, const char **url, const char **name)
{
    const struct hdfs *h = zc_container_of(be, struct hdfs, be);
    *url = h->target.nn[i].url;
    *name = h->target.nn[i].name;
}

void zc_hdfs_look_datanodes(struct zc_backend *be, zc_hdfs_node_fn *fn, void *arg)
{
    hdfs_nodes_each(zc_container_of(be, struct hdfs, be)->nodes, fn, arg);
}
