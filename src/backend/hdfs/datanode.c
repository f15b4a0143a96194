/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to DataNodes, as shared by reads and writes. Only the host, port and namenoderpcaddress
 * of a redirect's Location are used, because the NameNode normalizes the path in it, which could
 * then name another file. A gateway such as Knox rewrites the Location to point to itself, with the
 * DataNode in an encrypted query; such a Location is used unchanged.
 */
#include "backend/hdfs/internal.h"

#include <errno.h>
#include <string.h>

#define NODE_AUTH_TRIES 3
#define NODE_SAID_MAX ((size_t)16 << 10)

int hdfs_node_redirected(struct hdfs_op *op)
{
    struct hdfs_node_call *node = &op->node;
    const char *authority, *rpc;
    size_t len, rpc_len;
    if (!op->call.location ||
        hdfs_location(op->call.location, op->h->target.tls, &authority, &len, &rpc, &rpc_len) < 0)
        return hdfs_op_fail(op, -EBADMSG, "the redirect has no valid DataNode address");
    free(node->rpc);
    node->rpc = rpc ? strndup(rpc, rpc_len) : NULL;
    node->dn = hdfs_node(op->h->nodes, authority, len);
    free(node->location);
    node->location = rpc ? NULL : zc_steal_ptr(&op->call.location);
    return node->dn && (node->rpc || !rpc) ? 0 : -ENOMEM;
}

int hdfs_node_url(struct hdfs_op *op, const char *name, const char *path, const char *args)
{
    struct hdfs *h = op->h;
    struct hdfs_node_call *node = &op->node;
    zc_buf_reset(&node->url);
    zc_buf_reset(&node->said);
    if (node->location) {
        /* Discards the query credentials, since the Location already identifies the user. */
        zc_autosecret struct zc_buf unused = {0};
        return zc_buf_adds(&node->url, node->location) < 0 ? -ENOMEM
                                                           : hdfs_op_auth(op, &unused, &node->gen);
    }
    if (!path || !args || !node->rpc)
        return -ENOMEM;
    zc_buf_addf(&node->url, "http%s://%s/webhdfs/v1%s?op=%s", h->target.tls ? "s" : "",
                node->dn->authority, path, name);
    int r = hdfs_op_auth(op, &node->url, &node->gen);
    return r > 0 && zc_buf_addf(&node->url, "&namenoderpcaddress=%s%s", node->rpc, args) < 0
               ? -ENOMEM
               : r;
}

void hdfs_node_header(struct zc_http *http, const char *line, size_t n)
{
    hdfs_headers_add(&zc_container_of(http, struct hdfs_node_call, http)->headers, line, n);
}

int hdfs_node_judge(struct hdfs_op *op, const char *name, struct hdfs_fault *fault)
{
    const struct hdfs_response response = {.op = name,
                                           .redirected = true,
                                           .http = &op->node.http,
                                           .headers = &op->node.headers,
                                           .body = &op->node.said};
    if (hdfs_judge(&response, fault) != HDFS_FAILED)
        return 0;
    if (fault->auth && op->node.gen)
        fault->err = hdfs_login_error(op->h, fault->err);
    return fault->err;
}

void hdfs_node_said(struct hdfs_op *op, const void *p, size_t n)
{
    zc_buf_add(&op->node.said, p, ZC_MIN(n, NODE_SAID_MAX - op->node.said.len));
}

bool hdfs_node_tries_again(struct hdfs_op *op, const struct hdfs_fault *f)
{
    return f->auth && op->node.auth_tries++ < NODE_AUTH_TRIES &&
           hdfs_auth_refused(op->h->auth, op->node.gen, false);
}
