/* SPDX-License-Identifier: Apache-2.0 */
/* Decoding of the request bodies of the control socket. include/zcache/control.h describes the
 * requests. */
#ifndef ZC_DAEMON_CTL_BODY_H
#define ZC_DAEMON_CTL_BODY_H

#include "base/error.h"
#include "base/hangup.h"
#include "base/json.h"

#include <errno.h>

enum zc_ctl_op {
    ZC_CTL_STATUS,
    ZC_CTL_FILES,  /* how much of some files is cached */
    ZC_CTL_CACHED, /* the same for directory trees */
    ZC_CTL_WARM,
    ZC_CTL_FOLLOW,
    ZC_CTL_FREE,
    ZC_CTL_CLUSTER,
    ZC_CTL_CLUSTER_PATHS,
    ZC_CTL_SOURCES,
    ZC_CTL_SOURCE_ADD,
    ZC_CTL_SOURCE_REMOVE,
    ZC_CTL_STAGED,
    ZC_CTL_STAGED_RETRY,
    ZC_CTL_STAGED_DROP,
    ZC_CTL_SNAPSHOT,
    ZC_CTL_SOURCE_SNAPSHOT,
    ZC_CTL_UPGRADE,
    ZC_CTL_PINS,
    ZC_CTL_PIN,
    ZC_CTL_UNPIN,
    ZC_CTL_REFRESH,
    ZC_CTL_LOCATE,
    ZC_CTL_OPS
};

/* A decoded request. Members that the request omits are 0. Paths are relative to the mount and have
 * no leading or trailing slash; "" is the root. */
struct zc_ctl_body {
    enum zc_ctl_op op;
    const char **paths;
    size_t n;
    unsigned parallel;
    bool cluster;  /* run on all nodes of the cluster */
    bool confined; /* paths may have a component ".", which confines links: see vfs_resolve */
    unsigned mark; /* warm: the mark of an earlier job that this job continues */
    /* warm, only between nodes: see control/fleet/warm_share.h */
    json_t *division;
    unsigned job; /* follow: the job to append the paths to; 0 starts a new job */
    bool last;    /* follow: no more paths will be sent */
    const char *path, *source;
    json_t *options; /* the source's options; each value is a string or true */
    bool force;
    const char *id;      /* ID of a staged file */
    const char *program; /* absolute path of the new executable */
    unsigned timeout_s;
    unsigned replicas;
    json_t *root; /* the parsed body, into which the other members point */
    /* Set by the control socket's server, and otherwise NULL. */
    const struct zc_hangup *client;
};

/* Limits on the length of a path and on the value of "parallel". */
#define ZC_CTL_PATH_MAX 4096
#define ZC_CTL_PARALLEL_MAX 1024

/* Decodes a request body. Returns -EINVAL with a message unless it is an object with the members
 * that the operation allows. The caller frees *out even on failure. */
int zc_ctl_body_parse(enum zc_ctl_op op, const char *p, size_t n, struct zc_ctl_body *out,
                      struct zc_error *err);
void zc_ctl_body_free(struct zc_ctl_body *b);
#define zc_autobody __attribute__((cleanup(zc_ctl_body_free)))

/* Returns -ECANCELED with a message if the request's client has hung up, and otherwise 0. */
static inline int zc_ctl_check_client(const struct zc_ctl_body *req, struct zc_error *err)
{
    return zc_has_hung_up(req->client) ? zc_error_set(err, -ECANCELED, "the client has hung up")
                                       : 0;
}

#endif
