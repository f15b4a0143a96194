/* SPDX-License-Identifier: Apache-2.0 */
/* WebHDFS queries about the file system (defaults, capacity, home directory) and about access
 * permissions. */
#include "gateway/webhdfs/webhdfs.h"

#include <errno.h>
#include <string.h>

/* A store has no fixed capacity. This is the value that statfs(2) reports for the mount. */
#define INFO_CAPACITY ((json_int_t)1 << 52)

/* CHECKACCESS. The parameter fsaction has the form "r-x". */
int webhdfs_access(struct gateway_req *r)
{
    struct zc_node node;
    const char *action = gateway_target_get(&r->target, "fsaction");
    if (!action || !*action || action[strspn(action, "rwx-")])
        return -EINVAL;
    int how = (strchr(action, 'r') ? R_OK : 0) | (strchr(action, 'w') ? W_OK : 0) |
              (strchr(action, 'x') ? X_OK : 0);
    int e = webhdfs_find(r, how, &node);
    if (e == 0 && how & W_OK && !zc_vfs_is_writable(r->g->cfg.vfs, node.id))
        e = -EROFS;
    if (e == 0)
        zc_server_text(r->q, 200, "");
    return e;
}

/* Responds with the client's home directory, followed by `below`. Clients resolve relative paths
 * against it. It is named after the user that the client claims to be: `doas`, else `user.name`. */
static int respond_home(struct gateway_req *r, const char *below)
{
    zc_autobuf struct zc_buf path = {0};
    const char *doas = gateway_target_get(&r->target, "doas"),
               *name = doas && *doas ? doas : gateway_target_get(&r->target, "user.name");
    zc_buf_addf(&path, "/user/%s%s", name && *name && !strchr(name, '/') ? name : "nobody", below);
    if (path.failed)
        return -ENOMEM;
    return webhdfs_respond(r, json_pack("{s:o}", "Path", zc_json_string(path.p)));
}

int webhdfs_home(struct gateway_req *r)
{
    return respond_home(r, "");
}

int webhdfs_trash(struct gateway_req *r)
{
    return respond_home(r, "/.Trash");
}

int webhdfs_defaults(struct gateway_req *r)
{
    return webhdfs_respond(
        r, json_pack("{s:{s:I s:i s:i s:i s:i s:b s:i s:i s:s s:i}}", "FsServerDefaults",
                     "blockSize", (json_int_t)HDFS_BLOCK, "bytesPerChecksum", 512,
                     "writePacketSize", 65536, "replication", 1, "fileBufferSize", 4096,
                     "encryptDataTransfer", false, "trashInterval", 0, "checksumType", 2,
                     "keyProviderUri", "", "defaultStoragePolicyId", 0));
}

int webhdfs_fs_status(struct gateway_req *r)
{
    return webhdfs_respond(r, json_pack("{s:{s:I s:i s:I}}", "FsStatus", "capacity", INFO_CAPACITY,
                                        "used", 0, "remaining", INFO_CAPACITY));
}

/* The gateway issues no delegation tokens, like HDFS without Kerberos. The client continues without
 * one. */
int webhdfs_token(struct gateway_req *r)
{
    return webhdfs_respond(r, json_pack("{s:n}", "Token"));
}
