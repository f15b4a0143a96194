/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way of a request of the HDFS API. When its headers are there, the gateway finds out whose program sends
 * it. Then the operation is chosen by method and name.
 *
 * Hadoop's clients expect that a NameNode sends them on to a DataNode for the bytes of a file. So each of
 * these requests is redirected once, with a parameter that marks the second one, to the address by which the
 * client has come. Only a reader on another node's machine is sent to that node, since bytes would cross the
 * network twice. A file that is missing ends the first request, since programs open or append to a file to
 * learn whether it is there.
 */
#include "gate/webhdfs.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <strings.h>

/* ------------------------------------------------------------------ the request */

/* HDFS takes the names of parameters in any case. */
static void webhdfs_lower(struct gate_target *t)
{
    for (unsigned i = 0; i < t->n; i++)
        for (char *c = t->params[i].name; *c; c++)
            *c = (char)tolower((unsigned char)*c);
}

static int webhdfs_parse(struct gate_req *r)
{
    int e = gate_target_parse(r->q->target, &r->target);
    if (e < 0)
        return e;
    webhdfs_lower(&r->target);
    char *path = r->target.path;
    size_t n = strlen(HDFS_PREFIX);
    if (strncmp(path, HDFS_PREFIX, n) != 0 || (path[n] && path[n] != '/'))
        return -EINVAL;
    path += n;
    webhdfs_bare(path);
    r->key = path + (*path == '/');
    r->bucket = strdup("data");
    /* As for programs. Each folder that MKDIRS makes costs some stack. */
    return !r->bucket ? -ENOMEM : strlen(r->key) >= PATH_MAX ? -ENAMETOOLONG : 0;
}

/* Pages of the web reach this port by the user's browser, whose rights they do not have. */
static bool webhdfs_is_browser(struct gate_req *r)
{
    const char *agent = zc_server_given(r->q, "User-Agent");
    return zc_server_given(r->q, "Origin") || (agent && strncmp(agent, "Mozilla/", 8) == 0);
}

/* Who cannot read the mount is refused before he sends a body. */
static bool webhdfs_admit(struct gate_req *r)
{
    static const char java_class[] = "org.apache.hadoop.security.AccessControlException";
    r->uid = webhdfs_user_of(zc_server_socket(r->q));
    if (webhdfs_is_browser(r))
        webhdfs_fail_as(r, 403, java_class, "The HDFS gateway does not serve browsers.");
    else if (r->uid != geteuid() && !r->g->cfg.allow_other)
        webhdfs_fail_as(
            r, 403, java_class,
            "Only programs of the mounting user may read this mount. For other users, and "
            "for other machines, mount it with --allow-other.");
    else
        return true;
    return false;
}

/* ------------------------------------------------------------------ which function */

static const struct webhdfs_op {
    const char *method, *name;
    int (*answer)(struct gate_req *r);
    bool redirects;
    int (*open)(struct gate_req *r); /* before the body */
    int how; /* what the user must be allowed to do with the file before he is redirected; 0: it may be missing */
} webhdfs_ops[] = {
    {"GET", "OPEN", webhdfs_read, true, .how = R_OK},
    {"GET", "GETFILESTATUS", webhdfs_status},
    {"GET", "GETFILELINKSTATUS", webhdfs_status},
    {"GET", "LISTSTATUS", webhdfs_list},
    {"GET", "LISTSTATUS_BATCH", webhdfs_list},
    {"GET", "GETCONTENTSUMMARY", webhdfs_summary},
    {"GET", "GETFILEBLOCKLOCATIONS", webhdfs_locations},
    {"GET", "GET_BLOCK_LOCATIONS", webhdfs_locations},
    {"GET", "GETFILECHECKSUM", webhdfs_checksum, true, .how = R_OK},
    {"GET", "CHECKACCESS", webhdfs_access},
    {"GET", "GETHOMEDIRECTORY", webhdfs_home},
    {"GET", "GETTRASHROOT", webhdfs_trash},
    {"GET", "GETSERVERDEFAULTS", webhdfs_defaults},
    {"GET", "GETSTATUS", webhdfs_space},
    {"GET", "GETDELEGATIONTOKEN", webhdfs_token},
    {"PUT", "CREATE", webhdfs_written, true, webhdfs_write_begin},
    {"POST", "APPEND", webhdfs_written, true, webhdfs_write_begin, W_OK},
    {"POST", "TRUNCATE", webhdfs_truncate},
    {"PUT", "MKDIRS", webhdfs_mkdirs},
    {"PUT", "RENAME", webhdfs_rename},
    {"DELETE", "DELETE", webhdfs_delete},
    {"PUT", "SETPERMISSION", webhdfs_set_mode},
    {"PUT", "SETOWNER", webhdfs_set_owner},
    {"PUT", "SETTIMES", webhdfs_set_times},
    {"PUT", "SETREPLICATION", webhdfs_set_copies},
};

static const struct webhdfs_op *webhdfs_op_of(const struct gate_req *r)
{
    const char *method = r->q->method, *name = gate_param(r, "op");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(webhdfs_ops); i++)
        if (strcmp(webhdfs_ops[i].method, method) == 0 &&
            strcasecmp(webhdfs_ops[i].name, name) == 0)
            return &webhdfs_ops[i];
    return NULL;
}

/* The second request goes to the same address, with data=true. Java sends the bytes of a path as they are,
   but reads those of a header in another encoding. */
static void webhdfs_address(struct gate_req *r, const char *host, struct zc_buf *to)
{
    zc_buf_addf(to, "%s://%s", r->g->cert ? "https" : "http", host);
    for (const char *c = r->q->target; *c; c++)
        if ((unsigned char)*c < 0x80)
            zc_buf_addc(to, *c);
        else
            zc_buf_addf(to, "%%%02X", (unsigned char)*c);
    zc_buf_adds(to, "&data=true");
}

