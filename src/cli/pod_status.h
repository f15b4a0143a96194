/* SPDX-License-Identifier: Apache-2.0 */
/* The status of Kubernetes volumes, for a pod and for the node's operator. */
#ifndef ZC_CLI_POD_STATUS_H
#define ZC_CLI_POD_STATUS_H

#include "cli/cli.h"
#include "control/client/mntinfo.h"

/* Returns true if the command's path, or without a path each mount, is a volume of this container. */
bool pod_status_applies(const struct zc_cli *c, const struct zc_mnts *mnts);
/* Runs `zcache status` in a pod. Returns like a command. */
int pod_status(struct zc_cli *c, const struct zc_mnts *mnts);
/* Prints the namespace, claim and pods of a source in a daemon's status, if it has them. */
void pod_status_names_row(const json_t *source);

#endif
