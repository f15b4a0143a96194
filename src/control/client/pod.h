/* SPDX-License-Identifier: Apache-2.0 */
/* The socket through which commands in a Kubernetes pod reach the CSI driver. It serves a part of the
 * control API; include/zcache/control.h describes the differences. */
#ifndef ZC_CLIENT_POD_H
#define ZC_CLIENT_POD_H

#include "base/json.h"
#include "control/client/mntinfo.h"

#define ZC_POD_SOCKET "pod.sock" /* the only file of a control volume */
#define ZC_POD_BODY_MAX (512 * ZC_KIB)
/* A follow job accepts no further paths while this many are waiting. */
#define ZC_POD_FOLLOW_WAITING 65536

/* Returns true if `m` shows a source of the CSI driver, or a part of one. */
bool zc_pod_is_volume(const struct zc_mnt *m);
/* Returns the socket of the control volume, or NULL if there is none. The caller frees the path. */
char *zc_pod_socket(void);
bool zc_pod_is_socket(const char *path);
/* Sets the message for a volume in a container that has no control volume, and returns -ENOTCONN. */
int zc_pod_lacks_socket(const struct zc_mnt *m, struct zc_error *err);

/* The driver keeps the Kubernetes names of a daemon's sources in a file beside the daemon's socket:
 * {PATH: {"name", "namespace", "volume", "claim", "pod_count", "pods": [...]}}. "claim" is optional,
 * and "pods" has at most ZC_POD_NAMES_MAX names. */
#define ZC_POD_NAMES_SUFFIX ".volumes"
#define ZC_POD_NAMES_MAX 8
/* Gives each source in a daemon's status its entry of that file as the member "kubernetes". */
void zc_pod_name_sources(const char *socket, json_t *status);

#endif