static int webhdfs_redirect(struct gate_req *r, const struct webhdfs_op *op)
{
    struct zc_buf b = {0};
    zc_autobuf struct zc_buf to = {0}, host = {0}, params = {0};
    const char *given = zc_server_given(r->q, "Host");
    if (!given || !*given)
        return -EINVAL;
    if (op->answer != webhdfs_read || !webhdfs_near(r, &host, &params))
        zc_buf_adds(&host, given);
    if (host.failed || params.failed)
        return -ENOMEM;
    webhdfs_address(r, host.p, &to);
    zc_buf_adds(&to, params.p ? params.p : "");
    if (to.failed)
        return -ENOMEM;
    if (strcasecmp(gate_param(r, "noredirect"), "true") == 0) {
        zc_buf_adds(&b, "{\"Location\":");
        webhdfs_json_text(&b, to.p);
        zc_buf_addc(&b, '}');
        return webhdfs_answer(r, &b);
    }
    zc_server_text(r->q, 307, "");
    zc_server_header(r->q, "Location", to.p);
    return 0;
}

/* Is it the first request of an operation with two? */
static bool webhdfs_redirects(const struct gate_req *r, const struct webhdfs_op *op)
{
    return op->redirects && !gate_target_get(&r->target, "data");
}

/* Blocks. */
static int webhdfs_redirect_file(struct gate_req *r, const struct webhdfs_op *op)
{
    struct zc_node node;
    int e = op->how ? webhdfs_find(r, op->how, &node) : 0;
    if (e == 0 && op->how && node.kind == ZC_KIND_DIR)
        e = op->open ? -EEXIST : -EISDIR;
    return e < 0 ? e : webhdfs_redirect(r, op);
}

/* ------------------------------------------------------------------ the server's side */

static void webhdfs_begin(void *user, struct zc_server_req *q)
{
    struct zc_gate *g = user;
    struct gate_req *r = gate_req_new(g, q);
    if (!r) {
        zc_server_text(q, 503, "");
        return;
    }
    zc_stat_count(&g->stats.requests, 1);
    int e = webhdfs_parse(r);
    bool admitted = e == 0 && webhdfs_admit(r);
    const struct webhdfs_op *op = admitted ? webhdfs_op_of(r) : NULL;
    /* Without memory for the answer the request goes on. */
    r->refused = admitted ? GATE_OK : GATE_ACCESS_DENIED;
    /* A client that sends the body at once need not send all of it twice. */
    if (op && op->open && !op->how && webhdfs_redirects(r, op))
        e = webhdfs_redirect(r, op);
    else if (op && op->open)
        zc_server_defer(q);
    if (e < 0)
        webhdfs_fail(r, e);
}

/* Calls a function of the operation with the rights of the request's user, or redirects the request. */
static void webhdfs_run(struct gate_req *r, const struct webhdfs_op *op,
                        int (*fn)(struct gate_req *r))
{
    uint32_t uid;
    if (!r->keys && !webhdfs_person(r, &uid))
        return;
    if (!r->keys)
        r->keys = gate_keys_of(uid);
    r->user = r->keys ? r->keys->k : NULL;
    int e = !r->user ? -ENOMEM : webhdfs_redirects(r, op) ? webhdfs_redirect_file(r, op) : fn(r);
    if (e < 0)
        webhdfs_fail(r, e);
}

static void webhdfs_opens(void *user, struct zc_server_req *q)
{
    const struct webhdfs_op *op = webhdfs_op_of(q->own);
    webhdfs_run(q->own, op, op->open);
}

static size_t webhdfs_takes(void *user, struct zc_server_req *q, const void *p, size_t n)
{
    struct gate_req *r = q->own;
    size_t taken = webhdfs_take(r, p, n);
    zc_stat_count(&r->g->stats.received_bytes, taken);
    return taken;
}

static void webhdfs_stores(void *user, struct zc_server_req *q)
{
    webhdfs_store(q->own);
}

static void webhdfs_route(void *user, struct zc_server_req *q)
{
    struct gate_req *r = q->own;
    if (r->refused != GATE_OK) {
        webhdfs_fail(r, -EACCES);
        return;
    }
    const struct webhdfs_op *op = webhdfs_op_of(r);
    if (!op) {
        zc_autobuf struct zc_buf b = {0};
        zc_buf_addf(&b, "The HDFS gateway has no operation '%.100s' for %s.", gate_param(r, "op"),
                    q->method);
        /* Hadoop's clients go on without an operation that ends so. */
        webhdfs_fail_as(r, 400, "java.lang.IllegalArgumentException", b.failed ? "" : b.p);
        return;
    }
    webhdfs_run(r, op, op->answer);
}

#define WEBHDFS_ROUTE                                                                              \
    .answer = webhdfs_route, .begin = webhdfs_begin, .open = webhdfs_opens, .take = webhdfs_takes, \
    .store = webhdfs_stores, .blocks = true
const struct zc_server_route webhdfs_routes[] = {
    {.path = HDFS_PREFIX "/", WEBHDFS_ROUTE},
    {.path = HDFS_PREFIX, WEBHDFS_ROUTE},
    {0},
};

void webhdfs_refuse(void *user, struct zc_server_req *q, unsigned status)
{
    struct gate_req r = {.g = user, .q = q};
    if (status == 503)
        webhdfs_fail_as(&r, status, "org.apache.hadoop.ipc.RetriableException",
                        "Too many requests at once, or the mount is ending.");
    else
        webhdfs_fail_as(&r, status, "java.lang.IllegalArgumentException",
                        "Paths of the HDFS gateway begin with " HDFS_PREFIX "/.");
}
