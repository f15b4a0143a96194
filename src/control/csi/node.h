/* SPDX-License-Identifier: Apache-2.0 */
/* Publishing and unpublishing of volumes on this node. The functions are thread-safe and may block
 * on the daemon. They return the error codes of struct grpc_method, with a message. */
#ifndef ZC_CSI_NODE_H
#define ZC_CSI_NODE_H

#include "base/list.h"
#include "control/csi/csi.h"
#include "control/csi/pods.h"
#include "control/csi/warm.h"

struct csi_node {
    const struct zc_csi_config *config;
    struct csi_state state;
    struct csi_warmer warmer;
    struct csi_pods pods;
    pthread_mutex_t naming; /* serializes csi_names_write */
    pthread_mutex_t lock;   /* protects `busy` */
    pthread_cond_t released;
    struct zc_list busy; /* the locked targets and sources */
};

int csi_node_init(struct csi_node *node, const struct zc_csi_config *config, struct zc_error *err);
int csi_node_publish(struct csi_node *node, const struct csi_request *request,
                     struct zc_error *err);
int csi_node_unpublish(struct csi_node *node, const struct csi_request *request,
                       struct zc_error *err);
/* Sets *problem to a constant description of a published volume's fault, or to NULL if it has none.
 * Returns -ENOENT if the target is not published. Does not access the volume, which could block. */
int csi_node_condition(struct csi_node *node, const struct csi_request *request,
                       const char **problem, struct zc_error *err);
/* Unpublishes the targets whose directories the kubelet has removed without telling the driver. */
void csi_node_sweep(struct csi_node *node);

#endif
