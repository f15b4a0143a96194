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
#include "backend/temp_name.h"

#include "base/date.h"
#include "base/log.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define HDFS_PART ((uint64_t)64 << 20) /* every read is a connection of its own: long ones pay */
#define HDFS_PARTS 16
#define HDFS_WRITE_PART ((uint64_t)64 << 20) /* rounded up to whole blocks (multipart.c) */
#define HDFS_PARTS_MOST 10000                /* blocks that a NameNode allows a file */
#define HDFS_PROBE_NS (30 * ZC_NS_PER_S)

/* Whether it is the credentials that a server does not take. */
static void hdfs_note_refusal(struct hdfs_op *op, int err)
{
    atomic_store_explicit(&op->h->refused, err < 0 && op->call.fault.auth, memory_order_relaxed);
}

/* ---- stat ---- */

static void stat_done(struct hdfs_write *w, int err)
{
    int64_t date_ns = 0;
    hdfs_note_refusal(&w->op, err);
    err = hdfs_write_status(w, err);
    if (err == 0 && w->file.type == HDFS_OTHER)
        err = hdfs_op_fail(&w->op, -ENOENT, "a symbolic link, which is not shown");
    zc_date_parse(w->op.call.http.date, strlen(w->op.call.http.date), &date_ns);
    w->op.req->result.clock_lead_ns = zc_clock_lead_ns(w->op.call.asked_ns, date_ns);
    hdfs_write_done(w, err);
}

/* As a write that changes nothing. */
static void hdfs_stat(struct hdfs_write *w)
{
    hdfs_write_stat(w, w->op.req->path, stat_done);
}

/* ---- list ---- */

struct hdfs_list {
    struct hdfs_op op;
    const char
        *after; /* the page before, of the same kind, ended with this name; NULL on the first */
    bool batch;
    struct zc_job job;
};

static void list_start(struct hdfs_list *l);

static void list_finish(struct hdfs_list *l, int err)
{
    hdfs_op_end(&l->op, hdfs_op_fail(&l->op, err, NULL));
    free(l);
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
    zc_autofree char (*versions)[HDFS_VERSION_BYTES] = calloc(n ? n : 1, sizeof(*versions));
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
    if (r == 0 && (used < n || remaining) &&
        !(token = zc_text_format("%c%s", list_kind(l), f[used - 1].name)))
        r = -ENOMEM;
    if (r == 0)
        l->op.req->result =
            (struct zc_result){.entries = e, .n = out, .next_token = token, .skipped = skipped};
    list_finish(l, r);
}

/* On the worker: a page of strangers asks the name services for each. */
static void list_decode(struct zc_job *job, bool ending)
{
    struct hdfs_list *l = zc_container_of(job, struct hdfs_list, job);
    struct hdfs_op *op = &l->op;
    zc_autofree struct hdfs_file *f = NULL;
    zc_autofree char *text = NULL;
    size_t n;
    uint64_t remaining;
    int r = hdfs_json_list(op->call.body.p, op->call.body.len, &text, &f, &n, &remaining);
    if (r < 0) {
        hdfs_op_fail(op, r, "a malformed listing");
    } else if (n == 1 && !*f[0].name && f[0].type != HDFS_DIR) { /* a file lists itself */
        r = hdfs_op_fail(op, -ENOTDIR, strerror(ENOTDIR));
    } else if (!l->batch && remaining) {
        r = hdfs_op_fail(op, -EBADMSG, "a malformed unpaged listing");
    } else if (l->batch && !hdfs_page_is_good(f, n, remaining, l->after)) {
        if (!atomic_exchange(&op->h->no_batch, true))
            zc_info("%s: the server does not paginate listings correctly; each directory is listed "
                    "in one request",
                    op->h->be.url);
        r = -ENOTSUP;
    }
    if (r == 0)
        list_deliver(l, f, n, remaining);
    else if (r == -ENOTSUP)
        list_start(l);
    else
        list_finish(l, r);
}

static void list_done(struct hdfs_op *op, int err)
{
    struct hdfs_list *l = zc_container_of(op, struct hdfs_list, op);
    hdfs_note_refusal(op, err);
    if (l->batch)
        hdfs_inodes_note(op, err);
    l->job.run = list_decode;
    if (err == -ENOTSUP && l->batch) {
        atomic_store(&op->h->no_batch, true);
        list_start(l);
    } else if (err < 0 || !zc_worker_post(&op->h->worker, &l->job, 0)) {
        list_finish(l, err < 0 ? err : -EAGAIN);
    }
}

static void list_start(struct hdfs_list *l)
{
    struct hdfs *h = l->op.h;
    const struct zc_req *req = l->op.req;
    struct zc_buf args = {0};
    l->batch = !atomic_load(&h->no_batch);
    l->after = req->token && *req->token == list_kind(l) ? req->token + 1 : NULL;
    if (l->batch && l->after)
        zc_query_add(&args, "&startafter=", l->after);
    hdfs_call_start(&l->op, l->batch ? "LISTSTATUS_BATCH" : "LISTSTATUS", hdfs_path(h, req->path),
                    zc_buf_steal(&args), HDFS_ANSWER_MAX, &h->stats.lists, list_done);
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
    else if (r == -EREMOTE && atomic_load(&h->refused)) /* waiting would not provide a login */
        r = p.req.err.code = -EACCES;
    if (r < 0 && err)
        *err = p.req.err;
    if (r < 0 && err)
        probe_hint(h, r, err);
    if (r == 0)
        atomic_store(&h->logged_in, hdfs_auth_had_credentials(h->auth));
    if (r == 0 && p.gateway) {
        atomic_store(&h->gateway, true);
        be->traits.part_size = HDFS_SMALL_MAX;
    }
    return r;
}

