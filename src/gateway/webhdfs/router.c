/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Request routing for the WebHDFS gateway.
 *
 * When the headers have arrived, the gateway identifies the client's user. It then selects the
 * operation by method and name.
 *
 * Hadoop's clients expect the NameNode to redirect them to a DataNode for file data. So each data
 * request is redirected once, to the address that the client already uses, with a parameter that
 * marks the second request. Only a reader that runs on another cluster node is redirected to that
 * node, so that the data does not cross the network twice. A missing file already fails the first
 * request, because applications open or append to a file to test whether it exists.
 */
#include "gateway/webhdfs/webhdfs.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <strings.h>

/* ---- the request ---- */

/* Converts parameter names to lower case, because HDFS treats them as case-insensitive. */
static void webhdfs_lower(struct gateway_target *t)
{
    for (unsigned i = 0; i < t->n; i++)
        for (char *c = t->params[i].name; *c; c++)
            *c = (char)tolower((unsigned char)*c);
}

static int webhdfs_parse(struct gateway_req *r)
{
    int e = gateway_target_parse(r->q->target, &r->target);
    if (e < 0)
        return e;
    webhdfs_lower(&r->target);
    char *path = r->target.path;
    size_t n = strlen(HDFS_PREFIX);
    if (strncmp(path, HDFS_PREFIX, n) != 0 || (path[n] && path[n] != '/'))
        return -EINVAL;
    path += n;
    webhdfs_normalize(path);
    r->key = path + (*path == '/');
    r->bucket = strdup("data");
    if (!r->bucket)
        return -ENOMEM;
    /* The same limit as for applications. It also bounds the recursion of MKDIRS. */
    return strlen(r->key) >= PATH_MAX ? -ENAMETOOLONG : 0;
}

/* Detects requests from web browsers. A web page could otherwise use the browser to access this
 * port with the user's permissions. */
static bool webhdfs_is_browser(struct gateway_req *r)
{
    const char *agent = zc_server_request_header(r->q, "User-Agent");
    return zc_server_request_header(r->q, "Origin") ||
           (agent && strncmp(agent, "Mozilla/", 8) == 0);
}

/* Refuses a client that may not access the mount, before it sends a body. */
static bool webhdfs_admit(struct gateway_req *r)
{
    static const char java_class[] = "org.apache.hadoop.security.AccessControlException";
    r->uid = webhdfs_user_of(zc_server_socket(r->q));
    if (webhdfs_is_browser(r))
        webhdfs_fail_as(r, 403, java_class, "The HDFS gateway does not serve browsers.");
    else if (r->uid != geteuid() && !r->g->cfg.allow_other)
        webhdfs_fail_as(
            r, 403, java_class,
            "Only processes of the mounting user may read this mount. For other users, and "
            "for other machines, mount it with --allow-other.");
    else
        return true;
    return false;
}

/* ---- dispatch ---- */

static const struct webhdfs_op {
    const char *method, *name;
    int (*answer)(struct gateway_req *r);
    bool redirects;
    int (*open)(struct gateway_req *r); /* Runs before the body is read. */
    /* The access (R_OK, W_OK) that is checked before the redirect. 0: the file need not exist. */
    int how;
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
    {"GET", "GETSTATUS", webhdfs_fs_status},
    {"GET", "GETDELEGATIONTOKEN", webhdfs_token},
    {"PUT", "CREATE", webhdfs_write_finish, true, webhdfs_write_begin},
    {"POST", "APPEND", webhdfs_write_finish, true, webhdfs_write_begin, W_OK},
    {"POST", "TRUNCATE", webhdfs_truncate},
    {"PUT", "MKDIRS", webhdfs_mkdirs},
    {"PUT", "RENAME", webhdfs_rename},
    {"DELETE", "DELETE", webhdfs_delete},
    {"PUT", "SETPERMISSION", webhdfs_set_mode},
    {"PUT", "SETOWNER", webhdfs_set_owner},
    {"PUT", "SETTIMES", webhdfs_set_times},
    {"PUT", "SETREPLICATION", webhdfs_set_replication},
};

static const struct webhdfs_op *webhdfs_op_of(const struct gateway_req *r)
{
    const char *method = r->q->method, *name = gateway_param(r, "op");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(webhdfs_ops); i++)
        if (strcmp(webhdfs_ops[i].method, method) == 0 &&
            strcasecmp(webhdfs_ops[i].name, name) == 0)
            return &webhdfs_ops[i];
    return NULL;
}

/* Builds the redirect URL: the same target with data=true. Non-ASCII bytes are percent-encoded,
 * because Java sends them raw in a path but decodes response headers with a different charset. */
static void webhdfs_address(struct gateway_req *r, const char *host, struct zc_buf *to)
{
    zc_buf_addf(to, "%s://%s", r->g->cert ? "https" : "http", host);
    for (const char *c = r->q->target; *c; c++)
        if ((unsigned char)*c < 0x80)
            zc_buf_addc(to, *c);
        else
            zc_buf_addf(to, "%%%02X", (unsigned char)*c);
    zc_buf_adds(to, "&data=true");
}

