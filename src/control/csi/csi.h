/* SPDX-License-Identifier: Apache-2.0 */
/* The CSI node driver, which gives Kubernetes pods volumes from the mount of one daemon. The module
 * is built only with libnghttp2, and ZC_HAVE_CSI is defined in that case. */
#ifndef ZC_CSI_H
#define ZC_CSI_H

#include "base/error.h"

/* All paths are absolute, normalized and free of symbolic links. */
struct zc_csi_config {
    const char *controller; /* the controller's socket; if set, only driver_name is also used */
    const char *mountpoint;
    const char *kubelet_dir;
    const char *state_dir;
    const char *driver_name;
    const char *node_name;
    const char *endpoints; /* those that inline volumes may use, separated by commas; or NULL */
    const char *pod_identity_endpoint; /* the URL of the EKS Pod Identity Agent, or NULL */
};

/* Serves the kubelet or the provisioner until SIGTERM or SIGINT arrives, and then exits the process without waiting
 * for calls in progress, which the kubelet repeats. Returns only if the driver cannot start, with a
 * negative errno and a message. */
int zc_csi_run(const struct zc_csi_config *config, struct zc_error *err);

#endif