/* ---- life ---- */

static void hdfs_op_submit(struct zc_backend *be, struct zc_req *req)
{
    static hdfs_write_fn *const ops[ZC_OP_N] = {
        [ZC_OP_STAT] = hdfs_stat,     [ZC_OP_LOOK] = hdfs_stat,     [ZC_OP_PUT] = hdfs_put,
        [ZC_OP_APPEND] = hdfs_append, [ZC_OP_REMOVE] = hdfs_remove, [ZC_OP_BEGIN] = hdfs_begin,
        [ZC_OP_PART] = hdfs_part,     [ZC_OP_FINISH] = hdfs_finish, [ZC_OP_ABORT] = hdfs_abort,
        [ZC_OP_RENAME] = hdfs_rename, [ZC_OP_MKDIR] = hdfs_mkdir,   [ZC_OP_SET] = hdfs_set,
    };
    struct hdfs *h = zc_container_of(be, struct hdfs, be);
    struct hdfs_list *l;
    struct hdfs_write *w;
    if (req->op == ZC_OP_GET) {
        hdfs_get(h, req);
    } else if (req->op == ZC_OP_LIST) {
        if ((l = hdfs_op_new(h, req, sizeof(*l))))
            list_start(l);
    } else if (!ops[req->op]) {
        zc_req_refuse(be, req);
    } else if ((w = hdfs_write_new(h, req))) {
        ops[req->op](w);
    }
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

static uint64_t hdfs_op_local_principal(struct zc_backend *be)
{
    return hdfs_auth_principal(zc_container_of(be, struct hdfs, be)->auth);
}

static const struct zc_backend_ops hdfs_ops = {
    .name = "hdfs",
    .probe = hdfs_op_probe,
    .name_ok = hdfs_name_ok,
    .local_principal = hdfs_op_local_principal,
    .submit = hdfs_op_submit,
    .cancel = hdfs_op_cancel,
    .free = hdfs_op_free,
};

/* Once the NameNodes are known. */
static int hdfs_setup(struct hdfs *h, const struct zc_hdfs_config *cfg, struct zc_error *err)
{
    static const char *const schemes[] = {"hdfs", "webhdfs", "swebhdfs"};
    const struct hdfs_target *t = &h->target;
    h->ca_bundle = cfg->ca_bundle ? strdup(cfg->ca_bundle) : NULL;
    h->tls_system = (struct zc_net_tls){.ca_bundle = h->ca_bundle,
                                        .no_verify = cfg->no_verify_ssl,
                                        .cert_pem = t->client.chain,
                                        .key_pem = t->client.key};
    h->tls_store = h->tls_system;
    h->tls_store.ca_pem = t->trusted.trusted;
    atomic_store(&h->tls, &h->tls_system);
    h->root = zc_text_format("%s%s", *t->path ? "/" : "", t->path);
    if (h->root)
        h->be.url = zc_text_format("%s://%s%s%s", schemes[t->scheme], t->name,
                                   t->gateway ? "/webhdfs/v1" : "", h->root);
    h->ids = hdfs_ids_new();
    h->nodes = hdfs_nodes_new();
    if (!h->be.url || !h->ids || !h->nodes || (cfg->ca_bundle && !h->ca_bundle))
        return zc_error_set(err, -ENOMEM, "out of memory");
    return hdfs_auth_new(h, cfg, &h->auth, err);
}

int zc_hdfs_new(struct zc_net *net, const struct zc_hdfs_config *cfg, struct zc_backend **out,
                struct zc_error *err)
{
    if (!hdfs_name_is_text(cfg->path, strlen(cfg->path)))
        return zc_error_set(err, -EINVAL,
                            "the path of the source is not UTF-8, which HDFS's names are");
    struct hdfs *h = calloc(1, sizeof(*h));
    if (!h)
        return zc_error_set(err, -ENOMEM, "out of memory");
    pthread_mutex_init(&h->lock, NULL);
    pthread_mutex_init(&h->rpc_lock, NULL);
    zc_worker_init(&h->worker, "zc-hdfs");
    h->net = net;
    h->frozen = cfg->frozen;
    h->probe_ns = cfg->probe_ns ? ZC_MIN(cfg->probe_ns, HDFS_PROBE_NS) : HDFS_PROBE_NS;
    h->be.ops = &hdfs_ops;
    h->be.stats = &h->stats;
    h->be.traits = (struct zc_traits){.part_size = HDFS_PART,
                                      .part_limit = HDFS_PARTS,
                                      .networked = true,
                                      .short_stalls = true,
                                      .writes = true,
                                      .owned = true,
                                      .directories = true,
                                      .atomic_renames = true,
                                      .version_proof = zc_inode_version_proof,
                                      .put_size_max = HDFS_WRITE_PART,
                                      .write_part = HDFS_WRITE_PART,
                                      .part_count_max = HDFS_PARTS_MOST,
                                      .appends = true};
    int r = hdfs_find(cfg, &h->target, err);
    if (r < 0 || (r = hdfs_setup(h, cfg, err)) < 0)
        hdfs_op_free(&h->be);
    else
        *out = &h->be;
    return r;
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
