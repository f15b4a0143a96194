/* SPDX-License-Identifier: Apache-2.0 */
/* The filter between a pod and the daemon, in both directions. It is a trust boundary: any process in
 * a pod chooses the requests. These functions do no I/O.
 *
 * A *scope* is a JSON object. Its keys are the paths in the daemon's mount that the caller's container
 * has mounted, and its values the paths of their sources: {"/ml/KEY/part": "/ml/KEY"}. */
#ifndef ZC_CSI_POD_REQUEST_H
#define ZC_CSI_POD_REQUEST_H

#include "base/error.h"
#include "base/json.h"

enum pod_op { POD_STATUS, POD_CACHED, POD_WARM, POD_FOLLOW, POD_LOCATE, POD_REFRESH, POD_OPS };

#define POD_CLUSTER_REFUSAL                                                                        \
    "--cluster is not available in a pod, because only the nodes that mount a volume have its "    \
    "credentials; run the command in one pod on each node"

/* Builds the daemon's request from the body of a pod's POST. "job" and "mark" keep the pod's values,
 * which the caller must translate. Returns 0 and a new reference, or with a message -EINVAL for a
 * malformed request and -EACCES for a forbidden one. */
int pod_request_decode(enum pod_op op, const char *body, size_t n, json_t *scope, json_t **out,
                       struct zc_error *err);
/* Returns the part of the daemon's response that a pod may see, or NULL if memory is exhausted. For
 * POD_STATUS, `response` is the list of sources. */
json_t *pod_response_filter(enum pod_op op, const json_t *response, json_t *scope);
/* Returns a JSON string with the text, in which paths are relative to their volumes. */
json_t *pod_response_text(const char *text, json_t *scope);

#endif
