/* SPDX-License-Identifier: Apache-2.0 */
/* Questions about the file system, and about what a user may do. */
#include "gate/webhdfs.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

/* A store has no end: as statfs(2) tells it of the mount. */
#define ASKS_SPACE ((uint64_t)1 << 52)

/* fsaction: "r-x" */
int webhdfs_access(struct gate_req *r)
{
    struct zc_node node;
    const char *action = gate_target_get(&r->target, "fsaction");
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

/* Where clients put names that are no paths. They believe to be user.name, or the one in doas. */
static int asks_home(struct gate_req *r, const char *below)
{
    struct zc_buf b = {0};
    zc_autobuf struct zc_buf path = {0};
    const char *person = gate_target_get(&r->target, "doas"),
               *name = person && *person ? person : gate_target_get(&r->target, "user.name");
    zc_buf_addf(&path, "/user/%s%s", name && *name && !strchr(name, '/') ? name : "nobody", below);
    if (path.failed)
        return -ENOMEM;
    zc_buf_adds(&b, "{\"Path\":");
    webhdfs_json_text(&b, path.p);
    zc_buf_addc(&b, '}');
    return webhdfs_answer(r, &b);
}

int webhdfs_home(struct gate_req *r)
{
    return asks_home(r, "");
}

int webhdfs_trash(struct gate_req *r)
{
    return asks_home(r, "/.Trash");
}

int webhdfs_defaults(struct gate_req *r)
{
    struct zc_buf b = {0};
    zc_buf_addf(&b,
                "{\"FsServerDefaults\":{\"blockSize\":%" PRIu64
                ",\"bytesPerChecksum\":512,\"writePacketSize\":65536,\"replication\":1,"
                "\"fileBufferSize\":4096,\"encryptDataTransfer\":false,\"trashInterval\":0,"
                "\"checksumType\":2,\"keyProviderUri\":\"\",\"defaultStoragePolicyId\":0}}",
                HDFS_BLOCK);
    return webhdfs_answer(r, &b);
}

int webhdfs_space(struct gate_req *r)
{
    struct zc_buf b = {0};
    zc_buf_addf(&b,
                "{\"FsStatus\":{\"capacity\":%" PRIu64 ",\"used\":0,\"remaining\":%" PRIu64 "}}",
                ASKS_SPACE, ASKS_SPACE);
    return webhdfs_answer(r, &b);
}

/* There are none, as in an HDFS without Kerberos: the client goes on without. */
int webhdfs_token(struct gate_req *r)
{
    struct zc_buf b = {0};
    zc_buf_adds(&b, "{\"Token\":null}");
    return webhdfs_answer(r, &b);
}
