/* SPDX-License-Identifier: Apache-2.0 */
/* The Kubernetes names of the daemon's sources, for `zcache status` and the metrics. */
#ifndef ZC_CSI_NAMES_H
#define ZC_CSI_NAMES_H

#include "control/csi/state.h"

/* Rewrites the file that control/client/pod.h describes from the records, and logs a failure. Calls
 * must not overlap. */
void csi_names_write(struct csi_state *state, const char *mountpoint);

#endif
