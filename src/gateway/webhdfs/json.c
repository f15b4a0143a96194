/* SPDX-License-Identifier: Apache-2.0 */
/* JSON responses in the format that Hadoop's client expects. The client turns each error response
 * into a Java exception. */
#include "gateway/webhdfs/webhdfs.h"

#include "base/utf8.h"

#include <errno.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

/* ---- strings and documents ---- */

void webhdfs_json_text(struct zc_buf *b, const char *s)
{
    zc_buf_addc(b, '"');
    for (size_t n; *s; s += n ? n : 1) {
        n = zc_utf8_length(s);
        if (n == 0)
            zc_buf_adds(b, "\\ufffd");
        else if ((unsigned char)*s < 0x20 || *s == 0x7f)
            zc_buf_addf(b, "\\u%04x", (unsigned char)*s);
        else if (*s == '"' || *s == '\\')
            zc_buf_addf(b, "\\%c", *s);
        else
            zc_buf_add(b, s, n);
    }
    zc_buf_addc(b, '"');
}

const char *webhdfs_type(struct gateway_req *r)
{
    const char *agent = zc_server_request_header(r->q, "User-Agent");
    return agent && strstr(agent, "Java/") ? NULL : "application/json";
}

static void json_send(struct gateway_req *r, unsigned status, struct zc_buf *json)
{
    size_t n = json->len;
    char *text = zc_buf_steal(json);
    if (text)
        zc_server_bytes(r->q, status, webhdfs_type(r), text, n);
}

int webhdfs_respond(struct gateway_req *r, struct zc_buf *json)
{
    json_send(r, 200, json);
    return 0;
}

/* ---- errors ---- */

static const struct {
    int err;
    unsigned status;
    const char *java_class, *message;
} json_errors[] = {
    {ENOENT, 404, "java.io.FileNotFoundException", "File does not exist: "},
    {ENAMETOOLONG, 404, "java.io.FileNotFoundException", "The name is too long: "},
    {EISDIR, 404, "java.io.FileNotFoundException", "Path is not a file: "},
    {ENOTDIR, 403, "org.apache.hadoop.fs.ParentNotDirectoryException",
     "A parent of the path is not a directory: "},
    {EACCES, 403, "org.apache.hadoop.security.AccessControlException", "Permission denied: "},
    {EPERM, 403, "org.apache.hadoop.security.AccessControlException", "Permission denied: "},
    {EROFS, 403, "org.apache.hadoop.security.AccessControlException",
     "The mount is read-only (zcache mount --writable): "},
    {EEXIST, 403, "org.apache.hadoop.fs.FileAlreadyExistsException", "The path already exists: "},
    {ENOTEMPTY, 403, "org.apache.hadoop.fs.PathIsNotEmptyDirectoryException",
     "The directory is not empty: "},
    {EXDEV, 403, "java.io.IOException", "Cannot rename to a different source of the mount: "},
    {EINVAL, 400, "java.lang.IllegalArgumentException",
     "A parameter is missing or invalid, or the path cannot be used: "},
    {EILSEQ, 400, "java.lang.IllegalArgumentException", "The source does not allow this name: "},
    {ENOTSUP, 400, "java.lang.UnsupportedOperationException",
     "The source does not support this operation: "},
    {ENOSPC, 403, "java.io.IOException", "No space left on the cache disk: "},
    {EAGAIN, 503, "org.apache.hadoop.ipc.RetriableException", "Try again: "},
    {EBUSY, 503, "org.apache.hadoop.ipc.RetriableException", "The file is in use, try again: "},
    {ESTALE, 503, "org.apache.hadoop.ipc.RetriableException", "The file has changed, try again: "},
    {ESHUTDOWN, 503, "org.apache.hadoop.ipc.RetriableException", "The mount is shutting down: "},
};

void webhdfs_fail_as(struct gateway_req *r, unsigned status, const char *java_class,
                     const char *message)
{
    struct zc_buf b = {0};
    const char *dot = strrchr(java_class, '.');
    gateway_count_error(&r->g->stats, status);
    zc_buf_adds(&b, "{\"RemoteException\":{\"exception\":");
    webhdfs_json_text(&b, dot ? dot + 1 : java_class);
    zc_buf_adds(&b, ",\"javaClassName\":");
    webhdfs_json_text(&b, java_class);
    zc_buf_adds(&b, ",\"message\":");
    webhdfs_json_text(&b, message);
    zc_buf_adds(&b, "}}");
    json_send(r, status, &b);
}

void webhdfs_fail(struct gateway_req *r, int err)
{
    zc_autobuf struct zc_buf message = {0};
    const char *path = r->key ? r->key : "";
    for (size_t i = 0; i < ZC_ARRAY_SIZE(json_errors); i++)
        if (json_errors[i].err == -err) {
            zc_buf_addf(&message, "%s/%s", json_errors[i].message, path);
            webhdfs_fail_as(r, json_errors[i].status, json_errors[i].java_class,
                            message.failed ? "" : message.p);
            return;
        }
    zc_buf_addf(&message, "%s: /%s", strerror(-err), path);
    webhdfs_fail_as(r, 500, "java.io.IOException", message.failed ? "" : message.p);
}

/* ---- FileStatus ---- */

static void json_names(struct webhdfs_names *n, const struct zc_node *node)
{
    char text[4096];
    struct passwd p, *user = NULL;
    struct group g, *group = NULL;
    if (n->known && n->uid == node->uid && n->gid == node->gid)
        return;
    n->known = true;
    n->uid = node->uid;
    n->gid = node->gid;
    snprintf(n->user, sizeof(n->user), "%u", node->uid);
    snprintf(n->group, sizeof(n->group), "%u", node->gid);
    if (getpwuid_r(node->uid, &p, text, sizeof(text), &user) == 0 && user)
        snprintf(n->user, sizeof(n->user), "%s", p.pw_name);
    if (getgrgid_r(node->gid, &g, text, sizeof(text), &group) == 0 && group)
        snprintf(n->group, sizeof(n->group), "%s", g.gr_name);
}

void webhdfs_json_status(struct gateway_req *r, struct zc_buf *b, struct webhdfs_names *names,
                         const char *name, const struct zc_node *node)
{
    bool dir = node->kind == ZC_KIND_DIR;
    int64_t ms = node->mtime_ns / ZC_NS_PER_MS;
    json_names(names, node);
    zc_buf_adds(b, "{\"pathSuffix\":");
    webhdfs_json_text(b, name);
    zc_buf_addf(b, ",\"type\":\"%s\",\"length\":%" PRIu64 ",\"owner\":", dir ? "DIRECTORY" : "FILE",
                dir ? 0 : node->size);
    webhdfs_json_text(b, names->user);
    zc_buf_adds(b, ",\"group\":");
    webhdfs_json_text(b, names->group);
    zc_buf_addf(b,
                ",\"permission\":\"%o\",\"accessTime\":%" PRId64 ",\"modificationTime\":%" PRId64
                ",\"blockSize\":%" PRIu64
                ",\"replication\":%d,\"childrenNum\":0,\"fileId\":%" PRIu64 ",\"storagePolicy\":0}",
                node->mode & 01777, dir ? 0 : ms, ms, dir ? 0 : HDFS_BLOCK, !dir,
                node->ino & INT64_MAX);
}
