/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of the control socket, decoded. include/zcache/control.h describes them. */
#ifndef ZC_DAEMON_CTL_BODY_H
#define ZC_DAEMON_CTL_BODY_H

#include "base/error.h"
#include "base/json.h"

enum zc_ctl_op {
    ZC_CTL_STATUS,
    ZC_CTL_FILES, /* how much of some files is cached */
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
    ZC_CTL_UPGRADE,
    ZC_CTL_OPS
};

/* Members that were not given are 0. Paths in the mount are relative, without slashes at the ends, and ""
   for all of it. */
struct zc_ctl_body {
    enum zc_ctl_op op;
    const char **paths;
    size_t n;
    unsigned parallel;
    bool cluster;  /* on all nodes of the cluster */
    unsigned mark; /* of the job before, whose work this one goes on with */
    unsigned job;  /* follow: the one that the paths are for; 0: a new one */
    bool last;     /* follow: no more paths come */
    const char *path, *source;
    json_t *options; /* of the source: each is a string, or true */
    bool force;
    const char *id;      /* of a staged file */
    const char *program; /* absolute */
    unsigned timeout_s;
    json_t *root; /* holds all that the others point to */
};

/* Longest path taken, and the most that may be in flight. */
#define ZC_CTL_PATH_MAX 4096
#define ZC_CTL_PARALLEL_MAX 1024

/* -EINVAL with a message for anything but an object with the members of that operation. The caller frees
   *out in any case. */
int zc_ctl_body_parse(enum zc_ctl_op op, const char *p, size_t n, struct zc_ctl_body *out,
                      struct zc_error *err);
void zc_ctl_body_free(struct zc_ctl_body *b);
#define zc_autobody __attribute__((cleanup(zc_ctl_body_free)))

#endif
