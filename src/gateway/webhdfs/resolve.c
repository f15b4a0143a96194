/* SPDX-License-Identifier: Apache-2.0 */
/* Resolution of a WebHDFS request's path to a file or directory, and parsing of numeric
 * parameters. */
#include "gateway/webhdfs/webhdfs.h"

#include <errno.h>
#include <string.h>

#define FIND_TRIES 3 /* Attempts, in case the file changes in the store while it is opened. */

void webhdfs_normalize(char *s)
{
    char *to = s;
    for (; *s; s++)
        if (*s != '/' || (s[1] && s[1] != '/'))
            *to++ = *s;
    *to = '\0';
}

void webhdfs_refresh_attrs(struct gateway_req *r, struct zc_node *node)
{
    struct zc_node now;
    if (node->mtime_unknown && gateway_lookup(r, node->id, "", false, &now) == 0)
        *node = now;
}

int webhdfs_find(struct gateway_req *r, int how, struct zc_node *node)
{
    gateway_close(r);
    int e = gateway_resolve(r, r->bucket, r->key, node);
    if (e < 0)
        return e;
    r->node = node->id;
    webhdfs_refresh_attrs(r, node);
    return gateway_key_may(r->user, node, how) ? 0 : -EACCES;
}

static int find_open(struct gateway_req *r, uint64_t off, uint64_t *len, struct zc_stored *of)
{
    struct zc_node node;
    int e = webhdfs_find(r, R_OK, &node);
    if (e == 0)
        e = node.kind == ZC_KIND_DIR ? -EISDIR : gateway_open(r, r->node, of);
    if (e < 0)
        return e;
    bool open_ended = *len == UINT64_MAX;
    off = ZC_MIN(off, of->size);
    *len = ZC_MIN(*len, of->size - off);
    return gateway_range_begin(r, off, *len, open_ended);
}

int webhdfs_open(struct gateway_req *r, uint64_t off, uint64_t *len, struct zc_stored *of)
{
    int e = -ESTALE;
    uint64_t want = *len;
    for (int i = 0; e == -ESTALE && i < FIND_TRIES; i++) {
        *len = want;
        e = find_open(r, off, len, of);
        if (e == -ESTALE && r->node)
            zc_vfs_stale(r->g->cfg.vfs, r->node);
    }
    return e;
}

int webhdfs_number(struct gateway_req *r, const char *name, uint64_t fallback, uint64_t *out)
{
    const char *text = gateway_target_get(&r->target, name);
    char *end;
    *out = fallback;
    if (!text || !*text || strcmp(text, "null") == 0)
        return 0;
    errno = 0;
    *out = strtoull(text, &end, 10);
    return errno || *end || *text < '0' || *text > '9' ? -EINVAL : 0;
}
