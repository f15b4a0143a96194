/* SPDX-License-Identifier: Apache-2.0 */
/* The driver's requests to the daemon of a mount point. The functions block until the daemon has
 * responded, and return a negative errno with a message on failure. */
#ifndef ZC_CSI_SOURCES_H
#define ZC_CSI_SOURCES_H

#include "control/csi/volume.h"

bool csi_daemon_is_running(const char *mountpoint);
/* Returns the socket of the running daemon, which the caller frees, or NULL. Stores a number that
 * tells this daemon from its predecessors. */
char *csi_daemon_instance(const char *mountpoint, uint64_t *instance);
/* Adds the volume's source unless the mount has it. Returns 1 if it was added, and 0 if not. */
int csi_source_add(const char *mountpoint, const struct csi_volume *v, struct zc_error *err);
/* Removes the source at `path` if the mount has it. This waits for the upload of its staged files. */
int csi_source_remove(const char *mountpoint, const char *path, struct zc_error *err);
/* Downloads `below`, a path in the source at `path`, into the cache, and logs the result. */
void csi_source_warm(const char *mountpoint, const char *path, const char *below);

#endif
