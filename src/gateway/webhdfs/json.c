/* SPDX-License-Identifier: Apache-2.0 */
/* JSON responses in the format that Hadoop's client expects. The client turns each error response
 * into a Java exception. */
#include "gateway/webhdfs/webhdfs.h"

#include <errno.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

/* ---- strings and documents ---- */

static int json_append(const char *p, size_t n, void *b)
{
    return zc_buf_add(b, p, n) < 0 ? -1 : 0;
}

static void json_add(struct zc_buf *b, json_t *take)
{
    json_auto_t *v = take;
    if (json_dump_callback(v, json_append, b, JSON_COMPACT | JSON_ENCODE_ANY) < 0)
        b->failed = true;
}

void webhdfs_json_text(struct zc_buf *b, const char *s)
{
    json_add(b, zc_json_string(s));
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

int webhdfs_respond_text(struct gateway_req *r, struct zc_buf *json)
{
    json_send(r, 200, json);
    return 0;
}

int webhdfs_respond(struct gateway_req *r, json_t *take)
{
    struct zc_buf b = {0};
    json_add(&b, take);
    return webhdfs_respond_text(r, &b);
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
    json_add(&b, json_pack("{s:{s:s s:s s:o}}", "RemoteException", "exception",
                           dot ? dot + 1 : java_class, "javaClassName", java_class, "message",
                           zc_json_string(message)));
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

/* Leaves the cache empty, and returns false, if memory is exhausted. */
static bool json_names(struct webhdfs_names *n, const struct zc_node *node)
{
    char text[4096], name[64];
    struct passwd p, *user = NULL;
    struct group g, *group = NULL;
    zc_autobuf struct zc_buf b = {0};
    if (n->json[0] && n->uid == node->uid && n->gid == node->gid)
        return true;
    n->uid = node->uid;
    n->gid = node->gid;
    snprintf(name, sizeof(name), "%u", node->uid);
    if (getpwuid_r(node->uid, &p, text, sizeof(text), &user) == 0 && user)
        snprintf(name, sizeof(name), "%s", p.pw_name);
    zc_buf_adds(&b, "\"owner\":");
    webhdfs_json_text(&b, name);
    snprintf(name, sizeof(name), "%u", node->gid);
    if (getgrgid_r(node->gid, &g, text, sizeof(text), &group) == 0 && group)
        snprintf(name, sizeof(name), "%s", g.gr_name);
    zc_buf_adds(&b, ",\"group\":");
    webhdfs_json_text(&b, name);
    snprintf(n->json, sizeof(n->json), "%s", b.failed ? "" : b.p);
    return !b.failed;
}

void webhdfs_json_status(struct gateway_req *r, struct zc_buf *b, struct webhdfs_names *names,
                         const char *name, const struct zc_node *node)
{
    bool dir = node->kind == ZC_KIND_DIR;
    int64_t ms = node->mtime_ns / ZC_NS_PER_MS;
    b->failed |= !json_names(names, node);
    zc_buf_adds(b, "{\"pathSuffix\":");
    webhdfs_json_text(b, name);
    zc_buf_addf(b, ",\"type\":\"%s\",\"length\":%" PRIu64 ",%s", dir ? "DIRECTORY" : "FILE",
                dir ? 0 : node->size, names->json);
    zc_buf_addf(b,
                ",\"permission\":\"%o\",\"accessTime\":%" PRId64 ",\"modificationTime\":%" PRId64
                ",\"blockSize\":%" PRIu64
                ",\"replication\":%d,\"childrenNum\":0,\"fileId\":%" PRIu64 ",\"storagePolicy\":0}",
                node->mode & 01777, dir ? 0 : ms, ms, dir ? 0 : HDFS_BLOCK, !dir,
                node->ino & INT64_MAX);
}
