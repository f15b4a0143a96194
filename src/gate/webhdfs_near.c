/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Readers that run on the machine of another node are sent to the gateway there, since the bytes would cross the
 * network twice. That node may still remember a version of the file that others have replaced, while the client
 * knows the length of the new one. So the version goes with the address, and a node that has another asks the
 * store.
 */
#include "gate/webhdfs.h"

#include "base/digest.h"

#include <string.h>

static bool near_version(struct gate_req *r, char out[ZC_DIGEST_HEX + 1])
{
    struct zc_stored of;
    if (zc_vfs_stored(r->g->cfg.vfs, r->node, &of) < 0)
        return false;
    zc_digest_hex(out, zc_digest_of(of.size, of.version, strlen(of.version)));
    return true;
}

bool webhdfs_near(struct gate_req *r, struct zc_buf *host, struct zc_buf *params)
{
    const struct zc_gate_config *cfg = &r->g->cfg;
    const char *failed = gate_target_get(&r->target, "excludedatanodes");
    char at[ZC_GATE_HOST_BYTES], version[ZC_DIGEST_HEX + 1];
    struct sockaddr_storage client;
    socklen_t n = sizeof(client);
    if (!cfg->near || r->uid != ZC_ID_UNSET || zc_vfs_is_written(cfg->vfs, r->node) ||
        getpeername(zc_server_socket(r->q), (struct sockaddr *)&client, &n) < 0 ||
        !cfg->near(cfg->user, (struct sockaddr *)&client, at) || (failed && strstr(failed, at)) ||
        !near_version(r, version))
        return false;
    zc_buf_adds(host, at);
    zc_buf_addf(params, "&version=%s", version);
    return true;
}

int webhdfs_arrived(struct gate_req *r)
{
    const char *version = gate_target_get(&r->target, "version");
    char own[ZC_DIGEST_HEX + 1];
    struct zc_node now;
    if (!version || (near_version(r, own) && strcmp(own, version) == 0))
        return 0;
    int e = gate_walk_anew(r, r->bucket, r->key, &now);
    return e < 0 ? e : 1;
}