static int webhdfs_redirect(struct gateway_req *r, const struct webhdfs_op *op)
{
    zc_autobuf struct zc_buf to = {0}, host = {0}, params = {0};
    const char *given = zc_server_request_header(r->q, "Host");
    if (!given || !*given)
        return -EINVAL;
    if (op->answer != webhdfs_read || !webhdfs_client_node(r, &host, &params))
        zc_buf_adds(&host, given);
    if (host.failed || params.failed)
        return -ENOMEM;
    webhdfs_address(r, host.p, &to);
    zc_buf_adds(&to, params.p ? params.p : "");
    if (to.failed)
        return -ENOMEM;
    if (strcasecmp(gateway_param(r, "noredirect"), "true") == 0)
        return webhdfs_respond(r, json_pack("{s:o}", "Location", zc_json_string(to.p)));
    zc_server_text(r->q, 307, "");
    zc_server_header(r->q, "Location", to.p);
    return 0;
}

/* Is this the first request of a two-step operation, which must be redirected? */
static bool webhdfs_redirects(const struct gateway_req *r, const struct webhdfs_op *op)
{
    return op->redirects && !gateway_target_get(&r->target, "data");
}

/* Checks access to the file, and then redirects. Blocks. */
static int webhdfs_redirect_file(struct gateway_req *r, const struct webhdfs_op *op)
{
    struct zc_node node;
    int e = op->how ? webhdfs_find(r, op->how, &node) : 0;
    if (e == 0 && op->how && node.kind == ZC_KIND_DIR)
        e = op->open ? -EEXIST : -EISDIR;
    return e < 0 ? e : webhdfs_redirect(r, op);
}

/* ---- HTTP server callbacks ---- */

static void webhdfs_begin(void *user, struct zc_server_req *q)
{
    struct zc_gateway *g = user;
    struct gateway_req *r = gateway_req_new(g, q);
    if (!r) {
        zc_server_text(q, 503, "");
        return;
    }
    zc_stat_count(&g->stats.requests, 1);
    int e = webhdfs_parse(r);
    bool admitted = e == 0 && webhdfs_admit(r);
    const struct webhdfs_op *op = admitted ? webhdfs_op_of(r) : NULL;
    /* Record a refusal: the server continues with the request if the error response could not be
     * allocated. */
    r->refused = admitted ? GATEWAY_OK : GATEWAY_ACCESS_DENIED;
    /* Redirect before reading the body, so that a client that sends it immediately need not send
     * all of it twice. */
    if (op && op->open && !op->how && webhdfs_redirects(r, op))
        e = webhdfs_redirect(r, op);
    else if (op && op->open)
        zc_server_defer(q);
    if (e < 0)
        webhdfs_fail(r, e);
}

/* Determines the request's user, and then either calls the handler `fn` or redirects the
 * request. */
static void webhdfs_run(struct gateway_req *r, const struct webhdfs_op *op,
                        int (*fn)(struct gateway_req *r))
{
    uint32_t uid;
    if (!r->keys && !webhdfs_effective_user(r, &uid))
        return;
    if (!r->keys)
        r->keys = gateway_keys_for_uid(uid);
    r->user = r->keys ? r->keys->k : NULL;
    int e = -ENOMEM;
    if (r->user)
        e = webhdfs_redirects(r, op) ? webhdfs_redirect_file(r, op) : fn(r);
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
    struct gateway_req *r = q->own;
    size_t taken = webhdfs_write_buffer(r, p, n);
    zc_stat_count(&r->g->stats.received_bytes, taken);
    return taken;
}

static void webhdfs_stores(void *user, struct zc_server_req *q)
{
    webhdfs_write_flush(q->own);
}

static void webhdfs_route(void *user, struct zc_server_req *q)
{
    struct gateway_req *r = q->own;
    if (r->refused != GATEWAY_OK) {
        webhdfs_fail(r, -EACCES);
        return;
    }
    const struct webhdfs_op *op = webhdfs_op_of(r);
    if (!op) {
        zc_autobuf struct zc_buf b = {0};
        zc_buf_addf(&b, "The HDFS gateway has no operation '%.100s' for %s.",
                    gateway_param(r, "op"), q->method);
        /* With this exception, Hadoop's clients continue without the operation. */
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
    struct gateway_req r = {.g = user, .q = q};
    if (status == 503)
        webhdfs_fail_as(&r, status, "org.apache.hadoop.ipc.RetriableException",
                        "Too many requests at once, or the mount is shutting down.");
    else
        webhdfs_fail_as(&r, status, "java.lang.IllegalArgumentException",
                        "Paths of the HDFS gateway begin with " HDFS_PREFIX "/.");
}
